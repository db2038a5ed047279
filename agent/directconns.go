package agent

import (
	"context"
	"net"
	"net/netip"
	"os"
	"sync"

	"github.com/runink/runink/agent/direct"
	"github.com/runink/runink/agent/workload"
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/internal/slicechan"
)

// serveDirect offers direct connections to and from a slice that shares tasks, until stop is called. pidfd is nil if the
// slice has exited.
func (t *attempt) serveDirect(ctx context.Context, pidfd *os.File) (stop func()) {
	address, err := netip.ParseAddr(t.address)
	if err != nil || pidfd == nil || t.Record().Peers == nil || t.a.cfg.Jobs.Peers == nil {
		return func() {}
	}
	s := direct.Slice{
		Address: address,
		HasPeer: func(peer netip.Addr) bool { return t.Record().Peers.Has(peer) },
		Dial: func(ctx context.Context) (net.Conn, error) {
			return workload.DialInSlice(ctx, pidfd, "tcp", netip.AddrPortFrom(address, nodecfg.PortEdge).String())
		},
	}
	ctx, cancel := context.WithCancel(ctx)
	var serving sync.WaitGroup
	serving.Go(func() {
		var l net.Listener
		err := workload.InSliceNetns(pidfd, func() (err error) {
			l, err = net.Listen("unix", slicechan.DirectSocket)
			return err
		})
		if err == nil {
			err = t.a.direct.Serve(ctx, s, l)
		}
		if err != nil {
			t.log.Info("the slice's shuffles use the tunnel", "err", err)
		}
	})
	return func() {
		cancel()
		serving.Wait()
	}
}

// nodeOf implements direct.Config.NodeOf.
func (t *peerTable) nodeOf(slice netip.Addr) (direct.Node, bool) {
	for _, p := range t.list() {
		prefix, err := netip.ParsePrefix(p.Prefix)
		if err != nil || !prefix.Contains(slice) {
			continue
		}
		n := direct.Node{Name: p.Node}
		if addresses := nodecfg.ParseAddresses(p.Addresses); len(addresses) > 0 {
			n.Agent = netip.AddrPortFrom(addresses[0], nodecfg.PortMetrics)
		}
		return n, true
	}
	return direct.Node{}, false
}
