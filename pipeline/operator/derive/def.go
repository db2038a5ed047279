package derive

import (
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/operator"
)

// Def defines the derive step.
var Def = operator.Def{
	Name: "derive", Usage: `derive(x="expr", …)`, Check: check, Bind: bind,
	Doc: "The input columns plus the derived columns. Each expression sees only the input row, never the result of another expression. A " +
		"derived column is nullable if its expression can be [null](../pipelines/expressions.md#nulls). " +
		"`string(nil)`, `int(nil)`, `float(nil)`, `time(nil)` and `duration(nil)` give a column of nulls",
	ColumnKeys: true,
	Properties: properties,
}

func properties(*plan.Step) operator.Properties {
	return operator.Properties{OneToOne: true, Exprs: operator.ExprsComputed, CopiesUnread: true, PassesUpdates: true}
}

func check(c *operator.Call) {
	args := c.Args()
	if len(args) == 0 {
		c.ReportMissing("an expression", `@step("derive", hours="delay / 60")`)
	}
	out, failed := c.CopyInput(), c.In == nil
	var exprs []*operator.Expr
	for _, a := range args {
		e := c.Expr(a.Value, c.In, "")
		if c.In == nil || !c.CheckNewName(a) || e == nil {
			failed = true
			continue
		}
		f := e.Field
		f.Name = a.Key
		f.Nullable = f.Nullable || e.Copies
		// A step that copies a nullable column always has a rejected port, even when no row can be rejected, because
		// existing pipelines reference that port.
		c.CanReject(e.CanFail)
		exprs = append(exprs, e)
		if at := plan.FieldIndex(out, a.Key); at >= 0 {
			out[at] = f
		} else {
			out = append(out, f)
		}
		c.SetLineage(a.Key, e.Reads...)
		c.Step.Exprs = append(c.Step.Exprs, plan.Named{Name: a.Key, Expr: e.Text, Type: f.Type})
	}
	c.DeclareInexact(exprs...)
	if !failed {
		c.SetOutput(out)
	}
}
