package sql

import (
	"strings"

	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/logical"
)

// postgresCall binds the functions that have another result under Settings.Postgres. It returns nil for any other call.
func (b *binder) postgresCall(at offset, name string, args []*logical.Expr) *logical.Expr {
	if b.Postgres && name == "format" && len(args) > 0 {
		return postgresFormat(at, args[0], args[1:])
	}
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

func postgresFormat(at offset, format *logical.Expr, values []*logical.Expr) *logical.Expr {
	const hint = "write a literal with %s, %L and %%, or use printf"
	if format.Op != logical.OpText {
		refuse(format.At, hint, "a computed format")
	}
	var parts []*logical.Expr
	for rest := format.Literal; ; {
		text, directive, found := strings.Cut(rest, "%")
		parts = append(parts, textLiteral(text, at))
		switch {
		case !found:
			return scalarCall(at, "concat", parts)
		case strings.IndexAny(directive, "%sL") != 0:
			refuse(format.At, hint, "this format")
		case directive[0] == '%':
			parts = append(parts, textLiteral("%", at))
		case len(values) == 0:
			fail(at, "pass a value for each %s and %L", "too few arguments for format")
		default:
			parts = append(parts, formatted(values[0], directive[0] == 'L'))
			values = values[1:]
		}
		rest = directive[1:]
	}
}

func formatted(s *logical.Expr, asLiteral bool) *logical.Expr {
	text := cast(s.At, s, types.Text)
	if s.Type == types.Boolean { // PostgreSQL prints t and f.
		text = call(s.At, "left", text, logical.IntLiteral(1, s.At))
	}
	if asLiteral {
		return coalesce(s.At, call(s.At, "quote_literal", text), textLiteral("NULL", s.At))
	}
	return text
}

// asNumeric makes an integer a decimal, as PostgreSQL does for some results. Dividing it then keeps the fraction.
func asNumeric(s *logical.Expr) *logical.Expr {
	if s.Type.Kind != types.IntegerKind {
		return s
	}
	numeric := types.Decimal(types.MaxDigits, 0)
	return withinDigits(cast(s.At, s, numeric), s.Type, numeric)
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
