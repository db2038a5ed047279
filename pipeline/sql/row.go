package sql

import (
	"slices"
	"strings"

	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/expr/registry"
	"github.com/runink/runink/pipeline/sql/syntax"
)

// row binds (a, b), or a single value as a row of one.
func (e *exprBinder) row(n syntax.Expr) []*scalar { return e.bindAll(rowValues(n)) }

func rowValues(n syntax.Expr) []syntax.Expr {
	if row, ok := n.(*syntax.Row); ok && len(row.Values) > 0 {
		return row.Values
	}
	return []syntax.Expr{n}
}

// pairwise applies a test to the corresponding values of two rows.
func pairwise(at offset, l, r []*scalar, test func(l, r *scalar) *scalar) (tests []*scalar) {
	if len(l) != len(r) {
		fail(at, "give them the same number of values", "the sides of the comparison have %d and %d columns", len(l), len(r))
	}
	for i := range l {
		tests = append(tests, test(l[i], r[i]))
	}
	return tests
}

// compareRows compares rows by their first pair of values that is not equal.
func compareRows(at offset, operator string, l, r []*scalar) *scalar {
	tests := pairwise(at, l, r, func(l, r *scalar) *scalar { return compare(at, operator, l, r) })
	switch operator {
	case "=":
		return and(tests...)
	case "<>":
		return or(tests...)
	}
	result := tests[len(tests)-1]
	for i := len(l) - 2; i >= 0; i-- {
		result = choose(compare(at, "=", l[i], r[i]), result, tests[i])
	}
	return result
}

// inList binds IN with a list of values or of rows.
func (e *exprBinder) inList(at offset, tested syntax.Expr, items []syntax.Expr) *scalar {
	l := e.row(tested)
	if _, isRow := tested.(*syntax.Row); !isRow {
		return in(at, l[0], e.bindAll(items))
	}
	var tests []*scalar
	for _, item := range items {
		tests = append(tests, compareRows(at, "=", l, e.row(item)))
	}
	return or(tests...)
}

// in is IN with a list. The engine looks up the constants in a set.
func in(at offset, value *scalar, list []*scalar) *scalar {
	var tests, constants []*scalar
	kind := expr.KindFor(value.typ)
	hasSet := func(t types.Type) bool {
		return t != types.Null && !needsKernels(t) && (t == types.UUID) == (value.typ == types.UUID)
	}
	for _, element := range list {
		element = adapt(element, value)
		// A set has neither SQL's rule for NaN, nor can it hold a fraction for an integer.
		fits := expr.KindFor(element.typ) == kind && kind != expr.JSON && kind != expr.Float || element.op == opNumber && (kind == expr.Float || kind == expr.Decimal)
		if fits && hasSet(value.typ) && hasSet(element.typ) && !parsesAsOther(value, element) && element.constant && !element.nullable() {
			constants = append(constants, shortLiteral(nativeOperand(at, "=", element, value), value))
		} else {
			tests = append(tests, compare(at, "=", value, element))
		}
	}
	if len(constants) > 0 {
		tests = append(tests, callAs(at, "$in", types.Boolean, slices.Insert(constants, 0, nativeOperand(at, "=", value, constants[0]))...))
	}
	return or(tests...)
}

// quantified binds ANY or ALL.
func (e *exprBinder) quantified(n *syntax.Quantified) *scalar {
	if q := syntax.ScalarQuery(n.Of); q != nil {
		return e.quantifiedSubquery(n, q)
	}
	at, all, operator := n.Pos(), n.All, n.Op
	var elements []syntax.Expr
	if list, ok := n.Of.(*syntax.List); ok {
		elements = list.Elements
	}
	isComparison := negations[operator] != ""
	isMembership := operator == "=" && !all || operator == "<>" && all
	switch {
	case isMembership && len(elements) > 0:
		return negatedIf(all, e.inList(at, n.X, elements))
	case isMembership:
		return negatedIf(all, equalsAny(at, e.bind(n.Of), e.bind(n.X)))
	case len(elements) == 0 && isComparison && all:
		return not(comparesWithAny(at, negations[operator], e.bind(n.X), e.bind(n.Of)))
	case len(elements) == 0 && isComparison:
		return comparesWithAny(at, operator, e.bind(n.X), e.bind(n.Of))
	case len(elements) == 0 || !isComparison && !strings.Contains(operator, "~~"):
		refuse(at, "write ANY (SELECT unnest(list))", "ANY or ALL with operator %s and a computed list", operator)
	}
	value := e.bind(n.X)
	tests := mapAll(e.bindAll(elements), func(element *scalar) *scalar { return e.binary(at, operator, value, element) })
	if all {
		return and(tests...)
	}
	return or(tests...)
}

func equalsAny(at offset, list, value *scalar) *scalar {
	if list.op == opText {
		return inLiteralList(at, list, value)
	}
	if list.typ.Kind != types.ListKind && list.typ != types.Null {
		refuse(at, castToList, "searching in %s", typeName(list.typ))
	}
	if s := onJSONText(at, registry.EqualsAny, []*scalar{list, value}); s != nil {
		return s
	}
	return call(at, registry.EqualsAny, list, value)
}

// inLiteralList is = ANY ('{1, 2}'), whose elements are compared like literals.
func inLiteralList(at offset, list, value *scalar) *scalar {
	texts, err := types.List(types.Text).Parse(list.literal)
	if err != nil {
		fail(list.at, "write a list as [1, 2]", "%v", err)
	}
	elements := mapAll(texts.([]types.Value), func(text types.Value) *scalar {
		if text == nil {
			return null(types.Null, list.at)
		}
		return textLiteral(text.(string), list.at)
	})
	if len(elements) == 0 {
		return boolLiteral(false, at)
	}
	return in(at, value, elements)
}

// comparesWithAny is ANY with an inequality, for which only the least and the greatest element matter.
func comparesWithAny(at offset, operator string, value, list *scalar) *scalar {
	if list.op == opText || list.typ == types.Null {
		list = cast(list.at, list, listOf(value.typ))
	}
	length := call(at, "array_length", list)
	hasNull := compare(at, "<", call(at, "list_count", list), length)
	matches := or(compare(at, operator, value, call(at, "list_min", list)), compare(at, operator, value, call(at, "list_max", list)), and(hasNull, null(types.Boolean, at)))
	return and(compare(at, ">", length, intLiteral(0, at)), matches)
}
