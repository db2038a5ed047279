package sql

import (
	"slices"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/logical"
	"github.com/runink/runink/pipeline/sql/syntax"
)

// structFunctions lists the functions whose first argument is a struct.
var structFunctions = strings.Fields("struct_insert struct_update struct_concat struct_keys struct_extract_at struct_contains struct_has struct_position struct_indexof")

func (e *exprBinder) structFunction(f *syntax.Call) *logical.Expr {
	at := f.Pos()
	switch name, n := f.Name, len(f.Args); {
	case n == 0:
	case name == "struct_insert" || name == "struct_update":
		return e.changedStruct(f)
	case name == "struct_concat":
		return distinctMembers(at, slices.Concat(slicesx.Map(f.Args, e.members)...))
	case name == "struct_keys" && n == 1:
		whole := e.bind(f.Args[0])
		keys := slicesx.Map(e.members(&bound{f.Args[0], whole}), func(t target) *logical.Expr { return textLiteral(t.name, at) })
		return nullWith(makeList(at, keys, types.Text), whole)
	case name == "struct_keys" || n != 2:
	case name == "struct_extract_at":
		return e.nthMember(f.Args[0], f.Args[1])
	default:
		whole := e.bindKey(f.Args[0])
		values := makeList(at, valuesOfTargets(e.members(&bound{f.Args[0], whole})), types.Null)
		if name == "struct_position" || name == "struct_indexof" {
			return lastPosition(at, nullWith(values, whole), e.bind(f.Args[1]))
		}
		return nullWith(scalarCall(at, "list_contains", []*logical.Expr{values, e.bind(f.Args[1])}), whole)
	}
	fail(at, seeFunctions, "wrong number of arguments for %s", f.Name)
	return nil
}

// lastPosition returns the place of the last match, which DuckDB gives for a struct.
func lastPosition(at offset, list, value *logical.Expr) *logical.Expr {
	fromEnd := scalarCall(at, "list_position", []*logical.Expr{call(at, "list_reverse", list), value})
	return call(at, "-", call(at, "+", call(at, "length", list), logical.IntLiteral(1, at)), fromEnd)
}

func (e *exprBinder) changedStruct(f *syntax.Call) *logical.Expr {
	members := e.members(f.Args[0])
	for _, arg := range f.Args[1:] {
		t := e.namedValue(arg)
		if i := slices.IndexFunc(members, t.hasNameOf); i >= 0 && f.Name == "struct_update" {
			members[i] = t
		} else {
			members = append(members, t)
		}
	}
	return distinctMembers(f.Pos(), members)
}

func (e *exprBinder) namedValue(n syntax.Expr) target {
	if named, ok := n.(*syntax.NamedArg); ok {
		return target{named.Name, e.bind(named.X)}
	}
	return target{e.memberName(n), e.bind(n)}
}

// memberName is like defaultName, but a member keeps its written case.
func (e *exprBinder) memberName(node syntax.Expr) string {
	switch n := node.(type) {
	case *syntax.Member:
		return n.Name.Spelling
	case *syntax.Name:
		if _, path := e.scope.cutTable(n); len(path) > 1 {
			return path[len(path)-1].Spelling
		}
	}
	return e.defaultName(node)
}

func (t target) hasNameOf(other target) bool { return strings.EqualFold(t.name, other.name) }

func distinctMembers(at offset, members []target) *logical.Expr {
	for i, t := range members {
		if slices.ContainsFunc(members[:i], t.hasNameOf) {
			fail(t.value.At, "replace a member with struct_update", "the struct has a member %q already", t.name)
		}
	}
	return structOfTargets(at, members)
}

func (e *exprBinder) nthMember(of, place syntax.Expr) *logical.Expr {
	members := e.members(&bound{of, e.bindKey(of)})
	i, ok := logical.EvaluateWord(wholeNumber("the place of a member", e.bind(place)))
	if !ok || i < 1 || i > int64(len(members)) {
		fail(place.Pos(), "write a number from 1 to "+strconv.Itoa(len(members)), "this is not the place of a member")
	}
	return members[i-1].value
}

func isRow(n syntax.Expr) bool {
	row, ok := n.(*syntax.Row)
	return ok && len(row.Values) > 0
}

// bindKey is like bind, but also accepts a row. It is for the places in which the invented names of its members cannot
// be seen, such as ORDER BY.
func (e *exprBinder) bindKey(n syntax.Expr) *logical.Expr {
	if !isRow(n) {
		return e.bind(n)
	}
	var members []target
	for i, value := range rowValues(n) {
		members = append(members, target{"f" + strconv.Itoa(i+1), e.bindKey(value)})
	}
	return settle(structOfTargets(n.Pos(), members))
}

// withNamedRows gives the rows in the operand of a cast the names of the struct to which they are cast.
func withNamedRows(x syntax.Expr, t *syntax.Type) syntax.Expr {
	if list, ok := x.(*syntax.List); ok && t.Name == "list" {
		return &syntax.List{At: list.At, Elements: slicesx.Map(list.Elements, func(n syntax.Expr) syntax.Expr { return withNamedRows(n, t.Of[0]) })}
	}
	row, ok := x.(*syntax.Row)
	if !ok || t.Name != "struct" {
		return x
	}
	if len(row.Values) != len(t.Labels) {
		fail(row.Pos(), "write a value for each member", "the row has %d values, but the struct has %d members", len(row.Values), len(t.Labels))
	}
	f := &syntax.Call{At: row.At, Name: "struct_pack"}
	for i, value := range row.Values {
		f.Args = append(f.Args, &syntax.NamedArg{At: row.At, Name: t.Labels[i], X: value})
	}
	return f
}
