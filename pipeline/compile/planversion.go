package compile

import (
	"cmp"
	"context"
	"slices"

	"github.com/runink/runink/internal/plan"
)

// MinPlanLimit is the lowest limit for the plan version. It is the version that the previous release runs.
const MinPlanLimit = 4

// PlanLimit returns the newest plan version that a cluster runs. It is called only for a plan above MinPlanLimit.
type PlanLimit func(context.Context) (int, error)

type planLimitKey struct{}

// WithPlanLimit returns a context in which a plan above the limit is compiled again for the older version. It is an
// error if the pipeline needs the newer one.
func WithPlanLimit(ctx context.Context, limit PlanLimit) context.Context {
	return context.WithValue(ctx, planLimitKey{}, limit)
}

func (r *Result) exceeds(limit int) bool {
	return slices.ContainsFunc(r.Plans, func(p *plan.Plan) bool { return p.Version > limit })
}

// versionCause is the first part of a pipeline that needs the newest plan version.
type versionCause struct {
	pos  plan.Pos
	what string
}

// noteVersionCause is called after a part of the pipeline has been compiled.
func (s *scenario) noteVersionCause(pos plan.Pos, what string) {
	if s.NeedsV5 {
		s.firstV5 = cmp.Or(s.firstV5, versionCause{pos, what})
	}
}

func (s *scenario) versionCause() versionCause {
	if s.nameAt != nil {
		return versionCause{s.nameAt.Pos, "@name"}
	}
	return cmp.Or(s.firstV5, versionCause{headerPos(s.file, s.ast), "an option of a source or sink"})
}
