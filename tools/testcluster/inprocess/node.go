package inprocess

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"path/filepath"
	"runtime/pprof"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/runink/runink/controlplane/apiserver"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/freeport"
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/internal/trust/pki"
)

// Node is a control node. Changes to Config take effect at its next start.
type Node struct {
	Name    string
	Dir     string
	Config  nodecfg.Config
	Options apiserver.Options // the options of the last start
	Addr    string            // the API address
	Raft    string            // the Raft address
	OnTrial atomic.Bool       // the node runs an upgrade that may still be rolled back

	cancel     context.CancelFunc
	stopped    chan struct{}
	err        error
	mu         sync.Mutex
	lastStatus nodecfg.Status
}

// freePort returns an unused loopback address for a node. The Raft port must be known before the node starts,
// because the join request includes it.
func freePort(t *testing.T) string {
	t.Helper()
	addr, err := freeport.Loopback()
	if err != nil {
		t.Fatal(err)
	}
	return addr
}

// NewNode creates a control node's directory and configuration. Call StartNode to run the node.
func (c *Cluster) NewNode(name string, join []string, token string) *Node {
	c.T.Helper()
	dir := filepath.Join(c.T.TempDir(), name)
	n := &Node{Name: name, Dir: dir, Addr: freePort(c.T), Raft: freePort(c.T)}
	n.Config = nodecfg.Config{
		Cluster: "test", Node: name, Role: nodecfg.RoleControlWorker, Join: join, Token: token,
		CA: c.RootPin(), Operator: c.OperatorPin(), TimeScale: 0.5,
	}
	c.Nodes[name] = n
	return n
}

// NodeDir returns the directory with the node's key and certificates.
func (n *Node) NodeDir() pki.NodeDir { return pki.NodeDir(filepath.Join(n.Dir, "node")) }

// KEKFile returns the path of the node's key encryption keys.
func (n *Node) KEKFile() string { return filepath.Join(n.Dir, "kek") }

func loopback() []netip.Addr { return []netip.Addr{netip.MustParseAddr("127.0.0.1")} }

// StartNode starts a node and waits until it is listening. The node stops when the test ends.
func (c *Cluster) StartNode(n *Node) {
	c.T.Helper()
	if err := c.launch(c.Context(), n); err != nil {
		c.T.Fatal(err)
	}
}

// launch starts a node. ctx limits only the wait for its listener.
func (c *Cluster) launch(ctx context.Context, n *Node) error {
	n.Options = apiserver.Options{
		Config: n.Config, NodeDir: n.NodeDir(), BarnDir: filepath.Join(n.Dir, "barn"), BlobDir: filepath.Join(n.Dir, "blobs"),
		KEKFile: n.KEKFile(), Listen: n.Addr, RaftListen: n.Raft, Addresses: loopback, Leases: c.Leases, OnTrial: n.OnTrial.Load,
		MinStateVersion: min(n.Config.StateVersion, barn.MinStateVersion), // A node at an older version stands in for its release.
		TuneServices: func(all service.Set) {
			for _, tune := range c.Tune {
				tune(all)
			}
		},
		Log: c.log.With("node", n.Name),
		Tune: func(b *barn.Config) {
			// A disk operation can take seconds on a busy machine, and no test here is about slow disks.
			b.SegmentSize, b.DiskTimeout = 1<<20, c.Timeout
		},
		Engine:    c.Engine,
		TuneBlobs: c.TuneBlobs,
		TuneHTTP:  c.TuneHTTP, CertificateTime: c.CertificateTime,
		ClusterTime: c.ClusterTime, ClockConfirmed: c.ClockConfirmed, AgentReceivesTime: c.AgentReceivesTime,
		Status: func(s nodecfg.Status) {
			n.mu.Lock()
			defer n.mu.Unlock()
			n.lastStatus = s
		},
	}
	up := make(chan net.Addr, 1)
	n.Options.Ready = func(a net.Addr) { up <- a }
	serverCtx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	n.cancel, n.stopped = cancel, make(chan struct{})
	stopped := n.stopped
	go func() {
		defer close(stopped)
		n.err = apiserver.Run(serverCtx, n.Options)
	}()
	c.T.Cleanup(func() { n.Stop(c.T) })
	select {
	case <-up:
		return nil
	case <-stopped:
		return fmt.Errorf("%s exited before it was listening: %w", n.Name, n.err)
	case <-ctx.Done():
		return fmt.Errorf("%s did not start listening: %w", n.Name, ctx.Err())
	}
}

// Stop stops the node, and fails the test if the node exits with an error.
func (n *Node) Stop(t *testing.T) {
	if err := n.Halt(); err != nil {
		t.Error(err)
	}
}

// Halt stops the node if it is running, and returns the error with which it exited.
func (n *Node) Halt() error {
	if n.cancel == nil {
		return nil
	}
	n.cancel()
	n.cancel = nil
	select {
	case <-n.stopped:
	case <-time.After(30 * time.Second):
		var stacks strings.Builder
		_ = pprof.Lookup("goroutine").WriteTo(&stacks, 1)
		return fmt.Errorf("%s did not stop\n%s", n.Name, stacks.String()) // do not read n.err, because the server goroutine may still write it
	}
	if n.err != nil {
		return fmt.Errorf("%s exited: %w", n.Name, n.err)
	}
	return nil
}

// Status returns the last status that the node reported.
func (n *Node) Status() nodecfg.Status {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.lastStatus
}

// Fingerprint returns the fingerprint of the key of a node that has started.
func (n *Node) Fingerprint() (string, error) {
	key, err := n.NodeDir().Key()
	if err != nil {
		return "", err
	}
	return pki.Fingerprint(key.Public())
}

// JoinOptions returns the options with which the node joins the cluster.
func (n *Node) JoinOptions() apiclient.JoinOptions {
	return apiclient.JoinOptions{
		Config: n.Config, NodeDir: n.NodeDir(), KEKFile: n.KEKFile(), Addresses: loopback,
		APIPort: portOf(n.Addr), RaftPort: portOf(n.Raft),
		RetryTimeout: 5 * time.Second, StateVersion: barn.StateVersion,
	}
}

// portOf returns the port of an address, or 0 for a worker that has no address.
func portOf(addr string) uint16 {
	if addr == "" {
		return 0
	}
	return netip.MustParseAddrPort(addr).Port()
}
