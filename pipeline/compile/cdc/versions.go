package cdc

import (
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
	default:
		var keys []string
		for _, on := range join.Step.On {
			keys = append(keys, on.Right)
		}
		for _, column := range append(p.originsOf(keys), p.conditionColumns...) {
			f.identity = graph.AppendUnique(f.identity, column)
		}
	}
}
