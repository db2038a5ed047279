// Package window implements the window step, which computes SQL-style window functions.
package window

import (
	"slices"
	"strings"
	"time"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/operator"
)

// Def defines the window step.
var Def = operator.Def{
	Name: "window", Usage: `window(key=[shop], by=[day], total="sum(amount)", before="lag(amount)")`, Aliases: []string{"over"}, SharedKeys: []string{"key"}, Check: check, Bind: bind,
	Doc: "The rows sorted by `key=` and then by `by=`, with additional columns that are computed over the rows of the same key. Each is a " +
		"[window function](../pipelines/aggregates.md#window-functions) such as `rank()` or `lag(x)`, or an aggregate function over a " +
		"[frame](../pipelines/aggregates.md#frames). By default, aggregates cover the key's rows from the first through the current row, including rows that tie with it in " +
		"`by=`. With `rows=7`, they cover the current row and the six before it. With `span=7d` and a time column in `by=`, they " +
		"cover the rows that precede the current row by less than seven days. " +
		"With `@window(time=…)`, the step computes [`lag` on a stream](../pipelines/stream-state.md#previous-rows)",
	ColumnKeys: true,
	Properties: properties,
}

func properties(st *plan.Step) operator.Properties {
	switch {
	case len(st.By) > 0:
		return operator.Properties{Incremental: true, SetsOrder: true}
	case st.N > 0 || slices.ContainsFunc(st.Exprs, countsRows):
		return operator.Properties{Incremental: true, OrderDependence: "rows= without by="}
	}
	return operator.Properties{Incremental: true, OrderedCalls: append([]string{"row_number", "ntile", "lag", "lead", "nth_value"}, expr.OrderedAggregates...)}
}

func countsRows(e plan.Named) bool {
	c, _ := expr.SplitCall(e.Expr)
	_, found := c.TakeOption("rows")
	return found
}

func check(c *operator.Call) {
	args := slices.DeleteFunc(c.Args(), func(a *lang.Arg) bool { return !a.Column && (a.Key == "by" || a.Key == "rows") })
	span, maxRank := operator.TakeOption(&args, "span"), operator.TakeOption(&args, "max_rank")
	ttl := operator.TakeOption(&args, "ttl")
	if len(args) == 0 {
		c.ReportMissing("a window function", `@step("window", key=[shop], by=[day], total="sum(amount)")`)
	}
	if c.In == nil {
		return
	}
	_, ok := c.Keys()
	if by := c.Head.Arg("by"); by != nil {
		c.Order(by)
	}
	if rows := c.Head.Arg("rows"); rows != nil {
		if strings.ContainsAny(rows.Value.Text, "dhms") {
			c.ErrorAt(lang.CodeValue, rows.Value, "rows= must be a row count, not %q", rows.Value.Text).WithHint("use span=%s for a duration", rows.Value.Text)
		} else {
			c.Step.N = c.Rows(rows)
		}
	}
	if maxRank != nil {
		if c.Step.MaxRank = c.Rows(maxRank); len(c.Step.By) == 0 {
			c.ReportMissing("by= for max_rank=", `by=["-amount"]`)
		}
	}
	if span != nil {
		checkSpan(c, span)
	}
	checkEventTime(c, ttl)
	out := c.CopyInput()
	var results []*operator.Expr
	for _, a := range args {
		switch e := checkCall(c, a.Value); {
		case e == nil:
		case plan.FieldIndex(out, a.Key) >= 0:
			c.Diags.AddAtKey(lang.CodeDuplicate, a, "column %q already exists", a.Key).WithHint("choose a different name for the result")
		case c.CheckNewName(a):
			e.Field.Name, results = a.Key, append(results, e)
			out, c.Step.Exprs = append(out, e.Field), append(c.Step.Exprs, plan.Named{Name: a.Key, Expr: e.Text, Type: e.Field.Type})
			c.SetLineage(a.Key, e.Reads...)
		}
	}
	c.DeclareInexact(results...)
	c.Step.Blocking = true
	if ok && len(out) == len(c.In)+len(args) {
		c.SetOutput(out)
	}
}

// checkCall type-checks one call. It returns nil after an error.
func checkCall(c *operator.Call, v lang.Value) *operator.Expr {
	src, text, ok := c.SubstituteParams(v)
	if !ok {
		return nil
	}
	var values []*expr.Node
	f, err := parser{c.Step, c.In, c.ArgParser(v, &values)}.function(src)
	if err != nil {
		c.ReportCall(v, err)
		return nil
	}
	checkHistory(c, v, f)
	e := &operator.Expr{Text: text, Field: f.field, CanFail: slices.ContainsFunc(values, canFail), KeepsExact: f.aggregate != nil && f.aggregate.KeepsExact}
	if f.aggregate == nil || !f.aggregate.IsCount() {
		e.Reads = (&expr.Node{Args: values}).Fields()
	}
	c.CanReject(e.CanFail)
	return e
}

func checkSpan(c *operator.Call, span *lang.Arg) {
	c.Step.Span = operator.Span(c.Diags, span.Key, span.Value, time.Microsecond)
	orderColumn := -1
	if len(c.Step.By) == 1 {
		orderColumn = plan.FieldIndex(c.In, c.Step.By[0])
	}
	switch {
	case c.Step.N > 0:
		c.ErrorAt(lang.CodeValue, span.Value, "span= and rows= are mutually exclusive").WithHint("remove one of them")
	case orderColumn < 0 || c.In[orderColumn].Type != "time":
		c.ErrorAt(lang.CodeType, span.Value, "span= requires by= to be a single time or date column in ascending order").WithHint("use by=[day], or use rows= for a fixed number of rows")
	}
}
