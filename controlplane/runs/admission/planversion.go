package admission

import (
	"maps"

	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/feature"
	"github.com/runink/runink/internal/plan"
)

// RequirePlanVersion keeps a run off the workers that cannot read its plan. It rejects the run while a control node
// that cannot read the plan could become the leader. It also removes the part of the plan that such a node would not store.
func RequirePlanVersion(s *model.Spec, p *plan.Plan, stateVersion uint16) error {
	if s.Stream != nil && !feature.PlanVersion5.In(stateVersion) {
		s.Stream.InferredSources = maps.Clone(s.Stream.InferredSources)
		for name, source := range s.Stream.InferredSources {
			source.Precisions = nil
			s.Stream.InferredSources[name] = source
		}
	}
	if p.Version < 5 {
		return nil
	}
	if !feature.PlanVersion5.In(stateVersion) {
		return feature.PlanVersion5.Missing("a pipeline with @name or another feature of plan version 5").WithField("bundle_digest").
			WithHint("upgrade all control nodes first, or build the bundle with --plan-version 4")
	}
	for i := range s.Slices {
		s.Slices[i].Labels = append(s.Slices[i].Labels, feature.NodePlanVersion5)
	}
	return nil
}
