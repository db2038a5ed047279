package distinct

import (
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/operator"
)

// Def defines the distinct step.
var Def = operator.Def{
	Name: "distinct", Usage: `distinct(key=[a, b])`, Aliases: []string{"dedupe", "unique"}, SharedKeys: []string{"key"}, Check: check, Bind: bind,
	Doc:        "The first row of each key. Without `key=`, all columns form the key. Two nulls are considered equal. With `within=1h`, a key expires an hour after its first row",
	Properties: properties,
}

func properties(st *plan.Step) operator.Properties {
	p := operator.Properties{
		KeyIsRow:      len(st.Key) == 0,
		Merge:         operator.MergeStates,
		KeepsOrder:    true,
		Incremental:   true,
		AcceptsWithin: true,
	}
	if !p.KeyIsRow {
		p.OrderDependence = "the row that distinct keeps"
	}
	return p
}

func check(c *operator.Call) {
	c.PassThrough()
	c.Args("key")
	if a := c.Head.Arg("within"); a != nil {
		c.Step.Timed = &plan.Timed{TTL: operator.TTL(c.Diags, a)}
	}
	key := c.Head.Arg("key")
	if key == nil || c.In == nil {
		return
	}
	c.Keys()
	if len(key.Value.Elems()) == 0 {
		c.Diags.AddAtKey(lang.CodeValue, key, "key= is empty").
			WithHint("list the fields that identify a row, or remove key= to compare entire rows")
	}
}
