package direct

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/runink/runink/internal/trust/pki"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// testNode is a node with one slice, which echoes what it receives.
type testNode struct {
	*Router
	Node
	address    netip.Addr
	socket     string
	hasPeers   atomic.Bool
	lacksRoute atomic.Bool
	requests   atomic.Int64
	stop       context.CancelFunc
}

// startNodes starts two nodes. The second takes the first's slice to be on the node named owner.
func startNodes(t *testing.T, owner string) (a, b *testNode) {
	root, key := must(pki.NewRoot("test", time.Now())), must(pki.NewKey())
	ca := must(root.SignIntermediate("test", must(pki.Request(key)), time.Now()))
	ca.Key = key
	a = &testNode{Node: Node{Name: "a"}, address: netip.MustParseAddr("fd00:0:0:1::2")}
	b = &testNode{Node: Node{Name: "b"}, address: netip.MustParseAddr("fd00:0:0:2::2")}
	b.start(t, ca, Node{Name: owner})
	a.start(t, ca, b.Node)
	return a, b
}

func (n *testNode) start(t *testing.T, ca *pki.Authority, other Node) {
	key := must(pki.NewKey())
	cert := must(ca.IssueNode(pki.NodeNames{Name: n.Name}, key.Public(), time.Now()))
	own := &tls.Certificate{Certificate: [][]byte{cert.Raw, ca.Cert().Raw}, PrivateKey: key}
	server, client := pki.MutualTLS(func() ([]*x509.Certificate, error) { return []*x509.Certificate{ca.Chain[len(ca.Chain)-1]}, nil }, func() (*tls.Certificate, error) { return own, nil },
		time.Now, func(pki.Identity, []*x509.Certificate) error { return nil })
	n.Router = New(Config{TLS: client, NodeOf: func(netip.Addr) (Node, bool) { return other, true }, TimeScale: 100, Log: slog.New(slog.DiscardHandler)})
	agent := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		n.requests.Add(1)
		if n.lacksRoute.Load() {
			http.NotFound(w, r)
			return
		}
		n.ServeHTTP(w, r)
	}))
	agent.Listener = tls.NewListener(agent.Listener, server)
	agent.Start()
	t.Cleanup(agent.Close)
	n.Agent, n.socket = netip.MustParseAddrPort(agent.Listener.Addr().String()), filepath.Join(t.TempDir(), "s")
	n.hasPeers.Store(true)

	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	s := Slice{Address: n.address, HasPeer: func(netip.Addr) bool { return n.hasPeers.Load() }, Dial: func(context.Context) (net.Conn, error) {
		outer, inner := net.Pipe()
		running.Go(func() { _, _ = io.Copy(inner, inner) }) // ends when the Router closes the connection
		return outer, nil
	}}
	var ctx context.Context
	ctx, n.stop = context.WithCancel(t.Context())
	l := must(net.Listen("unix", n.socket))
	running.Go(func() {
		if err := n.Serve(ctx, s, l); err != nil {
			t.Error(err)
		}
	})
	if _, err := n.dial(t, netip.Addr{}); err == nil { // The slice is registered once it gets an answer.
		t.Fatal("got a connection without naming a peer")
	}
}

func (n *testNode) dial(t *testing.T, to netip.Addr) (net.Conn, error) {
	c := must(net.Dial("unix", n.socket))
	t.Cleanup(func() { c.Close() })
	var err error
	if to.IsValid() {
		_, err = c.Write(to.AsSlice())
	} else {
		err = c.(*net.UnixConn).CloseWrite()
	}
	if err == nil {
		_, err = io.ReadFull(c, make([]byte, 1))
	}
	return c, err
}

func TestWhoGetsAConnection(t *testing.T) {
	for name, tt := range map[string]struct {
		owner  string
		change func(a, b *testNode)
		want   bool
	}{
		"peers":                        {"a", func(_, _ *testNode) {}, true},
		"the caller lacks the peer":    {"a", func(a, _ *testNode) { a.hasPeers.Store(false) }, false},
		"the callee lacks the peer":    {"a", func(_, b *testNode) { b.hasPeers.Store(false) }, false},
		"another node owns the source": {"c", func(_, _ *testNode) {}, false},
		"the node has no such slice":   {"a", func(_, b *testNode) { b.address = b.address.Next() }, false},
		"the agent lacks the route":    {"a", func(_, b *testNode) { b.lacksRoute.Store(true) }, false},
	} {
		t.Run(name, func(t *testing.T) {
			a, b := startNodes(t, tt.owner)
			tt.change(a, b)
			if _, err := a.dial(t, b.address); (err == nil) != tt.want {
				t.Errorf("got %v, want success = %t", err, tt.want)
			}
		})
	}
}

func TestConnectionEnds(t *testing.T) {
	dropPeers := func(n *testNode) {
		n.hasPeers.Store(false)
		n.Recheck(n.address)
	}
	for name, end := range map[string]func(a, b *testNode){
		"the caller loses its peer": func(a, _ *testNode) { dropPeers(a) },
		"the callee loses its peer": func(_, b *testNode) { dropPeers(b) },
		"the caller exits":          func(a, _ *testNode) { a.stop() },
		"the callee exits":          func(_, b *testNode) { b.stop() },
	} {
		t.Run(name, func(t *testing.T) {
			a, b := startNodes(t, "a")
			c := must(a.dial(t, b.address))
			a.Recheck(a.address)
			echo := make([]byte, must(io.WriteString(c, "rows")))
			if _, err := io.ReadFull(c, echo); err != nil || string(echo) != "rows" {
				t.Fatalf("got %q, %v", echo, err)
			}
			end(a, b)
			if _, err := c.Read(echo); err == nil {
				t.Error("the connection has delivered more")
			}
		})
	}
}

func TestUnreachableAgentIsAskedAgainLater(t *testing.T) {
	a, b := startNodes(t, "a")
	b.lacksRoute.Store(true)
	for range 3 {
		if _, err := a.dial(t, b.address); err == nil || b.requests.Load() != 1 {
			t.Fatalf("got %v after %d requests, want an error after one", err, b.requests.Load())
		}
	}
	b.lacksRoute.Store(false)
	a.mu.Lock()
	a.unreachable[b.Node] = time.Time{}
	a.mu.Unlock()
	for _, err := a.dial(t, b.address); err != nil; _, err = a.dial(t, b.address) { // The agent asks in the background.
		time.Sleep(time.Millisecond)
	}
}
