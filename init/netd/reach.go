package netd

import (
	"context"
	"net"
	"slices"
	"time"

	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/internal/trust/pki"
)

// The cluster counts as reachable in two cases. Either a TCP connection to a control node succeeds, over any route,
// or the local agent or server reports that it is connected to the cluster. No data is sent on the TCP connection
// and the peer is not authenticated. The join process verifies that it is the right cluster.
//
// The TCP check alone is not enough. The control nodes that this node knows about may have been permanently removed,
// while the cluster itself is healthy.
const (
	dialInterval = time.Second
	dialTimeout  = 3 * time.Second // before time scaling
	// staleStatusPeriod is how long an agent or server may still report that it is connected after its address was
	// removed, before time scaling. An agent's session ends after one third of this period without a response, and a
	// replica notices the loss of its leader even sooner.
	staleStatusPeriod = 30 * time.Second
)

// watchReachability sets d.reachable once a control node has been reached. The flag stays set until netd accepts a
// lease from a different DHCP server. Each such change starts a new generation. The result of a check that began in
// an earlier generation says nothing about the new lease, and is discarded.
func (d *daemon) watchReachability(ctx context.Context) {
	var (
		generationStart time.Time // start of the current generation
		lastGeneration  = -1
		stale           bool // the connected status dates from an earlier generation
	)
	for ctx.Err() == nil {
		up, generation, changed := d.reachable.get()
		if up {
			wait(ctx, forever, changed)
			continue
		}
		connected := d.connectedToCluster()
		if generation != lastGeneration {
			generationStart, lastGeneration, stale = time.Now(), generation, connected
		}
		stale = stale && connected
		if connected && (!stale || time.Since(generationStart) >= d.scaled(staleStatusPeriod)) || d.dial(ctx) {
			d.reachable.setIfCurrent(generation)
			continue
		}
		wait(ctx, dialInterval, changed)
	}
}

// connectedToCluster reports whether the local agent has a session, or the local server is a replica that knows a
// leader. A component that is not running or has no status yet counts as not connected.
func (d *daemon) connectedToCluster() bool {
	return slices.ContainsFunc([]string{"agent", "server"}, func(component string) bool {
		s, err := nodecfg.ReadStatus(d.StatusDir, component)
		return err == nil && s.State == nodecfg.StateReady
	})
}

// controlNodes returns the configured control nodes, plus the control nodes that this node has
// learned. An error in reading that record is ignored here, because the agent also needs the record and reports the
// error.
func (d *daemon) controlNodes() []string {
	known, err := pki.NodeDir(d.NodeDir).ControlNodes()
	if err != nil {
		return d.Config.Join
	}
	return known.Addresses(d.Config.Join)
}

// dial reports whether a TCP connection to any control node succeeds.
func (d *daemon) dial(ctx context.Context) bool {
	dialer := net.Dialer{Timeout: d.scaled(dialTimeout)}
	for _, a := range d.controlNodes() {
		conn, err := dialer.DialContext(ctx, "tcp", a)
		if err != nil {
			continue // the join process reports connection errors
		}
		isSelf := ipOf(conn.LocalAddr()).Equal(ipOf(conn.RemoteAddr()))
		// Nothing was sent, so no data can be lost.
		_ = conn.Close()
		if !isSelf { // a connection to this node itself proves nothing
			return true
		}
	}
	return false
}

func ipOf(a net.Addr) net.IP {
	if tcp, ok := a.(*net.TCPAddr); ok {
		return tcp.IP
	}
	return nil
}
