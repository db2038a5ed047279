package distinct

import (
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/operator"
)

// Def is the step.
var Def = operator.Def{
	Name: "distinct", Usage: `distinct(key=[a, b])`, Others: []string{"dedupe", "unique"}, Shared: []string{"key"}, Check: check, Bind: bind,
	Doc: "The first row of each key. Without `key=`, rows must be equal in every column. Two nulls are equal",
}

func check(c *operator.Call) {
	c.Passes()
	c.Args("key")
	key := c.Head.Arg("key")
	if key == nil || c.In == nil {
		return
	}
	if c.Keys(); len(key.Value.Elems()) == 0 {
		c.Diags.Add(lang.CodeValue, key.KeyPos, len(key.Key), "key= names no field").
			WithHint("name the fields that make a row distinct, or remove key= to compare whole rows")
	}
}
