package simulation

import (
	"context"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"testing/synctest"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/internal/trust/pki"
	"github.com/runink/runink/tools/testcluster/simnet"
)

// node is what control nodes and workers have in common.
type node struct {
	c           *cluster
	name        string
	address     netip.Addr
	config      nodecfg.Config
	clockOffset time.Duration // of the clock against which certificates are checked
	dir         string
	process     *process // the server or the agent
}

func (c *cluster) newNode(name string, role nodecfg.Role) *node {
	return &node{
		c: c, name: name, address: c.newAddress(), dir: c.newDir(name), clockOffset: upTo(c.random, pki.Backdate) - pki.Backdate/2,
		config: nodecfg.Config{Cluster: clusterName, Node: name, Role: role, CA: pki.CertFingerprint(c.root.Cert()), TimeScale: 1, Join: c.apiAddresses()},
	}
}

func (n *node) identity() pki.NodeDir      { return pki.NodeDir(filepath.Join(n.dir, "node")) }
func (n *node) kekFile() string            { return filepath.Join(n.dir, "kek") }
func (n *node) addresses() []netip.Addr    { return []netip.Addr{n.address} }
func (n *node) certificateTime() time.Time { return time.Now().Add(n.clockOffset) }
func (n *node) isUp() bool                 { return n.process != nil && n.process.ctx.Err() == nil }

func (n *node) joinOptions(p *process) apiclient.JoinOptions {
	return apiclient.JoinOptions{
		Config: n.config, NodeDir: n.identity(), KEKFile: n.kekFile(), Addresses: n.addresses, StateVersion: n.config.StateVersion,
		CertificateTime: n.certificateTime, Dial: p.sockets.Dial, Log: p.log,
	}
}

func (n *node) join() {
	token, err := v1.NewNodeServiceClient(n.c.api).CreateToken(n.c.t.Context(), &v1.CreateTokenRequest{Node: n.name, Role: string(n.config.Role)})
	n.c.must(err)
	n.config.Token = token.Token
	p := n.newProcess()
	defer p.kill()
	_, err = apiclient.Join(p.ctx, n.joinOptions(p))
	n.c.must(err)
}

// moveToCopy gives the node a copy of its files as they are at this instant. Goroutines cannot be killed, so the old
// process shuts down in an orderly way, but the next process sees nothing of that.
func (n *node) moveToCopy() {
	synctest.Wait()
	old, p := n.dir, n.process
	n.dir = n.c.newDir(n.name)
	n.c.must(os.CopyFS(n.dir, os.DirFS(old)))
	n.c.background.Go(func() {
		<-p.exited
		if err := removeTree(old); err != nil {
			n.c.violation("%v", err)
		}
	})
}

// process is one run of a server or an agent.
type process struct {
	ctx     context.Context
	cancel  context.CancelFunc
	sockets *simnet.Process
	log     *slog.Logger
	exited  chan struct{}
}

func (n *node) newProcess() *process {
	p := &process{sockets: n.c.network.NewProcess(n.address), log: n.c.logs.With("on", n.name), exited: make(chan struct{})}
	p.ctx, p.cancel = context.WithCancel(n.c.t.Context())
	return p
}

// run makes p the node's process. It must run until it is killed.
func (n *node) run(p *process, main func() error) {
	n.process = p
	n.c.background.Go(func() {
		defer close(p.exited)
		if err := main(); p.ctx.Err() == nil {
			n.c.violation("the process of %s exited: %v", n.name, err)
		}
	})
}

func (p *process) kill() {
	if p != nil {
		p.sockets.Kill()
		p.cancel()
	}
}

// machine is a node as the faults see it. Each stop is followed by the matching start.
type machine interface {
	base() *node
	killProcess()
	startProcess()
	powerOff()
	powerOn()
}

func (n *node) base() *node { return n }
