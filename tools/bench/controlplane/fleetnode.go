package controlplane

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/netip"
	"path/filepath"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/internal/trust/pki"
	"github.com/runink/runink/tools/testcluster/namespaces"
)

// fleetNode simulates an idle worker. It joins and connects with the same code as a real node, and then behaves like
// an idle agent: it keeps a session open and polls for systems (root file systems).
type fleetNode struct {
	apiclient.JoinOptions
	renewed     atomic.Int64 // when the last acknowledged heartbeat was sent, in Unix nanoseconds
	maxLeaseAge atomic.Int64 // the greatest age that the lease has reached, in nanoseconds
	lastError   atomic.Value // text of the most recent error
}

func newFleetNode(c *namespaces.Cluster, dir string, i int) *fleetNode {
	n, name := &fleetNode{}, fmt.Sprint("w", i)
	n.Config = nodecfg.Config{Cluster: c.Nodes[0].Config.Cluster, CA: c.Nodes[0].Config.CA, Node: name, Role: nodecfg.RoleWorker, TimeScale: 1}
	n.NodeDir, n.Addresses = pki.NodeDir(filepath.Join(dir, name)), func() []netip.Addr {
		return []netip.Addr{netip.AddrFrom4([4]byte{10, 78, byte(i >> 8), byte(i)})}
	}
	for _, control := range c.Nodes {
		n.Config.Join = append(n.Config.Join, netip.AddrPortFrom(control.Address, nodecfg.PortAPI).String())
	}
	return n
}

// run simulates one boot of the node, and reconnects with backoff until ctx is cancelled.
func (n *fleetNode) run(ctx context.Context) {
	var api *apiclient.Client
	boot, backoff := rand.Text(), retry.Jittered(100*time.Millisecond, 5*time.Second)
	for backoff.Wait(ctx) == nil {
		var err error
		if api == nil {
			api, err = n.connect(ctx)
		}
		if err == nil {
			err = n.session(ctx, api, boot, backoff.Reset)
			api.AbandonAddress()
		}
		n.lastError.Store(fmt.Sprint(err))
	}
	if api != nil {
		n.lastError.Store(fmt.Sprint(api.Close()))
	}
}

func (n *fleetNode) connect(ctx context.Context) (*apiclient.Client, error) {
	if _, err := apiclient.Join(ctx, n.JoinOptions); err != nil {
		return nil, err
	}
	identity := pki.ClientOptions{Roots: n.NodeDir.Roots, Trusts: n.NodeDir.Trusts, Certificate: n.NodeDir.TLSCertificate}
	return apiclient.New(apiclient.Config{Addresses: n.Config.Join, TLS: pki.ClientTLS(identity), LongLived: true})
}

func (n *fleetNode) session(ctx context.Context, api *apiclient.Client, boot string, onWelcome func()) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	g, ctx := errgroup.WithContext(ctx)
	watchdog := time.AfterFunc(15*time.Second, cancel)
	defer watchdog.Stop()
	stream, err := v1.NewAgentServiceClient(api).Session(ctx)
	if err != nil {
		return err
	}
	syncSystems := func() error {
		_, err := v1.NewSystemServiceClient(api).Sync(ctx, &v1.SyncSystemsRequest{})
		return err
	}
	hello := &v1.Hello{Node: n.Config.Node, BootId: boot, Systems: true, Capacity: &v1.Resources{MilliCpu: 64_000, Memory: 256 << 30}}
	sendErr := errors.Join(syncSystems(), stream.Send(&v1.AgentMessage{Message: &v1.AgentMessage_Hello{Hello: hello}}))
	m, err := stream.Recv()
	if err := cmp.Or(err, sendErr); err != nil {
		return err
	}
	onWelcome()
	ackTimeout, interval := time.Duration(m.GetWelcome().GetLeaseMs())*time.Millisecond/2, time.Duration(m.GetWelcome().GetHeartbeatMs())*time.Millisecond
	watchdog.Reset(ackTimeout)
	g.Go(func() (err error) {
		for seq := uint64(1); err == nil; seq++ {
			if seq%15 == 5 {
				api.Preconnect()
			}
			beat := &v1.Heartbeat{Seq: seq, SentBoottime: time.Now().UnixNano(), Healthy: true, Now: timestamppb.Now()}
			err = cmp.Or(stream.Send(&v1.AgentMessage{Message: &v1.AgentMessage_Heartbeat{Heartbeat: beat}}), retry.Sleep(ctx, apiclient.AlignInterval(interval)))
		}
		return err
	})
	g.Go(func() (err error) {
		for err == nil {
			err = cmp.Or(retry.Sleep(ctx, apiclient.AlignInterval(10*time.Second)), syncSystems())
		}
		return err
	})
	g.Go(func() error {
		for {
			m, err := stream.Recv()
			if err != nil {
				return err
			}
			if ack := m.GetHeartbeatAck(); ack != nil {
				watchdog.Reset(ackTimeout)
				n.maxLeaseAge.Store(max(n.maxLeaseAge.Load(), time.Now().UnixNano()-n.renewed.Load()))
				n.renewed.Store(ack.SentBoottime)
			}
		}
	})
	return g.Wait()
}
