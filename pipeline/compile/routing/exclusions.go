package routing

import (
	"cmp"
	"slices"

	"github.com/runink/runink/pipeline/compile/graph"
)

// guardExclusions makes rejected rows fail the run if they exclude others, because without them the result would have
// wrong rows. hasOwnDLQ reports whether a @dlq is meant for that particular block.
func guardExclusions(g *graph.Graph, hasOwnDLQ func(*graph.Block) bool) {
	excluding := findExcluding(g)
	for _, b := range g.Blocks {
		if !excluding[b] || !b.HasPort("rejected") || b.OnError != "" || b.MaxRejected != "" || g.PortStep(b, "rejected") != nil || hasOwnDLQ(cmp.Or(b.Query, b)) {
			continue
		}
		b.MustNotReject = true
		if !b.DivertsRows() {
			b.OnError = "fail"
		}
	}
}

// findExcluding returns the blocks whose rows remove rows from the result of a step.
func findExcluding(g *graph.Graph) map[*graph.Block]bool {
	found := map[*graph.Block]bool{}
	add := func(excluding *graph.Block) { found[excluding] = true }
	absent := absences{g.Params.List, map[graph.Ref]absentValue{}, map[graph.Ref][]side{}}
	for _, b := range g.Blocks {
		visited := map[*graph.Block]bool{}
		for _, excluding := range b.Excluding {
			if excluding.Query == b { // A part may also read the other side.
				add(excluding)
			} else {
				walkUpstream(excluding, visited, add)
			}
		}
		join := joinWithoutMatch(b)
		if join != nil {
			walkUpstream(join.Right.Block, visited, add)
		}
		if cmp.Or(b.Query, b).MeasuresRule || g.Diags.HasErrors() {
			continue
		}
		for _, s := range slices.Concat(absent.visit(b), absent.nullKeys(join)) {
			walkUpstream(s.from, s.enclosing(), add)
		}
	}
	return found
}

// joinWithoutMatch returns the join if b emits the rows of a join's left side that have no match, and otherwise nil.
func joinWithoutMatch(b *graph.Block) *graph.Block {
	switch {
	case b.IsPort() && b.Inputs[0].Port == "unmatched" && b.Inputs[0].Block.Right != nil:
		return b.Inputs[0].Block
	case b.Right != nil && b.Step != nil && !b.Step.SQL && b.Step.JoinKind == "anti":
		return b
	}
	return nil
}

// enclosing returns the blocks on the other side of a query's join. A correlated subquery reads them only for its parameters.
func (s side) enclosing() map[*graph.Block]bool {
	blocks := map[*graph.Block]bool{}
	for _, in := range s.of.Upstream() {
		if s.of.Step.SQL && in.Block != s.from {
			walkUpstream(in.Block, blocks, func(*graph.Block) {})
		}
	}
	return blocks
}

func walkUpstream(b *graph.Block, visited map[*graph.Block]bool, f func(*graph.Block)) {
	if visited[b] {
		return
	}
	visited[b] = true
	f(b)
	for _, in := range b.Upstream() {
		walkUpstream(in.Block, visited, f)
	}
}
