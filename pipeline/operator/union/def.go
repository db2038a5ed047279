package union

import (
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/operator"
)

// Def defines the union step.
var Def = operator.Def{
	Name: "union", Usage: `union`, Aliases: []string{"concat"}, IsUnion: true, Check: check, Bind: bind,
	Doc: "The rows of all streams in `from=[a, b]`. The streams must have the same column names and types, except that integers, floats and " +
		"decimals are [converted to a common type](../pipelines/expressions.md#numbers-of-different-types). Column order and " +
		"contracts may differ. A column is nullable if it is nullable in any stream. Each stream keeps its order, but streams " +
		"may interleave: use `sort` after `union` if the order matters",
	Properties: properties,
}

func properties(*plan.Step) operator.Properties {
	return operator.Properties{OneToOne: true}
}

func check(c *operator.Call) {
	c.Args(operator.NoKeys)
	streams := c.UnionInputs()
	if streams == nil {
		return
	}
	out := slices.Clone(streams[0])
	for i := range out {
		f := &out[i]
		c.SetLineage(f.Name, f.Name)
		for _, fields := range streams[1:] {
			streamField := &fields[plan.FieldIndex(fields, f.Name)]
			if f.Type != streamField.Type {
				f.Type = expr.CommonType(f.Type, streamField.Type)
			}
			f.NullElements = f.NullElements || streamField.NullElements
			f.Nullable, f.Stored = f.Nullable || streamField.Nullable, f.MergeStored(streamField)
			if f.Layout != streamField.Layout { // use the default layout, because a date-only layout would drop another stream's time of day
				f.Layout = ""
			}
		}
	}
	c.SetOutput(out)
}
