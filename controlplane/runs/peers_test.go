package runs

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/runs/runstest"
	"github.com/runink/runink/internal/node/nodecfg"
)

// In a large cluster, a node learns only about the nodes that it needs, and only their changes are sent to it.
func TestPartialPeerLists(t *testing.T) {
	tm := &term{m: New(Config{Barn: runstest.New(t).Barn, Directory: runstest.Directory()})}
	lists := &tm.peers
	outdated := func() (names []string) {
		sizes, err := lists.outdated(t.Context(), tm.m)
		if err != nil {
			t.Fatal(err)
		}
		for s := range sizes {
			names = append(names, s.node)
		}
		return slices.Sorted(slices.Values(names))
	}
	put := func(i int, address string) {
		name := fmt.Sprint("w", i)
		lists.index.set(name, &apiv1.Peer{Node: name, Prefix: fmt.Sprintf("fd99:0:0:%d::/64", i), Addresses: []string{address}, SubmitHost: i == 0})
	}
	outdated()
	for i := range nodecfg.LargeCluster {
		put(i, fmt.Sprint("192.0.2.", i))
	}
	outdated()
	running := func(a *apiv1.SliceAssignment) *apiv1.DesiredState {
		return &apiv1.DesiredState{Slices: []*apiv1.SliceAssignment{a}}
	}
	for name, c := range map[string]struct {
		desired *apiv1.DesiredState
		want    []string // nil for the complete list
	}{
		"idle":   {&apiv1.DesiredState{}, []string{}},
		"submit": {&apiv1.DesiredState{SubmitHost: true}, nil},
		"job":    {running(&apiv1.SliceAssignment{JobPeers: []string{"fd99:0:0:1::5"}}), []string{"w0", "w1"}},
		"edge":   {running(&apiv1.SliceAssignment{Edges: []*apiv1.EdgeEnd{{PeerAddress: "fd99:0:0:2::5"}}}), []string{"w0", "w2"}},
		"tasks":  {running(&apiv1.SliceAssignment{Scaling: &apiv1.SliceScaling{Peers: netip.MustParseAddr("fd99:0:0:3::5").AsSlice()}}), []string{"w0", "w3"}},
	} {
		if err := lists.addTo(t.Context(), &session{t: tm, node: name}, c.desired); err != nil {
			t.Fatal(err)
		}
		var got []string
		for _, p := range c.desired.Peers {
			got = append(got, p.Node)
		}
		if partial := c.want != nil; c.desired.PartialPeers != partial || partial && !slices.Equal(got, c.want) || !partial && len(got) < nodecfg.LargeCluster {
			t.Errorf("%s: peers = %v, partial = %t; want %v", name, got, c.desired.PartialPeers, c.want)
		}
	}
	for _, c := range []struct {
		name          string
		node          int
		address, want string
	}{
		{"no change", 1, "192.0.2.1", "[]"},
		{"a join", 200, "192.0.2.200", "[submit]"},
		{"a job's node moves", 1, "192.0.2.201", "[job submit]"},
		{"a submit host moves", 0, "192.0.2.202", "[edge job submit tasks]"},
		{"a new network", 201, "198.51.100.1", "[edge job submit tasks]"},
	} {
		put(c.node, c.address)
		if got := fmt.Sprint(outdated()); got != c.want {
			t.Errorf("%s: told %s, want %s", c.name, got, c.want)
		}
	}
	put(6, "192.0.2.7")
	lists.index.set("w7", nil)
	for address, want := range map[string]string{"192.0.2.1": "", "192.0.2.201": "w1", "192.0.2.7": "w6", "fd99:0:0:6::9": "w6", "fd99:0:0:7::9": ""} {
		if got := lists.index.owner(netip.MustParseAddr(address)).GetNode(); got != want {
			t.Errorf("owner of %s = %q, want %q", address, got, want)
		}
	}
}
