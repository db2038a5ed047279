package sql

import (
	"strings"

	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/logical"
	"github.com/runink/runink/pipeline/sql/syntax"
)

var regressions = strings.Fields("regr_count regr_avgx regr_avgy regr_sxx regr_syy regr_sxy regr_slope regr_intercept regr_r2")

// regression binds a statistic of the least-squares line through the points (x, y) that have no null.
func (e *exprBinder) regression(f syntax.Call, name string) *logical.Expr {
	at := f.Pos()
	values := e.argumentBinder(&f).bindAll(f.Args)
	if len(values) != 2 || f.Distinct || !logical.OrInt(values[0].Type).IsNumber() || !logical.OrInt(values[1].Type).IsNumber() {
		mismatch(at, "function "+name, values...)
	}
	of := func(name string, values ...*logical.Expr) *logical.Expr {
		return e.aggregateOfValues(f, name, values...)
	}
	unless := func(condition, value *logical.Expr) *logical.Expr {
		return choose(condition, null(types.Float64, at), value)
	}
	isConstant := func(s *logical.Expr) *logical.Expr {
		return compare(at, "=", of("var_pop", s), logical.IntLiteral(0, at))
	}
	y := unless(isNull(values[1]), values[0])
	x := unless(isNull(values[0]), values[1])
	slope := func() *logical.Expr {
		return unless(isConstant(x), call(at, "/", of("covar_pop", y, x), of("var_pop", x)))
	}
	switch name {
	case "regr_count":
		return of("count", x)
	case "regr_avgx":
		return of("avg", x)
	case "regr_avgy":
		return of("avg", y)
	case "regr_sxx":
		return call(at, "*", of("var_pop", x), of("count", x))
	case "regr_syy":
		return call(at, "*", of("var_pop", y), of("count", x))
	case "regr_sxy":
		return call(at, "*", of("covar_pop", y, x), of("count", x))
	case "regr_slope":
		return slope()
	case "regr_intercept":
		return call(at, "-", of("avg", y), call(at, "*", slope(), of("avg", x)))
	}
	r := of("corr", y, x)
	return unless(isConstant(x), choose(isConstant(y), logical.IntLiteral(1, at), call(at, "*", r, r)))
}
