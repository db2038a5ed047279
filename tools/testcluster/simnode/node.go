// Package simnode simulates workers, thousands in one process.
//
// A simulated node joins, connects and keeps its session with the agent's own code, over TLS and from its own address.
// It also makes the other calls of an idle agent: it polls for systems, reports its load and listens for job steps.
// The machine is simulated, and so is the one job for which it has capacity.
package simnode

import (
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"path/filepath"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/runink/runink/agent"
	"github.com/runink/runink/agent/systems"
	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/internal/trust/pki"
)

// Node is a simulated worker. Only Status and Plug are safe for concurrent use.
type Node struct {
	Config nodecfg.Config
	dir    string
	link   link
	stop   func() // nil while the node is off

	mu     sync.Mutex
	status Status
}

// Status describes the current boot of a node.
type Status struct {
	Boot     string
	Message  string        // the agent's last state, or the last error
	Deadline time.Duration // end of the lease, as a keeper.Boottime; 0 before the first lease
	Renewed  time.Duration // when the last acknowledged heartbeat was sent
	Expiries int           // renewals that came too late, so that a keeper would have stopped the pipelines
	Sessions int           // sessions opened
	Updates  int           // desired states received
	Outdated bool          // the current session has not received a desired state

	Job     *v1.SliceKey  // nil while the node is idle
	Grace   time.Duration // how long the job may outlive the lease
	JobLost bool          // the leader withdrew a job, or a keeper would have killed it
}

// Status returns the node's current status.
func (n *Node) Status() Status {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.status
}

func (n *Node) update(change func(*Status)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	change(&n.status)
}

// Plug connects or disconnects the node's network link. A disconnected node is silent, but its connections stay open.
func (n *Node) Plug(connected bool) { n.link.plug(connected) }

// PowerOn boots the node in the background. Like PID 1, it retries whatever fails.
func (n *Node) PowerOn(ctx context.Context) {
	n.update(func(s *Status) { *s = Status{Boot: apiclient.NewRequestID()} })
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		for backoff := retry.Jittered(time.Second, 10*time.Second); ; {
			if err := n.run(ctx); err != nil {
				n.update(func(s *Status) { s.Message = err.Error() })
			}
			if backoff.Wait(ctx) != nil {
				return
			}
		}
	})
	n.stop = func() {
		cancel()
		n.Plug(true) // closing a connection writes to it
		wg.Wait()
	}
}

// PowerOff stops the node if it is running. The node keeps its identity.
func (n *Node) PowerOff() {
	if n.stop != nil {
		n.stop()
		n.stop = nil
	}
}

func (n *Node) identity() pki.NodeDir { return pki.NodeDir(filepath.Join(n.dir, "node")) }

// Join admits the node to the cluster without starting its agent.
func (n *Node) Join(ctx context.Context) error {
	_, err := apiclient.Join(ctx, apiclient.JoinOptions{
		Config: n.Config, NodeDir: n.identity(), Dial: n.link.dial, Addresses: func() []netip.Addr { return []netip.Addr{n.link.address} },
	})
	return err
}

func (n *Node) connect() (*apiclient.Client, error) {
	id := n.identity()
	return apiclient.New(apiclient.Config{
		Addresses: n.Config.Join, Store: id, LongLived: true, Dial: n.link.dial, TimeScale: n.Config.TimeScale,
		TLS: pki.ClientTLS(pki.ClientOptions{Roots: id.Roots, Trusts: id.Trusts, Certificate: id.TLSCertificate}),
	})
}

func (n *Node) run(ctx context.Context) (err error) {
	if err := n.Join(ctx); err != nil {
		return err
	}
	log := slog.New(slog.DiscardHandler)
	api, err := n.connect()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, api.Close()) }()
	m := machine{Node: n}
	a, err := agent.New(agent.Config{
		Node: n.Config.Node, Dir: filepath.Join(n.dir, "agent"), API: leaderConn{api, n}, Machine: m, Keeper: m, Network: m, Log: log,
		Addresses: func() []string { return []string{n.link.address.String()} }, OnState: n.onState, TimeScale: n.Config.TimeScale,
	})
	if err != nil {
		return err
	}
	cache := systems.New(systems.Config{
		Dir: filepath.Join(n.dir, "systems"), Leader: v1.NewSystemServiceClient(api), TimeScale: n.Config.TimeScale, Log: log,
		InLargeCluster: func() bool { return apiclient.InLargeCluster(api) },
		InUse:          func() []*v1.SystemVersion { return nil },
		EnsureSpace:    func(int64) error { return errs.E(errs.Unimplemented, "fetch system", "a simulated node has no disk") },
	})
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return a.RunIdle(ctx) })
	g.Go(func() error {
		cache.Run(ctx)
		return nil
	})
	return g.Wait()
}

func (n *Node) onState(state, message string) {
	n.update(func(s *Status) {
		s.Message = state + ": " + message
		if state == "session" {
			s.Sessions++
			s.Outdated = true
		}
	})
}
