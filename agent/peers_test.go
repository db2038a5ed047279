package agent

import (
	"context"
	"errors"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
)

func TestTunnelsOutliveTheirSlices(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var table peerTable
		for _, step := range []struct {
			name         string
			after        time.Duration
			partial      bool
			listed, want string // keys of the one peer
		}{
			{"a job starts", 0, true, "a", "a"},
			{"the job ends", time.Hour, true, "", "a"},
			{"the peer rejoins with a new key", 0, true, "b", "b"},
			{"that job ends", 0, true, "", "b"},
			{"the session key has expired", 2 * tunnelLinger, true, "", ""},
			{"another job starts", 0, true, "b", "b"},
			{"a complete list omits the peer", 0, false, "", ""},
		} {
			time.Sleep(step.after)
			d, got := &apiv1.DesiredState{PartialPeers: step.partial}, ""
			if step.listed != "" {
				d.Peers = []*apiv1.Peer{{Node: "n2", Prefix: "fd00:0:0:2::/64", WireguardKey: []byte(step.listed)}}
			}
			for _, p := range table.update(d) {
				got += string(p.WireguardKey)
			}
			if got != step.want {
				t.Errorf("%s: tunnels = %q, want %q", step.name, got, step.want)
			}
		}
	})
}

// peerFinder is a leader that answers FindPeer.
type peerFinder struct {
	grpc.ClientConnInterface
	peer *apiv1.Peer
	err  error
}

func (f peerFinder) Invoke(_ context.Context, _ string, _, reply any, _ ...grpc.CallOption) error {
	reply.(*apiv1.FindPeerResponse).Peer = f.peer
	return f.err
}

func TestFindUnlistedPeer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var table peerTable
		table.update(&apiv1.DesiredState{PartialPeers: true, NodeNetworks: []string{"192.0.2.0/24"}})
		peer, down := &apiv1.Peer{Node: "n2"}, peerFinder{err: errors.New("no leader")}
		for _, step := range []struct {
			name, address string
			after         time.Duration
			leader        peerFinder
			want          *apiv1.Peer
			wantErr       error
		}{
			{"another network needs no leader", "198.51.100.1", 0, down, nil, nil},
			{"no leader", "192.0.2.1", 0, down, nil, errs.Unavailable},
			{"not a node", "192.0.2.1", 0, peerFinder{}, nil, nil},
			{"a node has joined", "192.0.2.1", 2 * lookupTTL, peerFinder{peer: peer}, peer, nil},
			{"cached", "192.0.2.1", 0, peerFinder{}, peer, nil},
			{"outdated, but no leader", "192.0.2.1", time.Hour, down, peer, nil},
		} {
			time.Sleep(step.after)
			if got, err := table.findUnlisted(t.Context(), step.leader, true, netip.MustParseAddr(step.address)); got != step.want || !errors.Is(err, step.wantErr) {
				t.Errorf("%s: got %v, %v; want %v, %v", step.name, got, err, step.want, step.wantErr)
			}
		}
	})
}
