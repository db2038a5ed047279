package sort

import (
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/operator"
)

// Def defines the sort step.
var Def = operator.Def{
	Name: "sort", Usage: `sort(by=["-amount", "name"])`, Aliases: []string{"order", "order_by"}, Check: check, Bind: bind,
	Doc:        "The rows sorted by the listed columns; a leading minus means descending order. Nulls come last in both directions. Rows that compare equal keep their input order",
	Properties: properties,
}

func properties(st *plan.Step) operator.Properties {
	return operator.Properties{
		Merge:         operator.MergeSorted,
		WithLimit:     func(n int64) *plan.Step { return &plan.Step{Kind: "top", By: st.By, N: n, Blocking: true} },
		SetsOrder:     true,
		UnboundedHint: "use top to keep the first rows",
	}
}

func check(c *operator.Call) {
	c.PassThrough()
	if args := c.Args("by"); len(args) == 0 || len(args[0].Value.Elems()) == 0 {
		c.ReportMissing("by=", `@step("sort", by=["-amount", "name"])`)
	} else if c.In != nil {
		c.Order(args[0])
	}
}
