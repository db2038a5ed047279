package cdc

import (
	"slices"

	"github.com/runink/runink/pipeline/compile/graph"
)

// OperationOf returns the output column of b that holds the unchanged operation of a CDC source, or "".
func OperationOf(b *graph.Block) string {
	if b.Step == nil || b.InSchema == nil || b.OutSchema == nil {
		return b.Operation
	}
	for _, in := range b.Inputs {
		operation := OperationOf(in.Block)
		for _, name := range b.OutSchema.Names() {
			if column, copied := graph.CopiedColumn(b, name); copied && operation != "" && column == operation {
				return name
			}
		}
	}
	return ""
}

// checkVersions handles a path that ends in the right side of a join. A temporal join must see deletes. As for a
// replica, it also needs a delete when an update changes a row's key or the outcome of a condition.
func (f *changeFlow) checkVersions(join *graph.Block, p changePath) {
	t := join.Step.Timed
	if t == nil || !t.Ordered || p.statefulBlock != nil {
		return
	}
	t.Operation = OperationOf(join.Right.Block)
	switch {
	case p.treatedAsEvents:
	case t.Operation == "":
		f.errorOnce(join, "join %q would treat deletes from %s as new versions because it does not receive column %s", join.Name, f.source.Name, f.source.Operation).
			WithHint("keep column %s in the contracts and steps before the join", f.source.Operation)
	case !endsOnlyVersions(f.source):
		f.errorOnce(join, "join %q needs the time of each delete, which %s cannot provide while other blocks use its column %s", join.Name, f.source.Name, f.source.Operation).
			WithHint(secondSourceHint + ", without quality rules and without rules for that column")
	default:
		f.needsCommitTimes = true
		var keys []string
		for _, on := range join.Step.On {
			keys = append(keys, on.Right)
		}
		for _, column := range append(p.originsOf(keys), p.conditionColumns...) {
			f.identity = graph.AppendUnique(f.identity, column)
		}
	}
}

// endsOnlyVersions reports whether nothing but the right sides of temporal joins uses the operation in the output of b.
// The operation can then include the time of a delete (wire.DeleteAt), which a column of its own would lose in any select.
func endsOnlyVersions(b *graph.Block) bool {
	operation := b.OutSchema.Field(OperationOf(b))
	if operation == nil {
		return true
	}
	return len(operation.Rules) == 0 && len(b.Quality) == 0 && !slices.ContainsFunc(b.Output.Readers, func(r *graph.Block) bool {
		switch {
		case r.Step == nil || r.OutSchema == nil || r.IsChangelog():
			return true
		case slices.Contains(r.Inputs, b.Output):
			return readsOperation(r, b.Output) || !endsOnlyVersions(r)
		}
		return r.Step.Timed == nil || !r.Step.Timed.Ordered
	})
}
