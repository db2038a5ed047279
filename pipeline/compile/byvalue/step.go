package byvalue

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/compile/numeric"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/expr/stored"
	"github.com/runink/runink/pipeline/lang"
)

// Step is a built-in step that has been rewritten.
type Step struct {
	Head *lang.Annotation
	// Keys holds the arguments of a derive step that adds columns to the input. Readers must not see them.
	Keys []lang.Arg
	// RightKeys is like Keys, but replaces columns on the right side of a join.
	RightKeys []lang.Arg
	// Restored maps one of Keys to the result that belongs in its position.
	Restored map[string]string
}

const numericKeyCall = "sql_numeric_key("

type rewriter struct {
	*Scope
	Step
	in   *graph.Stream
	kind string
}

// Rewrite returns the step to compile in place of written. right is nil except for a join.
func Rewrite(g *graph.Graph, written *lang.Annotation, in, right *graph.Stream) Step {
	r := newRewriter(g, in)
	r.kind = written.Positional(0).Value.Text
	r.Head = new(*written)
	r.Head.Args = slices.Clone(written.Args)
	switch r.kind {
	case "sort", "top":
		r.order()
	case "window":
		r.order()
		r.results()
	case "distinct":
		r.distinct()
	case "aggregate", "pivot":
		r.results()
		r.groupKeys()
		r.pivotColumn()
	case "join":
		r.join(right)
	}
	return r.Step
}

func newRewriter(g *graph.Graph, in *graph.Stream) *rewriter {
	return &rewriter{Scope: NewScope(g, in.Block, in.Schema.Fields), in: in}
}

// key returns the sort key of an expression, or "" if the step is to compare the expression itself.
func (r *rewriter) key(at lang.Value, text string, ordered bool) string {
	n, err := r.parse(text)
	if err != nil {
		return ""
	}
	if ordered && n.Op == expr.OpField && numeric.IsText(r.in.Block, n.Name) {
		return numericKeyCall + expr.QuoteColumn(n.Name) + ")"
	}
	if t := r.types.Of(n); expr.NeedsKey(t, ordered) && r.mayKey(at, text, n.Fields(), t) {
		return fmt.Sprintf("%s(%s, %s)", expr.SortKey, text, quoted(t))
	}
	return ""
}

// mayKey reports whether an expression that reads some columns can have a sort key, and otherwise says why not.
func (r *rewriter) mayKey(at lang.Value, text string, columns []string, t types.Type) bool {
	isPersonal := func(column string) bool { return r.in.Schema.Field(column).PII != "" }
	switch {
	case t.Contains(types.JSONKind):
		r.refuse(at, "use one of its members", "%s contains JSON, which has no order", text)
	case r.g.Stream != nil && t != types.Interval && slices.ContainsFunc(columns, isPersonal):
		r.refuse(at, "use a member, or convert it with string(…)", "a stream cannot group, order or join by %s, because runink forget would not find the personal data in its key", text)
	default:
		return true
	}
	return false
}

func definition(column, text string, at lang.Value) lang.Arg {
	return lang.Arg{Key: column, Column: true, KeyPos: at.Pos, Value: lang.Value{Text: text, Pos: at.Pos}}
}

// keyColumn returns the column to compare in place of element i of a list, and defines it if it is new.
func (r *rewriter) keyColumn(at lang.Value, column, role string, i int, ordered bool) string {
	key := r.key(at, expr.QuoteColumn(column), ordered)
	if key == "" {
		return column
	}
	name := "runink_" + role + "_" + strconv.Itoa(i+1)
	r.Keys = append(r.Keys, definition(name, key, at))
	return name
}

// mapList replaces the text of each element of an optional argument.
func (r *rewriter) mapList(key string, replace func(int, lang.Value) string) {
	a := r.Head.Arg(key)
	if a == nil {
		return
	}
	list := slices.Clone(a.Value.Elems())
	for i, v := range list {
		if list[i].Text = replace(i, v); list[i].Text != v.Text {
			a.Value = lang.Value{Kind: lang.ValueList, List: list, Pos: a.Value.Pos}
		}
	}
}

func cutSign(text string) (sign, rest string) {
	rest = strings.TrimPrefix(text, "-")
	return text[:len(text)-len(rest)], rest
}

func (r *rewriter) order() {
	r.mapList("by", func(i int, v lang.Value) string {
		sign, column := cutSign(v.Text)
		return sign + r.keyColumn(v, column, "order", i, true)
	})
	r.mapList("key", func(i int, v lang.Value) string { // The output is sorted by key= too.
		return r.keyColumn(v, v.Text, "key", i, r.types[v.Text].Kind == types.EnumKind)
	})
}

func (r *rewriter) distinct() {
	written := r.Head.Args
	if r.Head.Arg("key") == nil {
		all := lang.Value{Kind: lang.ValueList, Pos: r.Head.Pos}
		for _, f := range r.fields {
			all.List = append(all.List, lang.Value{Text: f.Name, Pos: all.Pos})
		}
		r.Head.Args = append(r.Head.Args, lang.Arg{Key: "key", KeyPos: all.Pos, Value: all})
	}
	r.mapList("key", func(i int, v lang.Value) string { return r.keyColumn(v, v.Text, "key", i, false) })
	if r.Keys == nil {
		r.Head.Args = written
	}
}

// groupKeys groups by sort keys, and adds results that restore the values.
func (r *rewriter) groupKeys() {
	var values []lang.Arg
	r.Restored = map[string]string{}
	r.mapList("key", func(i int, v lang.Value) string {
		t := r.types[v.Text]
		if !expr.NeedsKey(t, false) {
			return v.Text
		}
		if obstacle := r.obstacleToKey(v.Text); obstacle != "" {
			r.refuse(v, useSQL, "%s does not support a key of type %s", obstacle, t)
			return v.Text
		}
		key := r.keyColumn(v, v.Text, "key", i, false)
		if key != v.Text {
			r.Restored[key] = v.Text
			values = append(values, definition(v.Text, fmt.Sprintf("min_by(%s, %s)", expr.QuoteColumn(v.Text), key), v))
		}
		return key
	})
	r.Head.Args = append(r.Head.Args, values...)
}

// obstacleToKey names the feature for which a column must itself be the key, if any.
func (r *rewriter) obstacleToKey(column string) string {
	if r.kind == "pivot" {
		return r.kind
	}
	for _, a := range r.Head.Args {
		formula := r.formulaOf(a.Value.Text)
		if len(formula.calls) == 0 && a.Key == "subtotals" {
			return "subtotals="
		}
		if a.Key == column && len(formula.calls) > 0 {
			return "a result with the name of its key"
		}
		if n, err := formula.parse(formula.text); len(formula.calls) > 0 && err == nil && slices.Contains(n.Fields(), column) {
			return "an expression around aggregate calls"
		}
	}
	return ""
}

func (r *rewriter) pivotColumn() {
	column := r.Head.Arg("column")
	if r.kind != "pivot" || column == nil {
		return
	}
	t := r.types[column.Value.Text]
	if expr.NeedsKey(t, false) {
		r.refuse(column.Value, useSQL, "pivot does not support a column of type %s", t)
	}
	if values := r.Head.Arg("values"); values != nil && t == types.UUID {
		for _, v := range values.Value.Elems() {
			if id, err := t.Parse(v.Text); err != nil || stored.Format(t, id) != v.Text {
				r.refuse(v, "write it in lower case, with hyphens", "%q is not a UUID in its standard form", v.Text)
			}
		}
	}
}

func (r *rewriter) join(right *graph.Stream) {
	if right == nil {
		return
	}
	other := newRewriter(r.g, right)
	kind := r.Head.Arg("kind")
	r.mapList("on", func(i int, v lang.Value) string {
		before, after, _ := strings.Cut(v.Text, "=")
		leftName, rightName := strings.TrimSpace(before), strings.TrimSpace(cmp.Or(after, before))
		a, b := r.types[leftName], other.types[rightName]
		switch {
		case r.in.Schema.Field(leftName) == nil || right.Schema.Field(rightName) == nil:
		case !expr.NeedsKey(a, false) && !expr.NeedsKey(b, false) && (a == types.UUID) == (b == types.UUID):
		case a != b:
			r.refuse(v, useSQL, "only one side of this key has the type %s", cmp.Or(a, b))
		case kind != nil && (kind.Value.Text == "right" || kind.Value.Text == "full"):
			r.refuse(v, useSQL, "a %s join does not support a key of type %s", kind.Value.Text, a)
		default:
			if key := other.key(v, expr.QuoteColumn(rightName), false); key != "" {
				r.RightKeys = slices.DeleteFunc(r.RightKeys, func(k lang.Arg) bool { return k.Key == rightName })
				r.RightKeys = append(r.RightKeys, definition(rightName, key, v))
				return r.keyColumn(v, leftName, "key", i, false) + "=" + rightName
			}
		}
		return v.Text
	})
}
