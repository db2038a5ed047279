package routing

import (
	"cmp"
	"slices"

	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/lang"
)

// guardExclusions sets on_error=fail on the blocks whose rows exclude other rows, because a rejected row would there add
// wrong rows to the result. hasOwnDLQ reports whether a @dlq is meant for that particular block. The result is true if
// a block was changed.
func guardExclusions(g *graph.Graph, hasCatchAll bool, hasOwnDLQ func(*graph.Block) bool) (guarded bool) {
	excludesFrom := findExcluding(g)
	warned := map[*graph.Block]bool{}
	for _, b := range g.Blocks {
		result := excludesFrom[b]
		written := cmp.Or(b.Query, b)
		if result == nil || !b.HasPort("rejected") || b.OnError != "" || b.MaxRejected != "" || g.PortStep(b, "rejected") != nil || hasOwnDLQ(written) {
			continue
		}
		// on_error=fail would also apply to unmatched and late rows.
		divertsRows := slices.ContainsFunc(b.Failures, func(f graph.Failure) bool { return f.Port != "rejected" })
		switch {
		case !divertsRows:
			b.OnError = "fail"
			guarded = true
		case hasCatchAll && !warned[written]:
			warned[written] = true
			g.Diags.Add(lang.CodeFailure, written.Pos, written.Width(), "if %s %q rejects a row, step %q may keep rows that it should exclude", written.Kind, written.Name, result.Name).Warn().
				WithHint("write on_error=fail to fail the run instead, or on_error=dlq to accept that")
		}
	}
	return guarded
}

// findExcluding maps each block on an excluding side to a step from whose result it removes rows.
func findExcluding(g *graph.Graph) map[*graph.Block]*graph.Block {
	found := map[*graph.Block]*graph.Block{}
	absent := absences{g.Params.List, map[graph.Ref]absentValue{}, map[graph.Ref][]side{}}
	for _, b := range g.Blocks {
		result := cmp.Or(b.Query, b)
		add := func(excluding *graph.Block) { found[excluding] = cmp.Or(found[excluding], result) }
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
		if result.MeasuresRule || g.Diags.HasErrors() {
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
