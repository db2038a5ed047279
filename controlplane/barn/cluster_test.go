package barn

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/runink/runink/controlplane/barn/simdisk"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/tools/wait"
)

// cluster is an in-process group of replicas with fault injection for the network and the disks.
type cluster struct {
	t     testing.TB
	scale retry.Scale
	dir   string

	damaged bool // the test damages files; a crash alone must never look like that

	mu    sync.Mutex
	nodes []*node
	cuts  map[[2]string]bool // directed links that are cut
}

// node is one replica, across restarts.
type node struct {
	c    *cluster
	id   string
	disk *simdisk.Disk

	// guarded by c.mu
	b      *Barn
	trans  *lateTransport
	dead   chan struct{} // closed when b calls Fatal
	starts int
}

// newCluster starts n replicas and bootstraps them as one group.
func newCluster(t testing.TB, n int, scale retry.Scale) *cluster {
	t.Helper()
	c := &cluster{t: t, scale: scale, dir: t.TempDir(), cuts: map[[2]string]bool{}}
	var members []Member
	for i := range n {
		id := fmt.Sprintf("n%d", i+1)
		c.nodes = append(c.nodes, &node{c: c, id: id, disk: simdisk.New()})
		members = append(members, Member{ID: id, Addr: id})
	}
	for _, nd := range c.nodes {
		nd.start()
	}
	t.Cleanup(func() {
		for _, nd := range c.nodes {
			if b := nd.barn(); b != nil {
				if err := b.Close(); err != nil && b.health.ok() {
					t.Errorf("close %s: %v", nd.id, err)
				}
			}
		}
	})
	if err := c.nodes[0].barn().Bootstrap(members); err != nil {
		t.Fatal(err)
	}
	return c
}

func (n *node) barn() *Barn {
	n.c.mu.Lock()
	defer n.c.mu.Unlock()
	return n.b
}

// setGate installs a function that can delay the append responses that the replica receives; see lateTransport.
func (n *node) setGate(g func(raft.ServerID, *raft.AppendEntriesRequest)) {
	n.c.mu.Lock()
	defer n.c.mu.Unlock()
	n.trans.setGate(g)
}

func (n *node) config() (Config, *lateTransport) {
	_, trans := raft.NewInmemTransportWithTimeout(raft.ServerAddress(n.id), n.c.scale.Apply(2*time.Second))
	late := &lateTransport{InmemTransport: trans, c: n.c}
	cfg := testConfig(n.c.t, n.id, filepath.Join(n.c.dir, n.id))
	cfg.Transport = Transport{Custom: late}
	cfg.TimeScale = n.c.scale
	cfg.Disk = diskOf(n.disk)
	cfg.SegmentSize = 32 << 10
	cfg.SnapshotEvery = 64
	return cfg, late
}

// start opens the replica from the state on its disk.
func (n *node) start() {
	n.c.t.Helper()
	cfg, trans := n.config()
	dead := make(chan struct{})
	cfg.Fatal = func(error) { close(dead) }
	n.c.mu.Lock()
	n.trans, n.dead = trans, dead
	n.starts++
	n.c.mu.Unlock()
	n.c.link()
	b, err := Open(n.c.t.Context(), cfg)
	if err != nil {
		n.c.t.Errorf("start %s: %v", n.id, err)
		return
	}
	if damage := b.Rebuilding(); damage != "" && !n.c.damaged {
		n.c.t.Errorf("%s is damaged: %s", n.id, damage)
	}
	n.c.mu.Lock()
	n.b = b
	n.c.mu.Unlock()
}

// crash simulates a power failure, after which a random subset of the unsynced writes survives. Half of the time, it
// first waits briefly so that the failure occurs between a log write and its sync.
func (n *node) crash(rng *rand.Rand) {
	n.c.mu.Lock()
	b, dead := n.b, n.dead
	n.b = nil
	n.c.mu.Unlock()
	if b != nil && rng.IntN(2) == 0 {
		n.disk.FailSync(fileLog, 1)
		select {
		case <-dead:
		case <-time.After(n.c.scale.Apply(500 * time.Millisecond)):
		}
	}
	n.disk.PowerOff()
	if b != nil {
		_ = b.health.report(simdisk.ErrPowerOff)
		_ = b.Close() // errors are expected, because the disk has no power
	}
	n.disk.PowerOn(rng)
}

// failed reports whether the replica has stopped, or is about to stop because its disk is off.
func (n *node) failed() bool {
	off := n.disk.IsOff()
	b := n.barn()
	return off || b == nil || !b.health.ok()
}

// link connects the current transports, except for the links that are cut.
func (c *cluster) link() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, a := range c.nodes {
		if a.trans == nil {
			continue
		}
		for _, b := range c.nodes {
			if a == b || b.trans == nil {
				continue
			}
			if c.cuts[[2]string{a.id, b.id}] {
				a.trans.Disconnect(raft.ServerAddress(b.id))
			} else {
				a.trans.Connect(raft.ServerAddress(b.id), b.trans.InmemTransport)
			}
		}
	}
}

// isolate cuts a node's outgoing links, its incoming links, or both.
func (c *cluster) isolate(n *node, out, in bool) {
	c.mu.Lock()
	for _, o := range c.nodes {
		if o != n {
			c.cuts[[2]string{n.id, o.id}] = out
			c.cuts[[2]string{o.id, n.id}] = in
		}
	}
	c.mu.Unlock()
	c.link()
}

func (c *cluster) replica(id raft.ServerID) *Barn {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, n := range c.nodes {
		if n.id == string(id) {
			return n.b
		}
	}
	return nil
}

func (c *cluster) heal() {
	c.mu.Lock()
	clear(c.cuts)
	c.mu.Unlock()
	c.link()
}

// leader waits for a ready leader, ignoring the node exclude, and returns it.
func (c *cluster) leader(exclude *node) *node {
	c.t.Helper()
	deadline := time.Now().Add(30 * time.Second)
	for time.Now().Before(deadline) {
		for _, n := range c.nodes {
			b := n.barn()
			if n == exclude || b == nil {
				continue
			}
			ctx, cancel := context.WithTimeout(c.t.Context(), c.scale.Apply(time.Second))
			_, err := b.WaitLeadership(ctx)
			if err == nil {
				err = b.VerifyLeader(ctx)
			}
			cancel()
			if err == nil {
				return n
			}
		}
	}
	c.t.Fatal("no leader within 30 s")
	return nil
}

// lateTransport wraps Raft's in-memory transport so that a test can delay append responses.
type lateTransport struct {
	*raft.InmemTransport
	c    *cluster
	mu   sync.Mutex
	gate func(id raft.ServerID, args *raft.AppendEntriesRequest) // called after the response has arrived, before Raft sees it
}

func (l *lateTransport) setGate(g func(raft.ServerID, *raft.AppendEntriesRequest)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.gate = g
}

func (l *lateTransport) AppendEntries(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	err := l.InmemTransport.AppendEntries(id, target, args, resp)
	if b := l.c.replica(id); b != nil && err == nil { // The in-memory transport has no heartbeat handler.
		resp.Addr = b.report().encode()
	}
	l.mu.Lock()
	g := l.gate
	l.mu.Unlock()
	if g != nil && err == nil {
		g(id, args)
	}
	return err
}

// eventually polls until ok returns true. Use it for conditions that have no event to wait for.
func eventually(t testing.TB, what string, ok func() bool) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	wait.For(ctx, t, what, func() error {
		if !ok() {
			return errors.New("the condition is false")
		}
		return nil
	})
}

func diskOf(d *simdisk.Disk) Disk { return Disk{LogFiles: d, BeforeSync: d.BeforeSync} }
