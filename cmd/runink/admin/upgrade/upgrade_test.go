package upgrade

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/rollout"
)

// fakeCluster simulates the API that `runink node upgrade` uses, for one control node and several systemd hosts.
// Drains and upgrades complete after a delay.
type fakeCluster struct {
	v1.NodeServiceClient
	v1.ClusterServiceClient
	status *v1.ClusterStatusResponse
	nodes  []*v1.Node
	calls  []string
	// Each of these fields names a node that fails in that way.
	neverDrains, rollsBack, neverReturns string
	dropUpgrades                         int                 // number of upgrade requests to drop
	extraBinaries                        map[string]string   // each host's binaries except runink, which only new agents report
	unhealthyWith                        map[string][]string // for each node, the digests with which it is unhealthy
}

const oldProgram, newProgram = "sha256:0000000000001111", "sha256:2222222222223333"

func newFakeCluster(names ...string) *fakeCluster {
	h := &fakeCluster{
		status: &v1.ClusterStatusResponse{Leader: "n1", Voters: 1, StateVersion: 2, NewestStateVersion: 2, AnsweredBy: "n1"},
		nodes:  []*v1.Node{{Name: "n1", Role: "control+worker", State: "ready", ImageDigest: "sha256:aa", Program: &v1.Program{System: "linux/amd64", Fixed: "it boots from a medium"}}},
	}
	for _, n := range names {
		h.nodes = append(h.nodes, &v1.Node{Name: n, Role: "worker", State: "ready", Program: &v1.Program{Digest: oldProgram, System: "linux/amd64"}})
	}
	return h
}

func (h *fakeCluster) node(name string) *v1.Node {
	return h.nodes[slices.IndexFunc(h.nodes, func(n *v1.Node) bool { return n.GetName() == name })]
}

func (h *fakeCluster) Status(context.Context, *v1.ClusterStatusRequest, ...grpc.CallOption) (*v1.ClusterStatusResponse, error) {
	return h.status, nil
}

func (h *fakeCluster) List(context.Context, *v1.ListNodesRequest, ...grpc.CallOption) (*v1.ListNodesResponse, error) {
	out := &v1.ListNodesResponse{}
	for _, n := range h.nodes {
		out.Nodes = append(out.Nodes, h.reported(n))
	}
	return out, nil
}

func (h *fakeCluster) Get(_ context.Context, req *v1.GetNodeRequest, _ ...grpc.CallOption) (*v1.Node, error) {
	return h.reported(h.node(req.GetName())), nil
}

// reported returns n as the leader reports it: an unhealthy state hides the drain state.
func (h *fakeCluster) reported(n *v1.Node) *v1.Node {
	if unhealthyDigests := h.unhealthyWith[n.GetName()]; n.GetProgram() == nil || !slices.Contains(unhealthyDigests, n.GetProgram().GetDigest()) {
		return n
	}
	visible := proto.CloneOf(n)
	if visible.State = "unhealthy"; n.GetState() == "draining" {
		visible.Allocated = &v1.Resources{MilliCpu: 100}
	}
	return visible
}

func (h *fakeCluster) Drain(_ context.Context, req *v1.DrainNodeRequest, _ ...grpc.CallOption) (*v1.Node, error) {
	h.calls = append(h.calls, "drain "+req.GetName())
	n := h.node(req.GetName())
	n.State, n.Cordoned, n.DrainReason = "draining", true, req.GetReason()
	if h.neverDrains != req.GetName() {
		time.AfterFunc(5*time.Second, func() { n.State = "drained" })
	}
	return n, nil
}

func (h *fakeCluster) Resume(_ context.Context, req *v1.ResumeNodeRequest, _ ...grpc.CallOption) (*v1.Node, error) {
	h.calls = append(h.calls, "resume "+req.GetName())
	n := h.node(req.GetName())
	n.State, n.Cordoned, n.DrainReason = "ready", false, ""
	return n, nil
}

func (h *fakeCluster) Upgrade(_ context.Context, req *v1.UpgradeNodeRequest, _ ...grpc.CallOption) (*v1.UpgradeNodeResponse, error) {
	h.calls = append(h.calls, "upgrade "+req.GetName())
	if h.dropUpgrades > 0 {
		h.dropUpgrades--
		return &v1.UpgradeNodeResponse{}, nil
	}
	n := h.node(req.GetName())
	installs := strings.Fields(req.GetRelease())[1:]
	if n.Program.Others == nil { // as in release 0.2
		installs = nil
	}
	n.Program = &v1.Program{Digest: oldProgram, System: "linux/amd64", Upgrading: req.GetRequestId()}
	time.AfterFunc(3*time.Second, func() { n.State, n.Program = "lost", nil })
	time.AfterFunc(9*time.Second, func() {
		if h.neverReturns == n.GetName() {
			return
		}
		n.State, n.Program = "drained", &v1.Program{Digest: newProgram, System: "linux/amd64", Upgrading: req.GetRequestId()}
	})
	time.AfterFunc(19*time.Second, func() {
		switch n.GetName() {
		case h.neverReturns:
		case h.rollsBack:
			n.Program = &v1.Program{Digest: oldProgram, System: "linux/amd64", Failed: req.GetRequestId(), Failure: "its keeper does not start"}
		default:
			n.Program = &v1.Program{Digest: newProgram, System: "linux/amd64", Others: maps.Clone(h.extraBinaries)}
			for _, name := range installs {
				n.Program.Others[name] = newProgram
			}
		}
	})
	return &v1.UpgradeNodeResponse{}, nil
}

// upgrade runs the equivalent of `runink node upgrade` against the fake.
func (h *fakeCluster) upgrade(t *testing.T, names ...string) (*Result, error) {
	t.Helper()
	h.calls = nil
	return h.newUpgrade(t, names...).run(t.Context())
}

func (h *fakeCluster) newUpgrade(t *testing.T, names ...string) *nodeUpgrade {
	return &nodeUpgrade{
		nodes: h, cluster: h, Options: Options{Group: Group{Names: names}, Pace: Pace{Timeout: time.Minute}, Progress: t.Output()},
		checkNodes: func(context.Context, []*v1.Node) error { return nil },
		target:     Target{digest: newProgram, platform: "linux/amd64", version: "v2", stateVersion: 2, extraBinaries: map[string]string{"runink-job": newProgram, "runink-node": newProgram}},
		upload: func(_ context.Context, extraBinaries []string) (string, error) {
			h.calls = append(h.calls, strings.Join(append([]string{"upload"}, extraBinaries...), " "))
			return "archive " + strings.Join(extraBinaries, " "), nil
		},
	}
}

// All binaries installed on a host are upgraded, even if the host's old agent does not report them.
func TestNodeUpgradeReplacesEveryBinary(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newFakeCluster("n2", "n3", "n4")
		h.extraBinaries = map[string]string{"runink-job": oldProgram, "runink-sbatch": oldProgram}
		h.node("n3").Program.Others = h.extraBinaries
		h.node("n4").Program.Others, h.node("n4").Program.Digest = h.extraBinaries, newProgram
		if _, err := h.upgrade(t); err != nil {
			t.Fatal(err)
		}
		const want = "upload runink-job, drain n2, upgrade n2, resume n2, drain n3, upgrade n3, resume n3, drain n4, upgrade n4, resume n4, " +
			"upload runink-job, drain n2, upgrade n2, resume n2"
		if got := strings.Join(h.calls, ", "); got != want {
			t.Errorf("got calls\n%s\nwant\n%s", got, want)
		}
		if out, err := h.upgrade(t); err != nil || len(out.UpToDate) != 3 || len(h.calls) > 0 {
			t.Errorf("second upgrade = %+v, %v, with calls %q; want 3 nodes up to date and no calls", out, err, h.calls)
		}
	})
}

func TestNodeUpgrade(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newFakeCluster("n2", "n3", "n4")
		drained := h.node("n3") // drained by an operator for an unrelated reason
		drained.State, drained.Cordoned, drained.DrainReason = "drained", true, "new disk"
		h.dropUpgrades = 1
		out, err := h.upgrade(t)
		if err != nil {
			t.Fatal(err)
		}
		if !slices.Equal(out.Upgraded, []string{"n2", "n3", "n4"}) || len(out.Skipped) != 1 || out.Skipped[0].Node != "n1" {
			t.Errorf("result = %+v, want n2, n3 and n4 upgraded and n1 skipped", out)
		}
		want := []string{"upload", "drain n2", "upgrade n2", "upgrade n2", "resume n2", "upgrade n3", "drain n4", "upgrade n4", "resume n4"}
		if !slices.Equal(h.calls, want) {
			t.Errorf("calls = %q, want %q", h.calls, want)
		}
		if out, err = h.upgrade(t); err != nil || len(h.calls) > 0 || len(out.UpToDate) != 3 {
			t.Errorf("second upgrade = %+v, %v, with calls %q; want 3 nodes up to date and no calls", out, err, h.calls)
		}
	})
}

func TestNodeUpgradeOfUnhealthyNodes(t *testing.T) {
	const allCalls = "upload, drain n2, upgrade n2, resume n2, drain n3, upgrade n3, resume n3"
	for _, tc := range []struct {
		name               string
		fails              []string
		busy               string
		wantCalls, wantErr string
	}{
		{"the old release is the cause", []string{oldProgram}, "", allCalls, "<nil>"},
		{"the hardware is the cause", []string{oldProgram, newProgram}, "", allCalls, "<nil>"},
		{"a job still runs there", []string{oldProgram}, "n2", "upload, drain n2, resume n2", "did not drain"},
		{"the new release is the cause", []string{newProgram}, "", "upload, drain n2, upgrade n2, resume n2", "the node is unhealthy"},
	} {
		synctest.Test(t, func(t *testing.T) {
			h := newFakeCluster("n2", "n3")
			h.unhealthyWith, h.neverDrains = map[string][]string{"n2": tc.fails}, tc.busy
			if _, err := h.upgrade(t); strings.Join(h.calls, ", ") != tc.wantCalls || !strings.Contains(fmt.Sprint(err), tc.wantErr) {
				t.Errorf("%s: calls = %q and error = %v, want %q and %q", tc.name, h.calls, err, tc.wantCalls, tc.wantErr)
			}
		})
	}
}

// A node that runs release 0.1 does not report its binary. Whether its disk can hold an image is therefore
// unknown until the node has booted the new image once.
func TestNodeUpgradeFromFirstRelease(t *testing.T) {
	for role, want := range map[string]string{
		"worker":         "boot it once with the new image from the network or removable media",
		"control+worker": "boot it once with the new image from the network or removable media",
		"control":        "and leave that boot source in place",
	} {
		if reason, skippable := rollout.WhyNotUpgradable(&v1.RolloutTarget{Digest: newProgram, Image: true}, &v1.Node{State: "ready", Name: "n1", Role: role, ImageDigest: "sha256:aa"}); !skippable || !strings.Contains(reason, want) {
			t.Errorf("%s: whyNotUpgradable = %q, %t; want a skippable reason containing %q", role, reason, skippable, want)
		}
	}
}

// The upgrade stops at the first node that fails. Running the command again continues from that node.
func TestNodeUpgradeStops(t *testing.T) {
	for _, tc := range []struct {
		name      string
		breaks    func(*fakeCluster, string)
		want      string
		wantCalls []string
		state     string
	}{
		{
			"the node rolls back", func(h *fakeCluster, n string) { h.rollsBack = n }, "node n3 rolled back to its old release: its keeper does not start",
			[]string{"upload", "drain n2", "upgrade n2", "resume n2", "drain n3", "upgrade n3", "resume n3"},
			"ready",
		},
		{
			"the node does not return", func(h *fakeCluster, n string) { h.neverReturns = n }, "node n3 did not return within 1m0s: the node is lost and has no session",
			[]string{"upload", "drain n2", "upgrade n2", "resume n2", "drain n3", "upgrade n3"},
			"lost",
		},
		{
			"the node does not drain", func(h *fakeCluster, n string) { h.neverDrains = n }, "node n3 did not drain within 1m0s",
			[]string{"upload", "drain n2", "upgrade n2", "resume n2", "drain n3", "resume n3"},
			"ready",
		},
	} {
		t.Run(tc.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := newFakeCluster("n2", "n3", "n4")
				tc.breaks(h, "n3")
				_, err := h.upgrade(t)
				if err == nil || !strings.Contains(err.Error(), tc.want) || errs.HintOf(err) == "" {
					t.Errorf("error = %v (hint %q), want %q with a hint", err, errs.HintOf(err), tc.want)
				}
				if !slices.Equal(h.calls, tc.wantCalls) || h.node("n3").GetState() != tc.state {
					t.Errorf("calls = %q and state of n3 = %s, want %q and %s", h.calls, h.node("n3").GetState(), tc.wantCalls, tc.state)
				}
				tc.breaks(h, "")
				if tc.state == "lost" { // simulate an automatic rollback in the meantime
					h.node("n3").State, h.node("n3").Program = "drained", &v1.Program{Digest: oldProgram, System: "linux/amd64"}
				}
				out, err := h.upgrade(t)
				if err != nil || !slices.Equal(out.Upgraded, []string{"n3", "n4"}) || h.node("n3").GetState() != "ready" {
					t.Errorf("second upgrade = %+v, %v, with calls %q; want n3 and n4 upgraded", out, err, h.calls)
				}
			})
		})
	}
}

func TestNodeUpgradePreconditions(t *testing.T) {
	for _, tc := range []struct {
		name   string
		change func(*fakeCluster)
		names  []string
		want   string
	}{
		{"no such node", func(*fakeCluster) {}, []string{"n9"}, `node "n9" not found`},
		{"a node that boots an image", func(*fakeCluster) {}, []string{"n1"}, "n1: the node boots an image"},
		{"an older agent", func(h *fakeCluster) { h.node("n3").Program = nil }, nil, "n3: the agent is too old to upgrade itself"},
		{"a binary owned by a package", func(h *fakeCluster) {
			h.node("n3").Program.Fixed = "/usr/bin/runink belongs to the Debian package runink"
		}, nil, "n3: /usr/bin/runink belongs to"},
		{"another architecture", func(h *fakeCluster) { h.node("n3").Program.System = "linux/arm64" }, nil, "n3: the node runs binaries for linux/arm64, but these are for linux/amd64"},
		{"an older control node", func(h *fakeCluster) { h.status.UpgradeFirst = []string{"n1"} }, nil, "control nodes run an older release or are unavailable: n1"},
		{"an unavailable control node", func(h *fakeCluster) {
			h.node("n2").Role = "control+worker"
			h.status.VotersAway = []string{"n1"}
		}, nil, "control nodes are not responding: n1"},
		{"an older binary", func(h *fakeCluster) { h.status.StateVersion, h.status.NewestStateVersion = 3, 3 }, nil, "supports state version 2, but the cluster uses 3"},
		{"control nodes older than the binary", func(h *fakeCluster) { h.status.StateVersion, h.status.NewestStateVersion = 1, 0 }, nil, "but control node n1 supports only 1"},
		{"a state version that is held back", func(h *fakeCluster) { h.status.StateVersion = 1 }, nil, "the cluster uses state version 1, but upgrades require 2"},
	} {
		synctest.Test(t, func(t *testing.T) {
			t.Log(tc.name)
			h := newFakeCluster("n2", "n3")
			tc.change(h)
			_, err := h.upgrade(t, tc.names...)
			if err == nil || !strings.Contains(fmt.Sprint(err), tc.want) || errs.HintOf(err) == "" {
				t.Errorf("error = %v (hint %q), want %q with a hint", err, errs.HintOf(err), tc.want)
			}
			if len(h.calls) > 0 {
				t.Errorf("got calls %q, want none", h.calls)
			}
		})
	}
}

func TestNodeUpgradeChecksOnlyNodesOfItsArchitecture(t *testing.T) {
	h := newFakeCluster("n2", "n3")
	h.node("n3").Program.System = "linux/arm64"
	u := &nodeUpgrade{nodes: h, cluster: h, target: Target{isImage: true, platform: "linux/amd64", stateVersion: 2}}
	var checked []*v1.Node
	u.checkNodes = func(_ context.Context, nodes []*v1.Node) error {
		checked = nodes
		return nil
	}
	if _, err := u.run(t.Context()); err != nil || !slices.Equal(checked, h.nodes[:2]) {
		t.Errorf("checked nodes = %v, %v; want n1 and n2", checked, err)
	}
}

// A dead node blocks no other. It is an error only if the user has named it.
func TestNodeUpgradeWithDeadNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newFakeCluster("n2", "n3")
		h.extraBinaries = map[string]string{}
		h.node("n2").State, h.node("n2").Program = "lost", nil
		if out, err := h.upgrade(t); err != nil || !slices.Equal(out.Upgraded, []string{"n3"}) || len(out.Skipped) != 2 {
			t.Errorf("upgrade = %+v, %v; want n3 upgraded, and n1 and n2 skipped", out, err)
		}
		if _, err := h.upgrade(t, "n2"); errs.KindOf(err) != errs.Unavailable {
			t.Errorf("upgrade of the dead node: got %v, want Unavailable", err)
		}
	})
}

func (h *fakeCluster) TransferLeadership(context.Context, *v1.TransferLeadershipRequest, ...grpc.CallOption) (*v1.TransferLeadershipResponse, error) {
	h.calls = append(h.calls, "hand over")
	h.status.Leader = "n3"
	h.status.StateVersion = 5 // a little early
	return &v1.TransferLeadershipResponse{}, nil
}

// instantRollouts finishes each rollout at once.
type instantRollouts struct {
	v1.RolloutServiceClient
	r *v1.Rollout
}

func (f *instantRollouts) Start(_ context.Context, req *v1.StartRolloutRequest, _ ...grpc.CallOption) (*v1.Rollout, error) {
	f.r = &v1.Rollout{Id: 1, State: rollout.Done, Limits: req.Limits}
	for _, name := range req.Nodes {
		f.r.Nodes = append(f.r.Nodes, &rollout.Step{Name: name, Phase: rollout.Done})
	}
	return f.r, nil
}

func (f *instantRollouts) Get(context.Context, *v1.GetRolloutRequest, ...grpc.CallOption) (*v1.Rollout, error) {
	return f.r, nil
}

// From release 0.4, the command upgrades the control nodes, with the leader last, and leaves the workers to the cluster.
func TestNodeUpgradeHandsOverToTheCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newFakeCluster("n2", "n3", "n4")
		h.nodes = h.nodes[1:]
		h.node("n2").Role, h.node("n3").Role = "control+worker", "control+worker"
		h.status = &v1.ClusterStatusResponse{Leader: "n2", Voters: 2, StateVersion: 4, NewestStateVersion: 4}
		u := h.newUpgrade(t)
		u.target.stateVersion = 5
		u.rollouts = &instantRollouts{}
		out, err := u.run(t.Context())
		const want = "upload, drain n3, upgrade n3, resume n3, drain n2, hand over, upgrade n2, resume n2, upload"
		if err != nil || out.Rollout != 1 || len(out.Upgraded) != 3 || strings.Join(h.calls, ", ") != want {
			t.Errorf("upgrade = %+v, %v, with calls %q; want %s, and a rollout", out, err, h.calls, want)
		}
	})
}
