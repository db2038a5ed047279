package sql

import (
	"slices"
	"strings"

	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/expr/registry"
	"github.com/runink/runink/pipeline/logical"
	"github.com/runink/runink/pipeline/sql/syntax"
)

var (
	listAggregates = strings.Fields("list_aggregate list_aggr array_aggregate array_aggr aggregate")
	likeFunctions  = strings.Fields("like_escape not_like_escape ilike_escape not_ilike_escape")
	zoneOffsets    = strings.Fields("timezone timezone_hour timezone_minute")

	// derivedFunctions lists the names that derivedCall adds.
	derivedFunctions = slices.Concat(syntax.LambdaFunctions, structFunctions, listAggregates, likeFunctions, zoneOffsets)
)

// derivedCall binds the calls that are defined by other calls. It returns nil for the rest, and then has bound nothing.
func (e *exprBinder) derivedCall(f *syntax.Call, name string) *logical.Expr {
	at := f.Pos()
	switch n := len(f.Args); {
	case slices.Contains(syntax.LambdaFunctions, name):
		return e.lambdaFunction(f)
	case slices.Contains(structFunctions, name):
		return e.structFunction(f)
	case (name == "list_extract" || name == "struct_extract") && n == 2 && isRow(f.Args[0]):
		return e.nthMember(f.Args[0], f.Args[1])
	case slices.Contains(listAggregates, name) && n >= 2:
		return aggregateOfList(at, e.bindAll(f.Args))
	case slices.Contains(likeFunctions, name) && n == 3:
		match := &syntax.Match{At: f.At, Op: "~~", X: f.Args[0], Pattern: f.Args[1], Escape: f.Args[2]}
		if strings.Contains(name, "ilike") {
			match.Op = "~~*"
		}
		return negatedIf(strings.HasPrefix(name, "not_"), e.patternTest(match))
	case slices.Contains(zoneOffsets, name) && n == 1:
		t := e.bind(f.Args[0])
		if !t.Type.HasDate() && t.Type != types.Time && t.Type != types.Null {
			mismatch(at, "function "+name, t)
		}
		return nullWith(logical.IntLiteral(0, at), nullIfInfinite(t)) // The zone of the session is UTC.
	case name == "regexp_extract" && n >= 3 && writtenElements(f.Args[2]) != nil:
		return e.namedGroups(f)
	case (name == "strptime" || name == "try_strptime") && n == 2 && writtenElements(f.Args[1]) != nil:
		return firstFormat(at, name, e.bind(f.Args[0]), e.bindAll(writtenElements(f.Args[1])))
	case name == "make_date" && n == 1:
		return dateOf(at, e.bind(f.Args[0]))
	case name == "map_from_entries" && n == 1:
		return call(at, name, asEntries(e.bind(f.Args[0])))
	}
	return nil
}

// writtenElements returns the elements of [a, b], and nil for any other expression.
func writtenElements(n syntax.Expr) []syntax.Expr {
	if list, ok := n.(*syntax.List); ok {
		return list.Elements
	}
	return nil
}

// aggregateOfList is list_aggregate(list, 'name', …).
func aggregateOfList(at offset, args []*logical.Expr) *logical.Expr {
	name := canonical(strings.ToLower(args[1].Literal))
	rest := slices.Delete(slices.Clone(args), 1, 2)
	if aggregateFunctions[name] == "string_agg" {
		if len(rest) == 1 {
			rest = append(rest, textLiteral(",", at))
		}
		hasValues := compare(at, ">", call(at, "list_count", args[0]), logical.IntLiteral(0, at))
		return choose(hasValues, scalarCall(at, "array_to_string", rest), null(types.Text, at))
	}
	if aggregateFunctions[name] == "" || !registry.Has("list_"+name) {
		refuse(args[1].At, "use a subquery, as in (SELECT median(x) FROM unnest(list) AS x)", "this aggregate of a list")
	}
	return scalarCall(at, "list_"+name, rest)
}

// namedGroups binds regexp_extract(text, pattern, ['name', …]).
func (e *exprBinder) namedGroups(f *syntax.Call) *logical.Expr {
	args := e.bindAll(f.Args)
	var members []target
	for i, n := range writtenElements(f.Args[2]) {
		name, ok := syntax.LiteralText(n, syntax.String)
		if !ok {
			fail(n.Pos(), "write a text in quotes", "the name of a group must be a literal")
		}
		args[2] = logical.IntLiteral(int64(i+1), n.Pos())
		members = append(members, target{name, scalarCall(f.Pos(), f.Name, slices.Clone(args))})
	}
	return nullWith(distinctMembers(f.Pos(), members), args[0])
}

// firstFormat parses a time with the first format that fits.
func firstFormat(at offset, name string, text *logical.Expr, formats []*logical.Expr) *logical.Expr {
	last := len(formats) - 1
	attempts := slicesx.Map(formats[:last], func(format *logical.Expr) *logical.Expr {
		return scalarCall(at, "try_strptime", []*logical.Expr{text, format})
	})
	return coalesce(at, append(attempts, scalarCall(at, name, []*logical.Expr{text, formats[last]}))...)
}

// dateOf is make_date with one argument.
func dateOf(at offset, s *logical.Expr) *logical.Expr {
	args := []*logical.Expr{s}
	if s.Type.Kind == types.StructKind {
		args = []*logical.Expr{member(at, s, "year"), member(at, s, "month"), member(at, s, "day")}
	}
	return scalarCall(at, "make_date", args)
}

// asEntries renames the members in a list of pairs to key and value. It returns any other value as it is.
func asEntries(list *logical.Expr) *logical.Expr {
	pair := &logical.Column{Type: logical.ElementOf(list.Type).Bare(), Nullable: true}
	names := memberNames(pair.Type)
	if list.Type.Kind != types.ListKind || len(names) != 2 || slices.Equal(names, []string{"key", "value"}) {
		return list
	}
	part := func(i int) *logical.Expr { return member(list.At, logical.ColumnRef(pair, list.At), names[i]) }
	return applyLambda(registry.Transform, list, []*logical.Column{pair}, structOfTargets(list.At, []target{{"key", part(0)}, {"value", part(1)}}))
}
