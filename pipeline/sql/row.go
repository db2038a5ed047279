package sql

import (
	"slices"
	"strings"

	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/expr/registry"
	"github.com/runink/runink/pipeline/logical"
	"github.com/runink/runink/pipeline/sql/syntax"
)

// row binds (a, b), or a single value as a row of one.
func (e *exprBinder) row(n syntax.Expr) []*logical.Expr { return e.bindAll(rowValues(n)) }

func rowValues(n syntax.Expr) []syntax.Expr {
	if row, ok := n.(*syntax.Row); ok && len(row.Values) > 0 {
		return row.Values
	}
	return []syntax.Expr{n}
}

// pairwise applies a test to the corresponding values of two rows.
func pairwise(at offset, l, r []*logical.Expr, test func(l, r *logical.Expr) *logical.Expr) (tests []*logical.Expr) {
	if len(l) != len(r) {
		fail(at, "give them the same number of values", "the sides of the comparison have %d and %d columns", len(l), len(r))
	}
	for i := range l {
		tests = append(tests, test(l[i], r[i]))
	}
	return tests
}

// compareRows compares rows by their first pair of values that is not equal.
func compareRows(at offset, operator string, l, r []*logical.Expr) *logical.Expr {
	tests := pairwise(at, l, r, func(l, r *logical.Expr) *logical.Expr { return compare(at, operator, l, r) })
	switch operator {
	case "=":
		return logical.And(tests...)
	case "<>":
		return logical.Or(tests...)
	}
	result := tests[len(tests)-1]
	for i := len(l) - 2; i >= 0; i-- {
		result = choose(compare(at, "=", l[i], r[i]), result, tests[i])
	}
	return result
}

// rowComparison is like compareRows, but first converts the operands as the dialect requires.
func (b *binder) rowComparison(at offset, operator string, l, r []*logical.Expr) *logical.Expr {
	l, r = b.comparands(at, l, r)
	return compareRows(at, operator, l, r)
}

// inList binds IN with a list of values or of rows.
func (e *exprBinder) inList(at offset, tested syntax.Expr, items []syntax.Expr) *logical.Expr {
	l := e.row(tested)
	if !isRow(tested) {
		return e.inValues(at, l[0], e.bindAll(items))
	}
	var tests []*logical.Expr
	for _, item := range items {
		tests = append(tests, e.rowComparison(at, "=", l, e.row(item)))
	}
	return logical.Or(tests...)
}

// inValues is IN with values. If the tested value is a literal, the literals of the list take their type from the other
// elements, so that '01' IN (5, '1') is true.
func (b *binder) inValues(at offset, value *logical.Expr, list []*logical.Expr) *logical.Expr {
	if floats := b.inFloats(at, value, list); floats != nil {
		return floats
	}
	if value.Op == logical.OpText && slices.ContainsFunc(list, func(s *logical.Expr) bool { return s.Op == logical.OpText }) {
		list = adaptAll(list)
	}
	all := adaptTimes(append([]*logical.Expr{value}, list...))
	return in(at, all[0], all[1:])
}

// in is IN with a list. The engine looks up the constants in a set.
func in(at offset, value *logical.Expr, list []*logical.Expr) *logical.Expr {
	var tests, constants []*logical.Expr
	kind := expr.KindFor(value.Type)
	hasSet := func(t types.Type) bool {
		return t != types.Null && !logical.NeedsKernels(t) && (t == types.UUID) == (value.Type == types.UUID)
	}
	for _, written := range list {
		element := adapt(written, value)
		// A set has neither SQL's rule for NaN, nor can it hold a fraction for an integer.
		fits := expr.KindFor(element.Type) == kind && kind != expr.JSON && kind != expr.Float || element.Op == logical.OpNumber && (kind == expr.Float || kind == expr.Decimal)
		needsConversion := value.Op == logical.OpText && element.Type == types.Binary
		if fits && !needsConversion && hasSet(value.Type) && hasSet(element.Type) && !parsesAsOther(value, element) && element.Constant && !element.Nullable() {
			constants = append(constants, shortLiteral(nativeOperand(at, "=", element, value), value))
		} else {
			tests = append(tests, compare(at, "=", value, written))
		}
	}
	if len(constants) > 0 {
		tests = append(tests, callAs(at, "$in", types.Boolean, slices.Insert(constants, 0, nativeOperand(at, "=", value, constants[0]))...))
	}
	return logical.Or(tests...)
}

// quantified binds ANY or ALL.
func (e *exprBinder) quantified(n *syntax.Quantified) *logical.Expr {
	if q := syntax.ScalarQuery(n.Of); q != nil {
		return e.quantifiedSubquery(n, q)
	}
	at, all, operator := n.Pos(), n.All, n.Op
	elements := writtenElements(n.Of)
	isComparison := negations[operator] != ""
	isMembership := operator == "=" && !all || operator == "<>" && all
	switch {
	case isMembership && len(elements) > 0:
		return negatedIf(all, e.inList(at, n.X, elements))
	case isMembership:
		return negatedIf(all, e.equalsAny(at, e.bind(n.Of), e.bind(n.X)))
	case len(elements) == 0 && isComparison && all:
		return not(comparesWithAny(at, negations[operator], e.bind(n.X), e.bind(n.Of)))
	case len(elements) == 0 && isComparison:
		return comparesWithAny(at, operator, e.bind(n.X), e.bind(n.Of))
	case len(elements) == 0 || !isComparison && !strings.Contains(operator, "~~"):
		refuse(at, "write ANY (SELECT unnest(list))", "ANY or ALL with operator %s and a computed list", operator)
	}
	value := e.bind(n.X)
	tests := slicesx.Map(e.bindAll(elements), func(element *logical.Expr) *logical.Expr { return e.binary(at, operator, value, element) })
	if all {
		return logical.And(tests...)
	}
	return logical.Or(tests...)
}

func (b *binder) equalsAny(at offset, list, value *logical.Expr) *logical.Expr {
	if list.Op == logical.OpText {
		return b.inLiteralList(at, list, value)
	}
	if list.Type.Kind != types.ListKind && list.Type != types.Null {
		refuse(at, castToList, "searching in %s", typeName(list.Type))
	}
	if s := onJSONText(at, registry.EqualsAny, []*logical.Expr{list, value}); s != nil {
		return s
	}
	return call(at, registry.EqualsAny, list, value)
}

// inLiteralList is = ANY ('{1, 2}'), whose elements are compared like literals.
func (b *binder) inLiteralList(at offset, list, value *logical.Expr) *logical.Expr {
	texts, err := types.List(types.Text).Parse(list.Literal)
	if err != nil {
		fail(list.At, "write a list as [1, 2]", "%v", err)
	}
	elements := slicesx.Map(texts.([]types.Value), func(text types.Value) *logical.Expr {
		if text == nil {
			return null(types.Null, list.At)
		}
		return textLiteral(text.(string), list.At)
	})
	if len(elements) == 0 {
		return boolLiteral(false, at)
	}
	return b.inValues(at, value, elements)
}

// comparesWithAny is ANY with an inequality, for which only the least and the greatest element matter.
func comparesWithAny(at offset, operator string, value, list *logical.Expr) *logical.Expr {
	if list.Op == logical.OpText || list.Type == types.Null {
		list = cast(list.At, list, logical.ListOf(value.Type))
	}
	length := call(at, "array_length", list)
	hasNull := compare(at, "<", call(at, "list_count", list), length)
	matches := logical.Or(compare(at, operator, value, call(at, "list_min", list)), compare(at, operator, value, call(at, "list_max", list)), logical.And(hasNull, null(types.Boolean, at)))
	return logical.And(compare(at, ">", length, logical.IntLiteral(0, at)), matches)
}
