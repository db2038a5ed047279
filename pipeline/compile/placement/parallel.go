package placement

import (
	"cmp"
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/operator"
)

// propagateCopies finds the steps that can run inside each copy of their input block. A step qualifies if it
// processes one row at a time. It also qualifies if it requests the same number of copies as its input block and can
// process any subset of the rows.
func (pl *placer) propagateCopies() {
	for _, b := range pl.Blocks { // a block always precedes its readers
		if b.Kind != plan.KindStep {
			continue
		}
		hasParallel := b.ParallelAt != nil
		b.InheritsCopies = false
		if !hasParallel {
			b.Copies = 0
		}
		if b.Single || b.Step == nil || len(b.Inputs) != 1 {
			continue
		}
		from := b.Inputs[0].Block
		if hasParallel && (b.IsKeyed() || b.Step.SpreadBy != nil || b.Scales || from.Scales || from.Copies != b.Copies) || !hasParallel && (b.Step.IsBlocking() || b.Step.Timed != nil || b.IsKeyed() || b.Right != nil) {
			continue
		}
		if from.Copies > 1 && !b.OwnPlacement { // the step has no placement of its own, so it runs where its rows are
			b.Requires, b.Affinity = from.Requires, from.Affinity
		}
		if pl.canShareSlice(from, b) {
			b.Copies, b.InheritsCopies = from.Copies, true
		}
	}
}

// gatherUnfusedSteps finds the steps that could not be fused with the copies that feed them. Each of those steps
// gets a single slice, or the number of copies that it requests. The function reports whether it found any; if so,
// fusion must be repeated.
func (pl *placer) gatherUnfusedSteps(g *groups) bool {
	found := false
	for _, l := range pl.links() {
		if l.to.Copies > 1 && !l.spread && g.find(g.index[l.from]) != g.find(g.index[l.to]) {
			l.to.Single, found = true, true
		}
	}
	return found
}

// spreadOf returns how the rows on an edge are distributed to the copies of its reader. It returns "" if the rows
// stay in their copy or all go to one slice.
func (pl *placer) spreadOf(e *plan.Edge) plan.Spread {
	switch b := pl.ByName[e.To]; {
	case b.ParallelAt == nil, b.InheritsCopies && e.Input == 0:
		return ""
	case b.IsKeyed(), b.Step.IsBlocking(), b.Step.SpreadBy != nil && e.Input == 0:
		return plan.SpreadKey
	case e.Input == 1:
		return plan.SpreadAll
	}
	return plan.SpreadEven
}

// isPartialEdge reports whether the slices that feed an edge compute partial results for its reader.
func (pl *placer) isPartialEdge(e *plan.Edge) bool {
	b := pl.ByName[e.To]
	if b.ParallelAt == nil && b.PartialStep == nil || b.IsStreaming() || b.Step.Timed != nil {
		return false
	}
	merge := b.Properties().Merge
	return merge == operator.MergeStates || merge == operator.MergeSorted && b.PartialStep != nil
}

// planParallelSteps checks each step with @parallel. It rejects steps that can only run in one slice. If a single
// slice must merge a step's results, it splits the step in two.
func (pl *placer) planParallelSteps() {
	for _, b := range slices.Clone(pl.Blocks) {
		if b.Kind != plan.KindStep || b.ParallelAt == nil {
			continue
		}
		if reason, hint := whyNotParallel(b); reason != "" {
			pl.Diags.Add(lang.CodeMisplaced, b.ParallelAt.Pos, b.ParallelAt.Width, "step %q cannot run in parallel: %s", b.Name, reason).WithHint("%s", hint)
			b.Parallelism = graph.Parallelism{}
			continue
		}
		if b.Step.IsBlocking() && !b.IsKeyed() {
			pl.splitIntoPartialStep(b)
		}
	}
}

// whyNotParallel returns the reason why a step can only run in one slice, and a hint. Both are empty if the step can
// run in parallel.
func whyNotParallel(b *graph.Block) (reason, hint string) {
	switch st, props := b.Step, b.Properties(); {
	case props.NotParallel != "":
		return props.NotParallel, cmp.Or(props.NotParallelHint, "remove @parallel")
	case b.Broadcast && (st.JoinKind == "right" || st.JoinKind == "full"):
		return "with broadcast=true, no slice can tell which right rows are unmatched", "remove broadcast="
	case b.Broadcast && st.Timed != nil:
		return "with broadcast=true, no slice sees all rows for a key", "remove broadcast="
	case st.Kind == plan.StepExec && st.Timed != nil:
		return "over a changing table, one slice stores all its results", "remove @parallel"
	case b.IsKeyed(), st.Timed == nil && !st.IsBlocking():
	case st.Timed != nil, b.IsStreaming(), props.Merge == operator.MergeNone:
		return "without a key, all rows form a single group", "add key=, or remove @parallel"
	}
	return "", ""
}

// splitIntoPartialStep splits a parallel step X that has no key. A new upstream step, X.parts, takes over the
// copies, and X only merges their results. For an aggregate, X.parts just forwards rows, and its outgoing edges
// compute the partial results.
func (pl *placer) splitIntoPartialStep(b *graph.Block) {
	parts := b.NewHelperStep("parts", "the partial results of "+b.Name+", computed in parallel")
	parts.OwnPlacement, parts.Parallelism = b.OwnPlacement, b.Parallelism
	parts.Inputs, parts.InSchema, parts.OutSchema = b.Inputs, b.InSchema, b.InSchema
	parts.Requires, parts.Affinity, parts.Step = b.Requires, b.Affinity, new(*b.Step)
	props := b.Properties()
	if n := downstreamLimit(b); n > 0 && props.WithLimit != nil {
		parts.Step = props.WithLimit(n)
	} else if props.Merge == operator.MergeStates {
		parts.Step = &plan.Step{Kind: plan.StepUnion}
	}
	for _, name := range b.InSchema.Names() {
		for _, st := range b.Inputs {
			parts.FromFields[name] = append(parts.FromFields[name], graph.Ref{Block: st.Block.Name, Field: name})
		}
	}
	for name, refs := range b.FromFields {
		b.FromFields[name] = nil
		for _, r := range refs {
			r.Block = parts.Name
			if !slices.Contains(b.FromFields[name], r) {
				b.FromFields[name] = append(b.FromFields[name], r)
			}
		}
	}
	parts.Output = &graph.Stream{Block: parts, Schema: b.InSchema, Readers: []*graph.Block{b}}
	b.Inputs, b.Parallelism = []*graph.Stream{parts.Output}, graph.Parallelism{PartialStep: parts}
	pl.Blocks, pl.ByName[parts.Name] = slices.Insert(pl.Blocks, slices.Index(pl.Blocks, b), parts), parts
	last := 0
	for i := range pl.Edges {
		if pl.Edges[i].To == b.Name {
			pl.Edges[i].To, last = parts.Name, i
		}
	}
	pl.Edges = slices.Insert(pl.Edges, last+1, plan.Edge{From: parts.Name, To: b.Name, Schema: b.InSchema.Name})
}

// downstreamLimit returns the row limit if the only reader of b keeps just the leading rows, and 0 otherwise.
func downstreamLimit(b *graph.Block) int64 {
	if b.Contract != "" || len(b.Quality) > 0 || len(b.Output.Readers) != 1 {
		return 0
	}
	if r := b.Output.Readers[0]; r.When == "" && !r.IsOtherwise {
		return r.Properties().Limit
	}
	return 0
}
