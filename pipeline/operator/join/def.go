package join

import (
	"math"
	"slices"
	"time"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/operator"
)

// Def defines the join step.
var Def = operator.Def{
	Name: "join", Usage: `join(with="airports", on="origin=iata", kind=left)`, SharedKeys: []string{"with", "on", "kind"}, Check: check, Bind: bind,
	Doc: "The stream's columns, followed by the right side's columns except those in `on=`. If both sides have a column `name`, the right one " +
		"becomes `airports_name`. `inner` (default) sends rows without a match to `.unmatched`; `left` keeps them, with nulls in " +
		"the right side's columns; `right` drops them, and appends the right side's unmatched rows at the end; `full` keeps the " +
		"unmatched rows of both sides; `cross` pairs all rows and takes no `on=`. `semi` keeps the rows that have a match, and " +
		"`anti` keeps those that do not; neither adds columns. A null never matches. `where=\"price < airports_price\"` is an " +
		"additional condition for a match. `asof=\"at >= valid_from\"` keeps only the match that is closest in that comparison. " +
		"`within=`, `latest=`, `refresh=` and `ttl=` are for [unbounded streams](../pipelines/stream-state.md#joins)",
	IsJoin:     true,
	Properties: properties,
}

func properties(*plan.Step) operator.Properties {
	// Late rows are rejected instead of being sent to the late port. The two sides have different columns, so one
	// port could not carry the rows of both.
	return operator.Properties{Exprs: operator.ExprsRightColumns, AcceptsWithin: true, Late: operator.LateRejected}
}

func check(c *operator.Call) {
	c.Args("with", "on", "kind", "where", "asof", "latest", "refresh", "ttl")
	with := c.Head.Arg("with")
	if with == nil {
		c.ReportMissing("with=", `@step("join", with="airports", on="origin=iata")`)
		return
	}
	name, right := c.Join("left", "right", "full", "cross", "semi", "anti")
	if c.In == nil || right == nil {
		return
	}
	kind, where := c.Step.JoinKind, c.Head.Arg("where")
	checkTime(c)
	semiOrAnti := kind == "semi" || kind == "anti"
	pair := c.CopyInput()
	checkKeys(c, pair, right)
	for _, f := range right {
		if semiOrAnti && where == nil || slices.ContainsFunc(c.Step.On, func(on plan.JoinOn) bool { return on.Right == f.Name }) {
			continue
		}
		rightName := f.Name
		if plan.FieldIndex(pair, f.Name) >= 0 {
			f.Name = name + "_" + f.Name
		}
		if plan.FieldIndex(pair, f.Name) >= 0 {
			c.ErrorAt(lang.CodeDuplicate, with.Value, "column %q of stream %q cannot be added: both %q and %q already exist", rightName, with.Value.Text, rightName, f.Name).
				WithHint("rename it before the join, or drop it with select")
			return
		}
		pair, c.Step.Exprs = append(pair, f), append(c.Step.Exprs, plan.Named{Name: f.Name, Expr: rightName, Type: f.Type})
		c.AddRightLineage(f.Name, rightName)
	}
	if where != nil {
		// The condition is evaluated on matched pairs, so it uses the column types from before an outer join makes
		// them nullable.
		if e := c.Expr(where.Value, slices.Concat(c.In, pair[len(c.In):]), "bool"); e != nil {
			c.Step.Where = e.Text
			c.CanReject(e.CanFail)
		}
	}
	checkAsOf(c, slices.Concat(c.In, pair[len(c.In):]))
	if semiOrAnti {
		c.PassThrough()
		return
	}
	for i := len(c.In); i < len(pair) && (kind == "left" || kind == "full"); i++ {
		pair[i].Nullable = true
	}
	c.SetOutput(pair)
}

// checkAsOf parses asof=, and puts it at the start of the step's condition.
func checkAsOf(c *operator.Call, pair []plan.Field) {
	a, st := c.Head.Arg("asof"), c.Step
	if a == nil || c.Window == nil {
		c.RefuseTTL(c.Head.Arg("ttl"), "asof= and @window(time=…)")
	}
	if a == nil {
		return
	}
	if !slices.Contains([]string{"inner", "left", "cross"}, st.JoinKind) || st.Timed != nil {
		c.ErrorAt(lang.CodeValue, a.Value, "this join does not support asof=").WithHint("use kind=inner, left or cross, without within= or latest=")
		return
	}
	e := c.Expr(a.Value, pair, "bool")
	if e == nil {
		return
	}
	n, err := expr.Parse(e.Text, pair, c.Params())
	if err != nil || n.Op == expr.OpOr || inequalityOf(n, pair, len(c.In)) == nil {
		c.ErrorAt(lang.CodeValue, a.Value, "asof= must compare a value of each side with <, <=, > or >=").WithHint(`write asof="at >= valid_from", and put other conditions in where=`)
		return
	}
	if c.Window != nil {
		checkTemporal(c, a.Value, inequalityOf(n, pair, len(c.In)), pair)
	}
	if st.Where != "" {
		e.Text = "(" + e.Text + "\n) and (" + st.Where + "\n)" // Either may end with a comment.
	}
	st.AsOf, st.Where = true, e.Text
	c.CanReject(e.CanFail)
}

// checkTime parses within=, latest= and refresh=, which control how long the right side's rows remain valid.
func checkTime(c *operator.Call) {
	within, latest, refresh := c.Head.Arg("within"), c.Head.Arg("latest"), c.Head.Arg("refresh")
	options := slices.DeleteFunc([]*lang.Arg{within, latest, refresh}, func(a *lang.Arg) bool { return a == nil })
	switch kind := c.Step.JoinKind; {
	case len(options) == 0:
	case len(options) > 1:
		c.ErrorAt(lang.CodeValue, options[1].Value, "%s= and %s= are mutually exclusive", options[0].Key, options[1].Key).WithHint("remove one of them")
	case refresh != nil:
		if interval := operator.Span(c.Diags, refresh.Key, refresh.Value, time.Second); c.Streaming {
			c.Step.Refresh = interval
		}
	case kind == "right" || kind == "full" || kind == "cross":
		c.ErrorAt(lang.CodeValue, options[0].Value, "a %s join does not support %s=", kind, options[0].Key).WithHint("use kind=inner, left, semi or anti")
	case latest != nil && latest.Value.Text == "true":
		c.Step.Timed = &plan.Timed{Latest: true}
	case latest != nil:
		c.ErrorAt(lang.CodeValue, latest.Value, "latest= must be true or omitted, not %q", latest.Value.Text).WithHint("write latest=true")
	default:
		c.Step.Timed = &plan.Timed{Within: &[2]time.Duration{}}
		bounds, span := within.Value.Elems(), c.Step.Timed.Within
		for i := 0; i < len(bounds) && len(bounds) == 2; i++ {
			span[i] = operator.Span(c.Diags, within.Key, bounds[i], math.MinInt64)
		}
		if len(bounds) != 2 || span[0] > span[1] {
			c.ErrorAt(lang.CodeValue, within.Value, "within= must be the minimum and maximum time offset from a row to its match on the right side").
				WithHint("use within=[-1m, 10m] to match rows from one minute earlier to ten minutes later")
		}
	}
}

// checkKeys validates the on= columns and adjusts the stream's output columns. A right or full join also emits
// unmatched right rows. In those rows, the stream's key columns hold the right side's keys, and the stream's
// remaining columns are null.
func checkKeys(c *operator.Call, out, right []plan.Field) {
	outer := c.Step.JoinKind == "right" || c.Step.JoinKind == "full"
	for i := range out {
		out[i].Nullable = out[i].Nullable || outer
	}
	for i, on := range slices.Backward(c.Step.On) { // if a column appears in several pairs, the first pair wins
		l, r := plan.FieldIndex(out, on.Left), plan.FieldIndex(right, on.Right)
		if l < 0 || r < 0 || !expr.Comparable(out[l].Type, right[r].Type) {
			continue
		}
		if f := &out[l]; outer && !expr.HasCommonType(f.Type, right[r].Type) {
			c.ErrorAt(lang.CodeType, c.Head.Arg("on").Value.Elems()[i], "%q receives the keys of both sides, but no type can hold all values of both %s and %s", on.Left, f.Type, right[r].Type).
				WithHint("cast both columns to the same type")
		} else if outer {
			f.Type, f.Nullable, f.Stored = expr.CommonType(f.Type, right[r].Type), c.In[l].Nullable || right[r].Nullable, f.MergeStored(&right[r])
			if f.Layout != right[r].Layout {
				f.Layout = ""
			}
			c.AddRightLineage(on.Left, on.Right)
		}
	}
}
