package compile

import (
	"cmp"
	"context"
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile/graph"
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

// TaskCheck reports whether all workers of a cluster can run a plan of version 5 as tasks.
type TaskCheck func(context.Context) (bool, error)

type taskCheckKey struct{}

// WithTaskCheck returns a context in which tasks replace the copies and the publishing of language 0.4, if check agrees.
// Without it, such a pipeline gets the plan that every cluster runs. check is called only if its answer matters.
func WithTaskCheck(ctx context.Context, check TaskCheck) context.Context {
	return context.WithValue(ctx, taskCheckKey{}, check)
}

// chooseTasks sets Graph.ForTasks.
func (s *scenario) chooseTasks() (err error) {
	dependsOnCluster := func(b *graph.Block) bool {
		return b.StagingWithCopy != nil || b.ParallelAt != nil && !s.Language.ParallelMeansWorkers
	}
	check, _ := s.ctx.Value(taskCheckKey{}).(TaskCheck)
	if check != nil && s.Stream == nil && s.PlanLimit != MinPlanLimit && slices.ContainsFunc(s.Blocks, dependsOnCluster) {
		s.ForTasks, err = check(s.ctx)
	}
	return err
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
