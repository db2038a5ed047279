package sql

import (
	"math/big"
	"slices"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/expr/registry"
	"github.com/runink/runink/pipeline/logical"
)

// In PostgreSQL, the types of numbers decide what a division does: it drops the remainder of integers, and is exact for
// NUMERIC. The sum of an INTEGER is an integer, but that of a BIGINT is NUMERIC.

// quotientScale is the scale of a plain NUMERIC. A quotient has it, and a product is rounded to it, unless an operand has more.
const quotientScale = 18

// postgresArithmetic binds the quotient or a long product of exact numbers. It returns nil for any other operation.
func postgresArithmetic(at offset, name string, l, r *logical.Expr) *logical.Expr {
	if l.Type.IsNumber() || r.Type.IsNumber() {
		l, r = adapt(l, r), adapt(r, l)
	}
	if !l.Type.IsExact() || !r.Type.IsExact() || areIntegers(l, r) {
		return nil
	}
	result := types.Decimal(types.MaxDigits, max(quotientScale, int(l.Type.Scale), int(r.Type.Scale)))
	switch {
	case name == "/":
		return callAs(at, registry.Quotient, result, l, r)
	case name == "*" && l.Type.Scale+r.Type.Scale > result.Scale: // The exact product would leave too few digits before the point.
		return callAs(at, registry.Product, result, l, r)
	}
	return nil
}

// postgresDivisor makes a division by zero an error.
func (b *binder) postgresDivisor(s *logical.Expr) *logical.Expr {
	if !b.Postgres || !s.Type.IsNumber() || s.Op == logical.OpNumber && strings.ContainsAny(s.Literal, "123456789") {
		return s
	}
	return callAs(s.At, "$check_divisor", s.Type, s)
}

// asNumeric makes an integer a decimal, as PostgreSQL does for some results. Dividing it then keeps the fraction.
func asNumeric(s *logical.Expr) *logical.Expr {
	if s.Type.Kind != types.IntegerKind {
		return s
	}
	numeric := types.Decimal(types.MaxDigits, 0)
	return withinDigits(cast(s.At, s, numeric), s.Type, numeric)
}

// postgresLiteral writes a number without its exponent, which does not make it a float in PostgreSQL.
func postgresLiteral(digits string, at offset) *logical.Expr {
	mantissa, exponent, found := strings.Cut(strings.ToLower(digits), "e")
	power, err := strconv.Atoi(exponent)
	if !found || err != nil || max(power, -power) > types.MaxDigits {
		return numberLiteral(digits, at)
	}
	value, ok := new(big.Rat).SetString(digits)
	if !ok {
		return numberLiteral(digits, at)
	}
	_, fraction, _ := strings.Cut(mantissa, ".")
	return asNumeric(numberLiteral(value.FloatString(max(len(fraction)-power, 0)), at))
}

// smallResults lists the functions whose result is an INTEGER in PostgreSQL, whatever their arguments.
var smallResults = strings.Fields("length strlen strpos ascii bit_length array_length cardinality json_array_length $list_position list_position num_nulls num_nonnulls width_bucket")

// isSmallInteger reports whether s has at most 32 bits in PostgreSQL. The engine computes all integers with 64.
func isSmallInteger(s *logical.Expr) bool {
	hasInteger := false
	for _, arg := range s.Args {
		hasInteger = hasInteger || arg.Type.Kind == types.IntegerKind || arg.Type == types.Boolean || arg.Type == types.Date && s.Function() == "-"
	}
	isLarge := func(arg *logical.Expr) bool { return arg.Type.Kind == types.IntegerKind && !isSmallInteger(arg) }
	_, tooLong := strconv.ParseInt(s.Literal, 10, 32)
	switch {
	case s.Type.Kind != types.IntegerKind:
		return false
	case s.Type.Bits <= 32, s.Op == logical.OpNull, slices.Contains(smallResults, s.Function()):
		return true
	case s.Op == logical.OpNumber:
		return tooLong == nil
	case s.Function() == "$retype", s.Size > maxInspected:
		return false
	}
	return s.Call != nil && hasInteger && !slices.ContainsFunc(s.Args, isLarge)
}

// maxInspected limits isSmallInteger, which visits a shared argument once for each use.
const maxInspected = 10_000

// asPostgresColumns gives the integers that become columns the width that they have in PostgreSQL. written holds the same
// values as they were before grouping replaced their parts with columns.
func (b *binder) asPostgresColumns(values, written []*logical.Expr) []*logical.Expr {
	if !b.Postgres {
		return values
	}
	values = slices.Clone(values)
	for i, s := range values {
		if s.Type == types.Int64 && s.Op != logical.OpNull && isSmallInteger(written[i]) {
			values[i] = checkedCast(s, types.Int(32))
		}
	}
	return values
}

// withPostgresWidths gives the integers of a recursive query, which have been widened, the types of its first rows.
func (b *binder) withPostgresWidths(at offset, q, first query) query {
	if !b.Postgres {
		return q
	}
	rel, columns := compute(q.rel, b.asPostgresColumns(valuesOf(at, q), valuesOf(at, first))...)
	q.rel = rel
	for i, c := range columns {
		q.outputs[i].column = c
	}
	return q
}
