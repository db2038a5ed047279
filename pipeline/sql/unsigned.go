package sql

import (
	"slices"

	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/expr/registry"
	"github.com/runink/runink/pipeline/expr/stored"
	"github.com/runink/runink/pipeline/logical"
)

// Language 0.4 keeps these types, because the files and tables that the release wrote must not get a second schema.
var (
	signedResult      = &Difference{Message: "this UBIGINT becomes a BIGINT in language 0.4, so storing a larger value rejects its row", Hint: `write @language("0.5")`}
	narrowHugeInteger = &Difference{Message: "a HUGEINT has 18 digits in language 0.4, so storing a larger value rejects its row", Hint: `write @language("0.5")`}
)

// asUnsigned restores the type of a nested value's UBIGINT, which the engine reads as a decimal.
func asUnsigned(s *logical.Expr) *logical.Expr {
	if s.Function() == registry.Part && s.Args[1].Literal == stored.Shape(types.Uint(64)).Type {
		return castByKernel(s.At, s, types.Uint(64))
	}
	return s
}

// asSigned makes a choice between a UBIGINT and other integers a BIGINT, as it is in language 0.4.
func asSigned(s *logical.Expr) *logical.Expr {
	switch name := s.Function(); {
	case s.Type == types.Uint(64) && s.Released != nil && (name == "greatest" || name == "least"):
		return s.Released.Expr
	case !isHuge(s):
		return s
	case s.Op == logical.OpNull:
		return null(types.Int64, s.At)
	case name == registry.Convert && logical.IsInteger(s.Args[0].Type):
		return s.Args[0].As(types.Int64)
	case isChoice(s):
		if args := mapAll(s.Args, asSigned); !slices.ContainsFunc(args, isHuge) {
			return selection(s.At, name, types.Int64, args...)
		}
	}
	return s
}

// losesLargeValues reports whether s chooses a UBIGINT, and the result is stored as a BIGINT.
func losesLargeValues(s *logical.Expr) bool {
	if s.Op == logical.OpNull || s.Type != types.Uint(64) && !isHuge(s) {
		return false
	}
	signed := asSigned(s)
	return (signed != s || isChoice(s)) && logical.PlanTypeOf(signed) == "int64"
}

func isChoice(s *logical.Expr) bool {
	return slices.Contains([]string{"$if", "$coalesce", "$greatest", "$least"}, s.Function())
}

func isHuge(s *logical.Expr) bool { return s.Type == types.Int(128) }

// ignoreSigns leaves it to the engine to merge UBIGINT columns with other integers, as language 0.4 does.
func ignoreSigns(left, right []*logical.Expr) {
	for i := range left {
		a, b := left[i].Type, right[i].Type
		if a != b && logical.IsInteger(a) && logical.IsInteger(b) {
			left[i] = left[i].As(types.Int64)
			right[i] = right[i].As(types.Int64)
		}
	}
}
