package admission

import (
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/feature"
	"github.com/runink/runink/internal/plan"
)

// RequirePlanVersion keeps a run off the workers that cannot read its plan, so the run waits for upgraded ones. It
// rejects the run while a control node that cannot read the plan could become the leader. Schedules pass the same
// check when they are added, so no such leader ever finds the plan in Barn.
func RequirePlanVersion(s *model.Spec, p *plan.Plan, stateVersion uint16) error {
	if p.Version < 6 {
		return nil
	}
	if !feature.PlanVersion6.In(stateVersion) {
		return feature.PlanVersion6.Missing("a plan of version 6").WithField("bundle_digest").
			WithHint("upgrade all control nodes and remove runink.stateversion (`runink cluster status` lists the outdated nodes), or submit with the CLI of the previous release")
	}
	for i := range s.Slices {
		s.Slices[i].Labels = append(s.Slices[i].Labels, feature.NodePlanVersion6)
	}
	return nil
}
