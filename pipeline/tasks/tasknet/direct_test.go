package tasknet

import (
	"context"
	"errors"
	"io"
	"net"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/runink/runink/pipeline/tasks"
)

const largePartition = 2

// largeOutput differs at every offset, as far as a resumed fetch could be off.
var largeOutput = strings.Repeat("0123456789abcdefghijklmnopq", 200_000)

// bothWays counts the connections of each kind. Its direct connections fail once they have received limit bytes.
type bothWays struct {
	Sockets
	limit           int64
	tunnels, direct atomic.Int64
}

func (s *bothWays) Dial(ctx context.Context, address string) (net.Conn, error) {
	s.tunnels.Add(1)
	return s.Sockets.Dial(ctx, address)
}

func (s *bothWays) DialDirect(ctx context.Context, p tasks.Peer) (net.Conn, error) {
	if s.limit == 0 {
		return nil, errors.New("no agent")
	}
	s.direct.Add(1)
	c, err := s.Sockets.Dial(ctx, p.Address)
	return limitedConn{c, io.LimitReader(c, s.limit)}, err
}

type limitedConn struct {
	net.Conn
	r io.Reader
}

func (c limitedConn) Read(p []byte) (int, error) { return c.r.Read(p) }

func withBothWays(t *testing.T, limit int64) (tasks.Client, *bothWays) {
	ca := newAuthority(t)
	_, worker := listen(t, ca, "r", "main-w1", 1)
	n, _ := listen(t, ca, "r", "main", 2)
	sockets := &bothWays{Sockets: n.(*network).sockets, limit: limit}
	n.(*network).sockets = sockets
	return n.Dial(worker), sockets
}

func TestFetchContinuesInTheTunnel(t *testing.T) {
	for name, tt := range map[string]struct{ limit, tunnels int64 }{
		"the direct connection works": {1 << 30, 0},
		"there is none":               {0, 1},
		"it fails in the handshake":   {100, 1},
		"it fails in the response":    {3 << 20, 1},
	} {
		t.Run(name, func(t *testing.T) {
			client, sockets := withBothWays(t, tt.limit)
			for range 2 {
				if got, err := fetch(t.Context(), client, largePartition); err != nil || got != largeOutput {
					t.Fatalf("got %d of %d bytes: %v", len(got), len(largeOutput), err)
				}
			}
			if sockets.tunnels.Load() != tt.tunnels || sockets.direct.Load() > 1 {
				t.Errorf("got %d connections in the tunnel and %d direct ones, want %d and at most 1", sockets.tunnels.Load(), sockets.direct.Load(), tt.tunnels)
			}
		})
	}
}

func TestConcurrentFetchesUseSeveralConnections(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(6))
	client, sockets := withBothWays(t, 1<<30)
	for range 5 {
		r, err := client.Fetch(t.Context(), nil, 0)
		if err != nil {
			t.Fatal(err)
		}
		defer r.Close()
	}
	if n := sockets.direct.Load(); n != 3 {
		t.Errorf("six threads have %d connections to their only peer, want 3", n)
	}
}
