package union

import (
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/operator"
)

// Def is the step.
var Def = operator.Def{
	Name: "union", Usage: `union`, Others: []string{"concat"}, Unites: true, Check: check, Bind: bind,
	Doc: "The rows of all streams of `from=[a, b]`. Their columns need the same names and types, where integers, floats and decimals [meet as numbers](../pipelines/expressions.md#numbers-of-different-types), but not the same order or contract; a column can be null if it can be in one of them. Each stream keeps its order, but the streams can mix: use `sort` after `union` if the order matters",
}

func check(c *operator.Call) {
	c.Args(operator.NoKeys)
	streams := c.Streams()
	if streams == nil {
		return
	}
	out := slices.Clone(streams[0])
	for i := range out {
		f := &out[i]
		c.MadeOf(f.Name, f.Name)
		for _, fields := range streams[1:] {
			other := &fields[plan.FieldIndex(fields, f.Name)]
			if f.Type != other.Type {
				f.Type = expr.Common(f.Type, other.Type)
				c.Third()
			}
			f.NullElements = f.NullElements || other.NullElements
			f.Nullable, f.Stored = f.Nullable || other.Nullable, f.StoredWith(other)
			if f.Layout != other.Layout { // a date's would cut the time of day off
				f.Layout = ""
			}
		}
	}
	c.Makes(out)
}
