package engine

import (
	"fmt"
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicesx"
)

// If the rows of one stage reach a block along several edges, the block receives each batch once from each of them. The
// order of its rows then depends on where the batches end, which differs between tasks.

// orderBranches makes a block that merges such branches receive them one after another. All but the first wait in a
// spool, and become stages of their own.
func (g *graph) orderBranches() {
	if !g.Plan.OrdersBranches {
		return
	}
	for i := 0; i < len(g.stages); {
		branches := g.segmentOf(&g.stages[i]).mergedBranches()
		if len(branches) == 0 || branches[0].isBuildSide() {
			i++
			continue
		}
		last := i // the last stage that feeds one of the branches
		for k := i + 1; k < len(g.stages); k++ {
			if slices.ContainsFunc(g.segmentOf(&g.stages[k]).entering, func(e *edge) bool { return slices.Contains(branches, e) }) {
				last = k
			}
		}
		for k, e := range branches[1:] {
			e.spooled, g.stages = true, slices.Insert(g.stages, last+1+k, stage{in: e})
		}
	}
}

// mergedBranches returns the edges along which the segment's rows reach the first block that has several, or nil.
// A recursive query is exempt, because it is never divided into tasks.
func (s *segment) mergedBranches() (branches []*edge) {
	for _, e := range s.entering {
		b := e.to
		if b.Kind == plan.KindDiscard || b.CountsKeys() || b.loop != nil || branches != nil && branches[0].to.Number <= b.Number {
			continue
		}
		same := slicesx.Without(b.in, func(other *edge) bool { return other.Input != e.Input || !slices.Contains(s.entering, other) })
		if len(same) > 1 {
			branches = same
		}
	}
	return branches
}

// whyInterleaved returns the reason why the order of the slice's rows depends on where batches end, or "". That is
// possible only in a plan without plan.Plan.OrdersBranches.
func (g *graph) whyInterleaved() string {
	for i := range g.stages {
		if branches := g.segmentOf(&g.stages[i]).mergedBranches(); branches != nil {
			return fmt.Sprintf("%s %s interleaves two branches of the same stream", branches[0].to.Kind, branches[0].to.Name)
		}
	}
	return ""
}
