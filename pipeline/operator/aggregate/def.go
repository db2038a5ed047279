package aggregate

import (
	"cmp"
	"slices"
	"strings"

	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/operator"
)

// Def defines the aggregate step.
var Def = operator.Def{
	Name: "aggregate", Usage: `aggregate(key=[a], n="count()", m="mean(x)")`, Aliases: []string{"group", "group_by"}, SharedKeys: []string{"key"}, Check: check, Bind: bind,
	Doc: "One row per key, with the key columns followed by the results. A result is an [aggregate function](../pipelines/aggregates.md#aggregate-functions) " +
		"of an expression, or an expression around such calls, as in `sum(a) / sum(b)`. `subtotals=rollup` adds " +
		"[subtotals](../pipelines/aggregates.md#subtotals). `key=[]` aggregates all rows into " +
		"one. If the input is empty, its counts are 0 and its other results are null, but `@nulls(reject)` omits " +
		"that row. With [`@window`](../pipelines/streams.md#windows), there is one row per key and window. On an " +
		"unbounded stream, the results are [updated](../pipelines/incremental-results.md) as rows arrive, and `ttl=1d` expires idle keys",
	ColumnKeys: true,
	Properties: properties,
}

func properties(st *plan.Step) operator.Properties {
	p := operator.Properties{
		Aggregates:    true,
		Merge:         operator.MergeStates,
		SetsOrder:     len(st.Key) == 0,
		OrderedCalls:  expr.OrderedAggregates,
		UnboundedHint: "use aggregate, with where= in its calls",
	}
	if len(st.Subtotals) > 0 {
		p.Merge, p.NotParallel = operator.MergeNone, "a subtotal needs the rows of several keys"
	}
	return p
}

func check(c *operator.Call) {
	key := c.Head.Arg("key")
	if key == nil {
		c.ReportMissing("key=", `@step("aggregate", key=["origin"], flights="count()"), or key=[] to aggregate all rows into one`)
	}
	args := c.Args()
	if c.Step.SQL {
		if by, n := operator.TakeOption(&args, "rank_by"), operator.TakeOption(&args, "max_rank"); by != nil && n != nil {
			c.Step.RankBy, c.Step.MaxRank = by.Value.Strings(), c.Rows(n)
		}
	}
	subtotals := operator.TakeOption(&args, "subtotals")
	if a := operator.TakeOption(&args, "ttl"); a != nil {
		if ttl := operator.TTL(c.Diags, a); c.Window != nil {
			c.ErrorAt(lang.CodeValue, a.Value, "ttl= cannot be used with a window, which expires automatically").WithHint("remove ttl= or @window")
		} else if c.Streaming && (ttl != plan.Forever || !c.Changelog) {
			c.Step.Timed = &plan.Timed{TTL: ttl}
		}
	}
	if c.Streaming && c.Window == nil && c.Step.Timed == nil {
		c.Step.Timed = &plan.Timed{Incremental: true}
	}
	if len(args) == 0 {
		c.ReportMissing("an aggregate function", `@step("aggregate", key=["origin"], flights="count()")`)
	}
	if c.In == nil || key == nil {
		return
	}
	out, ok := CheckKeys(c)
	if subtotals != nil && ok {
		checkSubtotals(c, subtotals.Value, out)
	}
	if c.Window != nil && c.Window.Window != "" {
		out = c.Windowed(out)
	}
	c.Step.RowIfEmpty = c.SQLNulls && !keepsPartials(c) && c.Window == nil && (len(c.Step.Key) == 0 || slices.ContainsFunc(c.Step.Subtotals, isGrandTotal))
	var results []*operator.Expr
	keys := out
	for _, a := range args {
		switch e := checkResult(c, a, keys); {
		case e == nil || !c.CheckNewName(a):
			ok = false
		case plan.FieldIndex(out, a.Key) >= 0:
			c.Diags.AddAtKey(lang.CodeDuplicate, a, "%q is already a key field", a.Key).WithHint("choose a different name for the result")
			ok = false
		default:
			out, results = append(out, e.Field), append(results, e)
			c.SetLineage(a.Key, e.Reads...)
		}
	}
	c.DeclareInexact(results...)
	if ok && len(out) > 0 {
		c.SetOutput(out)
	}
}

// checkResult adds a call or a formula to the step. It returns nil after an error.
func checkResult(c *operator.Call, a *lang.Arg, keys []plan.Field) *operator.Expr {
	src, _, ok := c.SubstituteParams(a.Value)
	if !ok {
		return nil
	}
	if calls := expr.FindAggregates(src); len(calls) > 0 && calls[0].Text != strings.TrimSpace(src) {
		return checkFormula(c, a, keys, c.Step.RowIfEmpty)
	}
	call := CheckCall(c, a)
	if call == nil {
		return nil
	}
	if f := &call.Field; c.Step.RowIfEmpty && !f.Nullable && !call.NeverNull() {
		f.Nullable = true
	}
	addCall(c, &call.Expr)
	return &call.Expr
}

func addCall(c *operator.Call, call *operator.Expr) {
	c.Step.Exprs = append(c.Step.Exprs, plan.Named{Name: call.Field.Name, Expr: call.Text, Type: call.Field.Type})
	if t := c.Step.Timed; t != nil && len(call.Reads) > 0 {
		mapsx.Set(&t.Reads, call.Field.Name, plan.FormatFields(c.In, call.Reads))
	}
}

// CheckKeys parses key= and returns the key columns, which come first in the output.
func CheckKeys(c *operator.Call) (out []plan.Field, ok bool) {
	if key := c.Head.Arg("key"); key != nil {
		for _, v := range key.Value.Elems() {
			if n, err := expr.Parse(v.Text, c.In, c.Params()); plan.FieldIndex(c.In, v.Text) < 0 && (strings.Contains(v.Text, "(") || err == nil && len(n.Args) > 0) {
				c.ErrorAt(lang.CodeField, v, "the key %q is an expression, and needs a name", v.Text).
					WithHint("write key=[%q]", "NAME = "+v.Text)
				return nil, false
			}
		}
	}
	out, ok = c.Keys()
	for _, f := range out {
		c.SetLineage(f.Name, f.Name)
	}
	return out, ok
}

// CheckedCall is a type-checked aggregate call.
type CheckedCall struct {
	operator.Expr
	expr.Aggregate
}

// CheckCall type-checks one aggregate call, such as mean(delay). It returns nil after an error.
func CheckCall(c *operator.Call, a *lang.Arg) *CheckedCall {
	v := a.Value
	src, text, ok := c.SubstituteParams(v)
	if !ok {
		return nil
	}
	syntax, ok := expr.SplitCall(src)
	switch name := syntax.Name; {
	case !ok:
		c.ErrorAt(lang.CodeExpr, v, "%q is not an aggregate call", v.Text).WithHint("use count() or an aggregate of a field, such as mean(delay)")
		return nil
	case !slices.Contains(expr.Aggregates, name):
		c.Diags.Add(lang.CodeExpr, v.At(syntax.At), len(name), "unknown aggregate %q", name).
			WithHint("%s", cmp.Or(lang.DidYouMean(name, expr.Aggregates), "the available aggregates are "+strings.Join(expr.Aggregates, ", ")))
		return nil
	}
	call := checkCall(c, a, syntax)
	if call != nil && call.Arg != nil {
		call.Text = text
	}
	return call
}

func checkCall(c *operator.Call, a *lang.Arg, syntax expr.CallSyntax) *CheckedCall {
	var values []*expr.Node
	call, err := expr.NewAggregate(syntax, c.ArgParser(a.Value, &values))
	if err == nil {
		err = checkContext(c, syntax, call)
	}
	if err != nil {
		c.ReportCall(a.Value, err)
		return nil
	}
	name, e := syntax.Name, operator.Expr{Text: syntax.String(), Field: call.ResultField(c.In), KeepsExact: call.KeepsExact}
	e.Field.Name = a.Key
	if c.Step.SQL && e.Field.Type == "time" { // A computed date stays a date.
		e.Field.Layout = cmp.Or(e.Field.Layout, call.Written.Layout())
	}
	for _, n := range values {
		e.Reads, e.CanFail = append(e.Reads, n.Fields()...), e.CanFail || call.Extended && n.FailsOnValues()
		// A step with a sum, a mean or a derived null always has a rejected port, even when no row can be rejected.
		// Existing pipelines reference that port and would otherwise fail to compile.
		if !call.Extended {
			e.CanFail = e.CanFail || call.DerivedNull || n.CanFail(call.SkipsNull()) && !(n.Op == expr.OpField && n.Nullable) || name == "sum" || name == "mean"
		}
	}
	c.CanReject(e.CanFail)
	return &CheckedCall{e, call}
}

// keepsPartials reports whether the step is a windowed or updating aggregate of an unbounded stream.
func keepsPartials(c *operator.Call) bool {
	return c.Streaming && (c.Step.Timed == nil || !c.Step.Timed.Incremental)
}

// checkContext returns an error if this step cannot compute the call.
func checkContext(c *operator.Call, syntax expr.CallSyntax, call expr.Aggregate) error {
	isOther := func(n *expr.Node) bool { return n.Op != expr.OpField || !slices.Contains(c.Step.Key, n.Name) }
	switch {
	case call.Func == "grouping" && (len(c.Step.Subtotals) == 0 || slices.ContainsFunc(call.Tuple, isOther)):
		return syntax.Errorf("add subtotals=rollup, and pass columns of key=", "grouping takes the keys of a step with subtotals=")
	case c.Changelog && call.By == nil && (call.Func == "last" || call.Func == "first" && !c.Step.SQL):
		return syntax.Errorf("say which row is meant, as in max_by(price, updated_at)", "the rows of a changing table have no order, so %s needs one", syntax.Name)
	case keepsPartials(c) && call.Rows != nil && !call.PicksRow(): // A person's values could not be erased from such a state.
		return syntax.Errorf("pass one value that is not null, without an order", "on an unbounded stream, %s cannot sort its values, keep nulls or combine columns", syntax.Name)
	}
	return nil
}
