package sql

import (
	"strings"

	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/logical"
)

// postgresCall binds the functions that have another result under Settings.Postgres. It returns nil for any other call.
func (b *binder) postgresCall(at offset, name string, args []*logical.Expr) *logical.Expr {
	if !b.Postgres || len(args) != 2 {
		return nil
	}
	switch name {
	case "extract":
		if args[0].Op == logical.OpText {
			if unit := map[string]string{"second": "0.000001", "millisecond": "0.001"}[datePart(args[0])]; unit != "" {
				return call(at, "*", scalarCall(at, "microsecond", args[1:]), numberLiteral(unit, at))
			}
		}
		return asNumeric(scalarCall(at, name, args))
	case "array_length":
		return scalarCall(at, "nullif", []*logical.Expr{scalarCall(at, name, args), logical.IntLiteral(0, at)})
	}
	return nil
}

// asNumeric makes an integer a decimal, as PostgreSQL does for some results. Dividing it then keeps the fraction.
func asNumeric(s *logical.Expr) *logical.Expr {
	if s.Type.Kind != types.IntegerKind {
		return s
	}
	numeric := types.Decimal(types.MaxDigits, 0)
	return withinDigits(cast(s.At, s, numeric), numeric)
}

// postgresIndex keeps a subscript from counting back from the end of a list.
func (b *binder) postgresIndex(whole, key *logical.Expr) *logical.Expr {
	if !b.Postgres || whole.Type.Kind != types.ListKind || !logical.IsInteger(key.Type) || logical.IsPositive(key) {
		return key
	}
	return choose(compare(key.At, ">", key, logical.IntLiteral(0, key.At)), key, null(key.Type, key.At))
}

// postgresDivisor makes a division by zero an error.
func (b *binder) postgresDivisor(s *logical.Expr) *logical.Expr {
	if !b.Postgres || !s.Type.IsNumber() || s.Op == logical.OpNumber && strings.ContainsAny(s.Literal, "123456789") {
		return s
	}
	return callAs(s.At, "$check_divisor", s.Type, s)
}
