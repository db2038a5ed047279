package sql

import (
	"slices"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/sql/syntax"
)

// explode has a row for each element of a list. The engine replaces the list with the element, so the list is a copy
// that no other node reads.
type explode struct {
	in            relation
	list, element *column
	outer         bool // a row without elements is kept, with a null
	at            offset
}

func (*explode) isRelation() {}

// over returns a copy of x with another input.
func (x *explode) over(in relation) *explode {
	c := *x
	c.in = in
	return &c
}

func (l *lowerer) explode(x *explode, needed []*column) stream {
	in := l.lower(x.in, append(slices.Clip(needed), x.list))
	out := l.add(x.at, "explode", in, Arg{Key: "field", Value: in.names[x.list]}, Arg{Key: "outer", Value: strconv.FormatBool(x.outer)})
	out.names[x.element] = in.names[x.list]
	return out
}

// expansion collects the lists that one select list, or one call in FROM, unnests side by side.
type expansion struct {
	lists    []*scalar
	elements []*column
	ordinal  *column // for WITH ORDINALITY, or nil
}

// add returns the column for the elements of a list.
func (x *expansion) add(b *binder, list *scalar) *column {
	if list.typ == types.Null {
		list = null(listOf(types.Int64), list.at)
	}
	if list.typ.Kind != types.ListKind && list.typ != types.JSON {
		fail(list.at, "pass a list, such as x::json::bigint[] for an array in text; select the members of a struct with name.*", "unnest is not defined for %s", typeName(list.typ))
	}
	if i := slices.IndexFunc(x.lists, list.equal); i >= 0 {
		return x.elements[i]
	}
	element := &column{hint: "element", typ: b.settle(fromJSON(zero(types.JSON, list.at), elementOf(list.typ))).typ, nullable: true}
	x.lists, x.elements = append(x.lists, list), append(x.elements, element)
	return element
}

// apply adds the elements to rel. above rewrites an expression for the groups of rel.
func (x *expansion) apply(rel relation, above func(*scalar) *scalar) relation {
	if len(x.lists) == 0 {
		return rel
	}
	at := x.lists[0].at
	if len(setOf(x.elements).among(freeColumns(rel))) > 0 {
		fail(at, "move unnest to FROM", "the result of unnest cannot be used for grouping, or in a window function")
	}
	rel, lists := unnest(rel, mapAll(x.lists, above)...)
	into := func(element *column, list *scalar) relation {
		in, copied := extend(rel, list)
		return &explode{in: in, list: copied[0], element: element, at: at}
	}
	raw := &column{hint: "element", typ: types.JSON, nullable: true}
	if len(lists) == 1 && x.ordinal == nil {
		list, typ := lists[0], x.elements[0].typ
		anyList := part(at, list, nil, types.JSON, shapeOf(types.JSON)) // Its elements may be null, whatever the sample has shown.
		switch held := carrierOf(typ); {
		case carrierOf(list.typ).planType == "[]"+held.planType, held.planType == "json" && held.shape != "" && !held.sampled:
			return into(x.elements[0], list)
		case held.planType == "json":
			return into(x.elements[0], anyList)
		}
		return &derive{into(raw, anyList), x.elements, []*scalar{fromJSON(columnRef(raw, at), typ)}}
	}
	d := &derive{in: into(raw, callAs(at, "$zip", types.JSON, lists...))}
	for i, c := range append([]*column{x.ordinal}, x.elements...) {
		if c != nil {
			d.columns, d.values = append(d.columns, c), append(d.values, fromJSON(jsonChild(at, columnRef(raw, at), intLiteral(int64(i), at)), c.typ))
		}
	}
	return d
}

// expandingFunctions lists the functions that give a row for each element of a list.
var expandingFunctions = []string{"unnest", "json_array_elements", "jsonb_array_elements", "json_array_elements_text", "jsonb_array_elements_text"}

// expanded returns the list whose elements one of expandingFunctions gives.
func expanded(function string, s *scalar) *scalar {
	if function == "unnest" {
		return s
	}
	element := types.JSON
	if strings.HasSuffix(function, "_text") {
		element = types.Text
	}
	return castByKernel(s.at, cast(s.at, s, types.JSON), types.List(element))
}

// unnestCall binds unnest in a select list.
func (e *exprBinder) unnestCall(f *syntax.Call) *scalar {
	if e.expansion == nil || len(f.Args) != 1 {
		refuse(f.Pos(), "call unnest with one list in the select list, or use it in FROM", "this use of unnest")
	}
	inner := *e
	inner.expansion = nil
	return columnRef(e.expansion.add(e.binder, expanded(f.Name, inner.bind(f.Args[0]))), f.Pos())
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
		x.ordinal = &column{hint: "ordinality", typ: types.Int64, nullable: true}
		q.outputs = append(q.outputs, output{name: x.ordinal.hint, column: x.ordinal})
	}
	q.rel = x.apply(b.oneRow(call.Pos()), func(s *scalar) *scalar { return s })
	return named(call.Pos(), q, "unnest", f.Alias)
}

// joinInPlace returns the join of left with a call of unnest, without a join step. It returns nil if that is not possible.
func joinInPlace(j *syntax.Join, left, right relation, conditions []*scalar) relation {
	on, _ := syntax.LiteralText(j.On, syntax.Bool)
	outer := j.Kind == syntax.Left && on == "true"
	if !isUnnest(j.Right) || j.AsOf || j.Kind != syntax.Inner && !outer {
		return nil
	}
	converted, _ := right.(*derive)
	if converted != nil {
		right = converted.in
	}
	x := right.(*explode)
	copied := x.in.(*derive)
	if len(inputs(copied.in)) > 0 { // The list comes from a subquery.
		return nil
	}
	x = x.over(&derive{left, copied.columns, copied.values})
	if x.outer, right = outer, x; converted != nil {
		right = &derive{x, converted.columns, converted.values}
	}
	return restrict(right, conditions)
}

func isUnnest(item syntax.Table) bool {
	f, ok := item.(*syntax.TableFunction)
	return ok && slices.Contains(expandingFunctions, f.Call.Name) && len(f.Call.Args) > 0
}
