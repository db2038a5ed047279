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

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/rollout"
)

// fakeCluster simulates the API that `runink node upgrade` uses, for one control node and several systemd hosts.
type fakeCluster struct {
	v1.NodeServiceClient
	v1.ClusterServiceClient
	status *v1.ClusterStatusResponse
	nodes  []*v1.Node
	calls  []string
}

const oldProgram, newProgram = "sha256:0000000000001111", "sha256:2222222222223333"

func newFakeCluster(names ...string) *fakeCluster {
	h := &fakeCluster{
		status: &v1.ClusterStatusResponse{Leader: "n1", Voters: 1, StateVersion: 6, NewestStateVersion: 6, AnsweredBy: "n1"},
		nodes:  []*v1.Node{{Name: "n1", Role: "control+worker", State: "ready", ImageDigest: "sha256:aa", Program: &v1.Program{System: "linux/amd64", Fixed: "it boots from a medium"}}},
	}
	for _, n := range names {
		h.nodes = append(h.nodes, &v1.Node{Name: n, Role: "worker", State: "ready", Program: &v1.Program{Digest: oldProgram, System: "linux/amd64", Others: map[string]string{}}})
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
	return &v1.ListNodesResponse{Nodes: h.nodes}, nil
}

// instantRollouts finishes each rollout at once, except on the nodes that are lost.
type instantRollouts struct {
	v1.RolloutServiceClient
	h *fakeCluster
	r *v1.Rollout
}

func (f *instantRollouts) Start(_ context.Context, req *v1.StartRolloutRequest, _ ...grpc.CallOption) (*v1.Rollout, error) {
	f.h.calls = append(f.h.calls, "roll "+strings.Join(req.Nodes, " "))
	f.r = &v1.Rollout{Id: 1, State: rollout.Done, Limits: req.Limits}
	for _, name := range req.Nodes {
		step := &rollout.Step{Name: name, Phase: rollout.Offline}
		if n := f.h.node(name); n.State != "lost" {
			step.Phase, n.Program.Digest = rollout.Done, req.Target.Digest
			maps.Copy(n.Program.Others, req.Target.Others)
		}
		f.r.Nodes = append(f.r.Nodes, step)
	}
	return f.r, nil
}

func (f *instantRollouts) Get(context.Context, *v1.GetRolloutRequest, ...grpc.CallOption) (*v1.Rollout, error) {
	return f.r, nil
}

func (f *instantRollouts) List(context.Context, *v1.ListRolloutsRequest, ...grpc.CallOption) (*v1.ListRolloutsResponse, error) {
	return &v1.ListRolloutsResponse{}, nil
}

// upgrade runs the equivalent of `runink node upgrade` against the fake.
func (h *fakeCluster) upgrade(t *testing.T, names ...string) (*Result, error) {
	t.Helper()
	h.calls = nil
	return h.newUpgrade(t, names...).run(t.Context())
}

func (h *fakeCluster) newUpgrade(t *testing.T, names ...string) *nodeUpgrade {
	return &nodeUpgrade{
		nodes: h, cluster: h, rollouts: &instantRollouts{h: h}, Options: Options{Group: Group{Names: names}, Pace: Pace{Timeout: time.Minute}, Progress: t.Output()},
		checkNodes: func(context.Context, []*v1.Node) error { return nil },
		target:     Target{digest: newProgram, platform: "linux/amd64", version: "v2", stateVersion: 6, extraBinaries: map[string]string{"runink-job": newProgram, "runink-node": newProgram}},
		upload: func(_ context.Context, extraBinaries []string) (string, error) {
			h.calls = append(h.calls, strings.Join(append([]string{"upload"}, extraBinaries...), " "))
			return "archive " + strings.Join(extraBinaries, " "), nil
		},
	}
}

// The archive has only the optional binaries that some host has, and a second command finds nothing to do.
func TestNodeUpgrade(t *testing.T) {
	h := newFakeCluster("n2", "n3")
	h.node("n3").Program.Others["runink-job"] = oldProgram
	out, err := h.upgrade(t)
	if err != nil {
		t.Fatal(err)
	}
	if !slices.Equal(out.Upgraded, []string{"n2", "n3"}) || len(out.Skipped) != 1 || out.Skipped[0].Node != "n1" {
		t.Errorf("result = %+v, want n2 and n3 upgraded and n1 skipped", out)
	}
	if want := []string{"upload runink-job", "roll n2 n3"}; !slices.Equal(h.calls, want) {
		t.Errorf("calls = %q, want %q", h.calls, want)
	}
	if out, err = h.upgrade(t); err != nil || len(h.calls) > 0 || len(out.UpToDate) != 2 {
		t.Errorf("second upgrade = %+v, %v, with calls %q; want 2 nodes up to date and no calls", out, err, h.calls)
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
		{"a binary owned by a package", func(h *fakeCluster) {
			h.node("n3").Program.Fixed = "/usr/bin/runink belongs to the Debian package runink"
		}, nil, "n3: /usr/bin/runink belongs to"},
		{"another architecture", func(h *fakeCluster) { h.node("n3").Program.System = "linux/arm64" }, nil, "n3: the node runs binaries for linux/arm64, but these are for linux/amd64"},
		{"an older control node", func(h *fakeCluster) { h.status.UpgradeFirst = []string{"n1"} }, nil, "control nodes run an older release or are unavailable: n1"},
		{"an older binary", func(h *fakeCluster) { h.status.StateVersion, h.status.NewestStateVersion = 7, 7 }, nil, "supports state version 6, but the cluster uses 7"},
		{"control nodes older than the binary", func(h *fakeCluster) { h.status.StateVersion, h.status.NewestStateVersion = 5, 5 }, nil, "but control node n1 supports only 5"},
		{"a cluster that is too old", func(h *fakeCluster) { h.status.StateVersion, h.status.NewestStateVersion = 4, 4 }, nil, "the cluster has state version 4, but this release needs 5"},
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
	u := &nodeUpgrade{nodes: h, cluster: h, rollouts: &instantRollouts{h: h}, target: Target{isImage: true, platform: "linux/amd64", stateVersion: 6}}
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
		h.node("n2").State, h.node("n2").Program = "lost", nil
		if out, err := h.upgrade(t); err != nil || !slices.Equal(out.Upgraded, []string{"n3"}) || len(out.Skipped) != 2 {
			t.Errorf("upgrade = %+v, %v; want n3 upgraded, and n1 and n2 skipped", out, err)
		}
		if _, err := h.upgrade(t, "n2"); errs.KindOf(err) != errs.Unavailable {
			t.Errorf("upgrade of the dead node: got %v, want Unavailable", err)
		}
	})
}
