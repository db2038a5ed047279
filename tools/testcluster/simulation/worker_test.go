package simulation

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/runink/runink/agent"
	"github.com/runink/runink/agent/job"
	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/internal/trust/pki"
	"github.com/runink/runink/netpol"
)

// workerNode runs the real agent.
type workerNode struct {
	*node
	keeper       *simKeeper // of the current boot
	failedChecks atomic.Int32
	software     software
}

func (c *cluster) addWorker() {
	n := &workerNode{node: c.newNode(fmt.Sprint("w", c.hosts+1), nodecfg.RoleWorker)}
	c.workers = append(c.workers, n)
	for _, engine := range []string{n.engine(), nodecfg.NetEngine(n.engine())} {
		c.must(os.WriteFile(engine, nil, 0o755)) // the agent copies it into bundles
	}
	n.join()
	c.label(n.name, "compute")
	n.powerOn()
}

func (n *workerNode) engine() string { return filepath.Join(n.dir, "engine") }

// startProcess starts an agent as `runink agent` does.
func (n *workerNode) startProcess() {
	p, id := n.newProcess(), n.identity()
	member, err := id.Member()
	n.c.must(err)
	api, err := apiclient.New(apiclient.Config{
		Addresses: n.config.Join, Store: id, LongLived: true, Dial: p.sockets.Dial, Log: p.log,
		TLS: pki.ClientTLS(pki.ClientOptions{Roots: id.Roots, Trusts: id.Trusts, Now: n.certificateTime, Certificate: id.TLSCertificate}),
	})
	n.c.must(err)
	due := make(chan struct{}, 1)
	renew := func() {
		select {
		case due <- struct{}{}:
		default:
		}
	}
	a, err := agent.New(agent.Config{
		Node: n.name, Dir: filepath.Join(n.dir, "agent"), Settings: n.dir, Engine: n.engine(), Prefix: netip.MustParsePrefix(member.Prefix),
		API: api, Keeper: keeperClient{n.keeper, p.ctx}, Machine: n.keeper, Network: openNetwork{}, Health: n.health, Log: p.log,
		Programs: &n.software, Image: n.software.image(),
		Jobs:      job.Config{Host: true, Simulated: true},
		Addresses: func() []string { return []string{n.address.String()} },
		Stuck:     func(reason string) { n.c.violation("the agent of %s is stuck: %s", n.name, reason) },
		OnRefused: renew,
		OnAuthorities: func(generation uint64) {
			if known, err := id.Revoked(); err != nil || known.Generation < generation {
				renew()
			}
		},
		OnState: func(state, message string) {
			p.log.Info(state + ": " + message)
			if state == "no session" {
				n.c.oracle.sessionFailed(n.name, message)
			}
		},
	})
	n.c.must(err)
	renewal := n.joinOptions(p)
	renewal.Renewed = api.RefreshConnections
	renewal.Due = due
	n.run(p, func() error {
		g, ctx := errgroup.WithContext(p.ctx)
		g.Go(func() error { return apiclient.KeepRenewed(ctx, renewal) })
		g.Go(func() error { return a.Jobs().ReportUsage(ctx) })
		g.Go(func() error { return a.Run(ctx) })
		return errors.Join(g.Wait(), api.Close())
	})
}

func (n *workerNode) health() error {
	if n.failedChecks.Load() > 0 {
		return errors.New("a health check fails")
	}
	return n.software.health()
}

// killProcess keeps the node's directory, because the slices have files open in it.
func (n *workerNode) killProcess() {
	n.process.kill()
	<-n.process.exited
}

func (n *workerNode) powerOff() {
	n.c.network.SetPower(n.address, false)
	n.moveToCopy()
	n.process.kill()
	n.keeper.crash()
}

func (n *workerNode) powerOn() {
	n.c.network.SetPower(n.address, true)
	n.software.boot()
	n.keeper = newKeeper(n.c, n.name)
	n.startProcess()
}

// openNetwork implements agent.Network. Simulated slices send no packets.
type openNetwork struct{}

func (openNetwork) Adopt([]netpol.Slice) error   { return nil }
func (openNetwork) AddSlice(netpol.Slice) error  { return nil }
func (openNetwork) RemoveSlice(netip.Addr) error { return nil }
func (openNetwork) SetPeers([]*v1.Peer) error    { return nil }
func (openNetwork) PublicKey() []byte            { return nil } // the leader uses the key that the node joined with
func (openNetwork) NotEnforced() []string        { return nil }
