package sql

import (
	"slices"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/expr/registry"
	"github.com/runink/runink/pipeline/logical"
	"github.com/runink/runink/pipeline/sql/syntax"
)

func (l *lowerer) explode(x *logical.Explode, needed []*logical.Column) stream {
	in := l.lower(x.In, append(slices.Clip(needed), x.List))
	out := l.add(x.At, "explode", in, Arg{Key: "field", Value: in.names[x.List]}, Arg{Key: "outer", Value: strconv.FormatBool(x.Outer)})
	out.names[x.Element] = in.names[x.List]
	return out
}

// expansion collects the lists that one select list, or one call in FROM, unnests side by side.
type expansion struct {
	lists    []*logical.Expr
	elements []*logical.Column
	ordinal  *logical.Column // for WITH ORDINALITY, or nil
	// nullJSON holds the elements of type JSON whose null is SQL's.
	nullJSON []*logical.Column
}

// add returns the column for the elements of a list.
func (x *expansion) add(b *binder, list *logical.Expr) *logical.Column {
	if list.Type == types.Null {
		list = null(logical.ListOf(types.Int64), list.At)
	}
	if list.Type.Kind != types.ListKind && list.Type != types.JSON {
		fail(list.At, "pass a list, such as x::json::bigint[] for an array in text; select the members of a struct with name.*", "unnest is not defined for %s", typeName(list.Type))
	}
	if i := slices.IndexFunc(x.lists, list.Equal); i >= 0 {
		return x.elements[i]
	}
	element := &logical.Column{Hint: "element", Type: settle(fromJSON(zero(types.JSON, list.At), logical.ElementOf(list.Type))).Type, Nullable: true}
	if element.Type == types.JSON && list.Type.Kind == types.ListKind && list.Function() != registry.Cast { // The cast is that of json_array_elements.
		x.nullJSON = append(x.nullJSON, element)
	}
	x.lists, x.elements = append(x.lists, list), append(x.elements, element)
	return element
}

// apply adds the elements to rel. above rewrites an expression for the groups of rel.
func (x *expansion) apply(rel logical.Relation, above func(*logical.Expr) *logical.Expr) logical.Relation {
	if len(x.lists) == 0 {
		return rel
	}
	at := x.lists[0].At
	if len(logical.SetOf(x.elements).Among(logical.FreeColumns(rel))) > 0 {
		fail(at, "move unnest to FROM", "the result of unnest cannot be used for grouping, or in a window function")
	}
	rel, lists := unnest(rel, slicesx.Map(x.lists, above)...)
	into := func(element *logical.Column, list *logical.Expr) logical.Relation {
		in, copied := logical.Extend(rel, list)
		return &logical.Explode{In: in, List: copied[0], Element: element, At: at}
	}
	raw := &logical.Column{Hint: "element", Type: types.JSON, Nullable: true}
	if len(lists) == 1 && x.ordinal == nil {
		list, typ := lists[0], x.elements[0].Type
		anyList := part(at, list, nil, types.JSON, logical.ShapeOf(types.JSON)) // Its elements may be null, whatever the sample has shown.
		switch held := logical.CarrierOf(typ); {
		case logical.CarrierOf(list.Type).PlanType == "[]"+held.PlanType, held.PlanType == "json" && held.Shape != "" && !held.Sampled:
			return into(x.elements[0], list)
		case held.PlanType == "json":
			return into(x.elements[0], anyList)
		}
		return &logical.Derive{In: into(raw, anyList), Columns: x.elements, Values: []*logical.Expr{asUnsigned(fromJSON(logical.ColumnRef(raw, at), typ))}}
	}
	d := &logical.Derive{In: into(raw, callAs(at, "$zip", types.JSON, lists...))}
	for i, c := range append([]*logical.Column{x.ordinal}, x.elements...) {
		if c == nil {
			continue
		}
		value := fromJSON(jsonChild(at, logical.ColumnRef(raw, at), logical.IntLiteral(int64(i), at)), c.Type)
		if slices.Contains(x.nullJSON, c) {
			value = typedPart(value, c.Type)
		}
		d.Columns, d.Values = append(d.Columns, c), append(d.Values, asUnsigned(value))
	}
	return d
}

// expandingFunctions lists the functions that give a row for each element of a list.
var expandingFunctions = []string{"unnest", "json_array_elements", "jsonb_array_elements", "json_array_elements_text", "jsonb_array_elements_text", "json_object_keys", "jsonb_object_keys"}

// expanded returns the list whose elements one of expandingFunctions gives.
func expanded(function string, s *logical.Expr) *logical.Expr {
	if function == "unnest" {
		return s
	}
	if strings.HasSuffix(function, "_keys") {
		return call(s.At, "json_keys", s)
	}
	element := types.JSON
	if strings.HasSuffix(function, "_text") {
		element = types.Text
	}
	return castByKernel(s.At, cast(s.At, s, types.JSON), types.List(element))
}

// unnestCall binds unnest in a select list.
func (e *exprBinder) unnestCall(f *syntax.Call) *logical.Expr {
	if e.expansion == nil || len(f.Args) != 1 {
		refuse(f.Pos(), "call unnest with one list in the select list, or use it in FROM", "this use of unnest")
	}
	inner := *e
	inner.expansion = nil
	return logical.ColumnRef(e.expansion.add(e.binder, expanded(f.Name, inner.bind(f.Args[0]))), f.Pos())
}

// unnestTable binds unnest in FROM, as a lateral subquery.
func (b *binder) unnestTable(f *syntax.TableFunction, outer *scope, with *withQuery) source {
	var (
		q query
		x expansion
	)
	call, e := f.Call, &exprBinder{binder: b, scope: &scope{outer: outer}, with: with, clause: "FROM"}
	name := "value"
	if call.Name == "unnest" {
		name = call.Name
	}
	for _, list := range e.bindAll(call.Args) {
		q.outputs = append(q.outputs, output{name: name, column: x.add(b, expanded(call.Name, list))})
	}
	if f.As != "" && len(q.outputs) == 1 { // In PostgreSQL, the alias of a function also names its only column.
		q.outputs[0].name = f.As
	}
	if f.Ordinality {
		x.ordinal = &logical.Column{Hint: "ordinality", Type: types.Int64, Nullable: true}
		q.outputs = append(q.outputs, output{name: x.ordinal.Hint, column: x.ordinal})
	}
	q.rel = x.apply(b.oneRow(call.Pos()), func(s *logical.Expr) *logical.Expr { return s })
	return named(call.Pos(), q, "unnest", f.Alias)
}

// joinInPlace returns the join of left with a call of unnest, without a join step. It returns nil if that is not possible.
func joinInPlace(j *syntax.Join, left, right logical.Relation, conditions []*logical.Expr) logical.Relation {
	on, _ := syntax.LiteralText(j.On, syntax.Bool)
	outer := j.Kind == syntax.Left && on == "true"
	if !isUnnest(j.Right) || j.AsOf || j.Kind != syntax.Inner && !outer {
		return nil
	}
	converted, _ := right.(*logical.Derive)
	if converted != nil {
		right = converted.In
	}
	x := right.(*logical.Explode)
	copied := x.In.(*logical.Derive)
	if len(logical.Inputs(copied.In)) > 0 { // The list comes from a subquery.
		return nil
	}
	x = x.Over(&logical.Derive{In: left, Columns: copied.Columns, Values: copied.Values})
	if x.Outer, right = outer, x; converted != nil {
		right = &logical.Derive{In: x, Columns: converted.Columns, Values: converted.Values}
	}
	return restrict(right, conditions)
}

func isUnnest(item syntax.Table) bool {
	f, ok := item.(*syntax.TableFunction)
	return ok && slices.Contains(expandingFunctions, f.Call.Name) && len(f.Call.Args) > 0
}
