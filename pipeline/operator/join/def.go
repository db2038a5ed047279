package join

import (
	"slices"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/plan/rule"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/operator"
)

// Def is the step.
var Def = operator.Def{
	Name: "join", Usage: `join(with="airports", on="origin=iata", kind=left)`, Shared: []string{"with", "on", "kind"}, Check: check, Bind: bind,
	Doc: "The columns of the stream, then those of the right side except the ones in `on=`. If both sides have a column `name`, the right one becomes `airports_name`. `inner` (default) sends rows without a match to `.unmatched`; `left` keeps them, with nulls; `right` drops them, and adds the rows of the right side that have no match at the end; `full` keeps both; `cross` pairs all rows and has no `on=`; `semi` keeps the rows that have a match, `anti` those that have none, and both add no columns. A null never matches. `where=\"price < airports_price\"` is a further condition for a match",
}

func check(c *operator.Call) {
	c.Args("with", "on", "kind", "where")
	with := c.Head.Arg("with")
	if with == nil {
		c.Need("with=", `@step("join", with="airports", on="origin=iata")`)
		return
	}
	name, right := c.Join("left", "right", "full", "cross", "semi", "anti")
	if c.In == nil || right == nil {
		return
	}
	kind, where := c.Step.JoinKind, c.Head.Arg("where")
	if kind == "right" || kind == "full" || kind == "cross" || where != nil {
		c.Third()
	}
	asks := kind == "semi" || kind == "anti"
	pair := c.Keeps()
	checkKeys(c, pair, right)
	for _, f := range right {
		if asks && where == nil || slices.ContainsFunc(c.Step.On, func(on plan.JoinOn) bool { return on.Right == f.Name }) {
			continue
		}
		own := f.Name
		if plan.FieldIndex(pair, f.Name) >= 0 {
			f.Name = name + "_" + f.Name
		}
		if plan.FieldIndex(pair, f.Name) >= 0 {
			c.Wrong(lang.CodeDuplicate, with.Value, "column %q of stream %q has no free name: %q and %q are taken", own, with.Value.Text, own, f.Name).
				WithHint("rename it before the join, or leave it out with select")
			return
		}
		pair, c.Step.Exprs = append(pair, f), append(c.Step.Exprs, plan.Named{Name: f.Name, Expr: own, Type: f.Type})
		c.MadeOfRight(f.Name, own)
	}
	if where != nil {
		// The condition sees the columns as they are in a match.
		if e := c.Expr(where.Value, slices.Concat(c.In, pair[len(c.In):]), "bool"); e != nil {
			c.Step.Where = e.Text
			c.CanReject(e.CanFail)
		}
	}
	if asks {
		c.Passes()
		return
	}
	for i := len(c.In); i < len(pair) && (kind == "left" || kind == "full"); i++ {
		pair[i].Nullable = true
	}
	c.Makes(pair)
}

// checkKeys looks at the columns of on=. A right or full join can give the others of the stream a null, and these the
// values of the right side.
func checkKeys(c *operator.Call, out, right []plan.Field) {
	outer := c.Step.JoinKind == "right" || c.Step.JoinKind == "full"
	for i := range out {
		out[i].Nullable = out[i].Nullable || outer
	}
	for i, on := range slices.Backward(c.Step.On) { // the first one of a column counts
		l, r := plan.FieldIndex(out, on.Left), plan.FieldIndex(right, on.Right)
		if l < 0 || r < 0 || !expr.Comparable(out[l].Type, right[r].Type) {
			continue
		}
		if strings.HasPrefix(out[l].Type, "float") {
			c.Wrong(lang.CodeType, c.Head.Arg("on").Value.Elems()[i], "%q is %s, and floats are no keys", on.Left, rule.Article(out[l].Type)).
				WithHint("two floats that print alike may differ; derive an integer or text first")
		}
		if f := &out[l]; outer && !expr.Unitable(f.Type, right[r].Type) {
			c.Wrong(lang.CodeType, c.Head.Arg("on").Value.Elems()[i], "%q gets the keys of both sides, and no type holds all values of %s and %s", on.Left, f.Type, right[r].Type).
				WithHint("give both the same type by the step cast")
		} else if outer {
			f.Type, f.Nullable, f.Stored = expr.Common(f.Type, right[r].Type), c.In[l].Nullable || right[r].Nullable, f.StoredWith(&right[r])
			if f.Layout != right[r].Layout {
				f.Layout = ""
			}
			c.MadeOfRight(on.Left, on.Right)
		}
	}
}
