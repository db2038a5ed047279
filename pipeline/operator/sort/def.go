package sort

import "github.com/runink/runink/pipeline/operator"

// Def is the step.
var Def = operator.Def{
	Name: "sort", Usage: `sort(by=["-amount", "name"])`, Others: []string{"order", "order_by"}, Check: check, Bind: bind,
	Doc: "The rows in this order; a leading minus means descending. Nulls come last in both directions. Equal rows keep their order",
}

func check(c *operator.Call) {
	c.Passes()
	if args := c.Args("by"); len(args) == 0 || len(args[0].Value.Elems()) == 0 {
		c.Need("by=", `@step("sort", by=["-amount", "name"])`)
	} else if c.In != nil {
		c.Order(args[0])
	}
}
