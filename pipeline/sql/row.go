package sql

import (
	"slices"
	"strings"

	pg "github.com/sqlc-dev/oliphant"

	"github.com/runink/runink/pipeline/expr"
)

// row binds (a, b), or a single value as a row of one.
func (e *exprBinder) row(n *pg.Node) []*scalar {
	if args := n.GetRowExpr().GetArgs(); len(args) > 0 {
		return e.bindAll(args)
	}
	return []*scalar{e.bind(n)}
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
func (e *exprBinder) inList(at offset, tested *pg.Node, items []*pg.Node) *scalar {
	l := e.row(tested)
	if tested.GetRowExpr() == nil {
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
	kind := value.typ.kind()
	for _, element := range list {
		element = adapt(element, value)
		// A set has neither SQL's rule for NaN, nor can it hold a fraction for an integer.
		fits := element.typ.kind() == kind && kind != expr.JSON && kind != expr.Float || element.op == opNumber && (kind == expr.Float || kind == expr.Decimal)
		if fits && element.constant && !element.nullable() {
			constants = append(constants, shortLiteral(nativeOperand(at, "=", element, value), value))
		} else {
			tests = append(tests, compare(at, "=", value, element))
		}
	}
	if len(constants) > 0 {
		tests = append(tests, call(at, "IN", "({0} in ["+placeholders(1, len(constants))+"])", slices.Insert(constants, 0, nativeOperand(at, "=", value, constants[0]))...))
	}
	return or(tests...)
}

// quantified binds ANY or ALL with a list.
func (e *exprBinder) quantified(n *pg.A_Expr, operator string) *scalar {
	at, all, elements := n.Location, n.Kind == pg.A_Expr_Kind_AEXPR_OP_ALL, n.Rexpr.GetAArrayExpr().GetElements()
	_, isComparison := comparisons[operator]
	isMembership := operator == "=" && !all || operator == "<>" && all
	switch {
	case isMembership && len(elements) > 0:
		return negatedIf(all, e.inList(at, n.Lexpr, elements))
	case isMembership:
		return negatedIf(all, search(at, "equals_any", e.bind(n.Rexpr), e.bind(n.Lexpr)))
	case len(elements) == 0 || !isComparison && !strings.Contains(operator, "~~"):
		refuse(at, "write ANY (SELECT unnest(list))", "ANY or ALL with operator %s and a computed list", operator)
	}
	value := e.bind(n.Lexpr)
	tests := mapAll(e.bindAll(elements), func(element *scalar) *scalar { return e.binary(at, operator, value, element) })
	if all {
		return and(tests...)
	}
	return or(tests...)
}
