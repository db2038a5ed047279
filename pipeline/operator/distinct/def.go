package distinct

import (
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/operator"
)

// Def is the step.
var Def = operator.Def{
	Name: "distinct", Usage: `distinct(key=[a, b])`, Others: []string{"dedupe", "unique"}, Shared: []string{"key"}, Check: check, Bind: bind,
	Doc: "The first row of each key. Without `key=`, rows must be equal in every column. Two nulls are equal. `within=1h` forgets a key an hour after its first row",
}

func check(c *operator.Call) {
	c.Passes()
	c.Args("key")
	if a := c.Head.Arg("within"); a != nil {
		c.Step.Timed = &plan.Timed{TTL: operator.TTL(c.Diags, a)}
	}
	key := c.Head.Arg("key")
	if key == nil || c.In == nil {
		return
	}
	if c.Keys(); len(key.Value.Elems()) == 0 {
		c.Diags.Add(lang.CodeValue, key.KeyPos, len(key.Key), "key= names no field").
			WithHint("name the fields that make a row distinct, or remove key= to compare whole rows")
	}
}
