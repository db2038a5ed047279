package runs

import (
	"context"
	"slices"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/feature"
	"github.com/runink/runink/internal/node/arch"
)

// checkRelease refuses a node that is older than the previous release. Nothing else in the session considers such nodes.
func checkRelease(h *apiv1.Hello) error {
	if slices.Contains(h.Features, feature.NodePlanVersion5) && slices.Contains(h.Features, feature.NodeOutages) {
		return nil
	}
	return errs.E(errs.Conflict, "", "node %s runs a release older than %s, which this cluster does not support", h.Node, feature.OldestPeer).
		WithHint("boot the node with the cluster's image, or install the cluster's binaries and restart all its runink units; see docs/operate/upgrade.md")
}

// announcedLabels returns a label for each feature that an agent announces, and for its architecture.
func announcedLabels(h *apiv1.Hello) map[string]string {
	has := map[string]bool{
		feature.NodeJobs: h.Jobs, feature.NodeSystems: h.Systems, feature.NodeHooks: h.Systems && h.Hooks,
		feature.NodePipelineGPUs: len(h.Gpus) > 0, feature.NodeStreams: true,
		feature.NodeRoutableJobs: h.RoutableJobs, feature.NodeLinks: true,
		feature.NodeWorkers: h.Workers && !(&model.NodeState{NotEnforced: h.NotEnforced}).Unlinked(),
		model.LabelARM64:    h.Program.GetSystem() == "linux/"+arch.ARM64,
	}
	for _, name := range h.Features {
		has[name] = has[name] || feature.IsNodeFeature(name)
	}
	labels := map[string]string{}
	for name, supported := range has {
		if supported {
			labels[name] = "true"
		}
	}
	return labels
}

// welcome returns the answer to a Hello whose session has been recorded.
func (s *session) welcome(ctx context.Context, hello *apiv1.Hello) (*apiv1.Welcome, error) {
	v, err := s.t.m.localView(ctx)
	if err != nil {
		return nil, err
	}
	tm := s.timing()
	w := &apiv1.Welcome{LeaseMs: tm.Lease.Milliseconds(), KillMs: tm.Kill.Milliseconds(), HeartbeatMs: tm.heartbeatInterval().Milliseconds()}
	for _, st := range hello.Slices {
		p, placed, err := barn.Get[model.Placed](v, model.PlacedKey(s.node, st.Run, st.Slice))
		if err != nil {
			return nil, err
		}
		if !placed || p.Epoch != st.Epoch {
			w.Superseded = append(w.Superseded, &apiv1.SliceKey{Run: st.Run, Slice: st.Slice, Epoch: st.Epoch})
		}
	}
	if len(w.Superseded) == 0 {
		return w, nil
	}
	// A deposed leader does not know its successor's placements, and must not have them killed.
	return w, s.t.m.cfg.Barn.VerifyLeader(ctx)
}

// timing returns the lease parameters that the session's agent was told.
func (s *session) timing() Timing {
	if s.longLease {
		return s.t.m.cfg.Timing.Long()
	}
	return s.t.m.cfg.Timing
}
