package placement

import (
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile/graph"
)

// replaceCopiesWithWorkers turns each @parallel into a number of workers, if the pipeline can run as tasks. The
// cluster then divides the rows at run time, and the plan needs neither copies nor additional steps.
func (pl *placer) replaceCopiesWithWorkers() {
	hasParallel := slices.ContainsFunc(pl.Blocks, func(b *graph.Block) bool { return b.ParallelAt != nil })
	if !hasParallel || !pl.canRunAsTasks() {
		return
	}
	for _, b := range pl.Blocks {
		if b.ParallelAt == nil && !b.Single {
			continue
		}
		b.Workers = max(b.Copies, 1)
		if b.Step != nil {
			b.Step.SpreadBy = b.ShuffleKey()
		}
		b.Parallelism = graph.Parallelism{WorkersAt: b.ParallelAt}
	}
}

// canRunAsTasks reports whether tasks can divide all the work that copies could; see plan.Plan.TaskSlices.
func (pl *placer) canRunAsTasks() bool {
	needsCopies := func(b *graph.Block) bool {
		if st := b.Step; st != nil {
			isKeyedGoJoin := st.Func != "" && b.Right != nil && st.SpreadBy != nil
			return st.Timed != nil || st.Kind == plan.StepKeyed || st.Kind == plan.StepSample || isKeyedGoJoin
		}
		return b.Kind == plan.KindDLQ && b.OwnPlacement
	}
	return pl.Stream == nil && !slices.ContainsFunc(pl.Blocks, needsCopies) && pl.isConnected()
}

// isConnected reports whether the blocks will form one region.
func (pl *placer) isConnected() bool {
	g := newGroups(pl.Blocks)
	for _, l := range pl.links() {
		if a, b := g.find(g.index[l.from]), g.find(g.index[l.to]); a != b {
			g.union(a, b)
		}
	}
	parts := 0
	for i, b := range pl.Blocks {
		if !isShared(b) && g.find(i) == i {
			parts++
		}
	}
	return parts == 1
}

// canSharePool reports whether two blocks may have the same workers. The @parallel of user code also limits its
// connections and its instances, so it applies to no other block.
func canSharePool(a, b *graph.Block) bool {
	return a.Workers == b.Workers || !a.RunsUserCode() && !b.RunsUserCode()
}
