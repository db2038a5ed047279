package sql

import (
	"strconv"
	"strings"

	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/logical"
)

// comparison is like compare, but first converts the operands as the dialect requires.
func (b *binder) comparison(at offset, operator string, l, r *logical.Expr) *logical.Expr {
	return compare(at, operator, b.comparand(l, r), b.comparand(r, l))
}

// comparands applies comparand to the corresponding values of two rows.
func (b *binder) comparands(at offset, l, r []*logical.Expr) (_, _ []*logical.Expr) {
	return pairwise(at, l, r, b.comparand), pairwise(at, r, l, b.comparand)
}

// comparand returns s as it is compared with other. DuckDB rounds an exact number to a REAL, so that 0.1::REAL = 0.1 is
// true. PostgreSQL widens the REAL instead.
func (b *binder) comparand(s, other *logical.Expr) *logical.Expr {
	switch {
	case b.Postgres && s.Type == types.Float32 && other.Type.IsExact():
		return cast(s.At, s, types.Float64)
	case other.Type != types.Float32:
		return s
	case s.Op == logical.OpText, s.Type.IsExact() && b.roundsToReal():
		return toFloat(adapt(s, other), types.Float32)
	}
	return s
}

// roundsToReal reports whether the query has DuckDB's rule for comparing a REAL with an exact number.
func (b *binder) roundsToReal() bool { return !b.Postgres }

// toFloat converts a number. A literal stays one, so that the engine can check it against a set or a file's statistics.
func toFloat(s *logical.Expr, to types.Type) *logical.Expr {
	if s.Type == to {
		return s
	}
	v, err := strconv.ParseFloat(s.Literal, int(to.Bits))
	if s.Op != logical.OpNumber || err != nil {
		return cast(s.At, s, to)
	}
	digits := strconv.FormatFloat(v, 'e', -1, 64)
	literal := logical.Constant("("+digits+")", to, s.At).With(logical.OpNumber)
	literal.Literal = digits
	return literal
}

// inFloats is IN for numbers of which one is a float. They get their common type, so that 0.1::REAL IN (0.1, 2) is true,
// and 0.1::REAL IN (0.1, 2::DOUBLE) is false. PostgreSQL converts only two or more constants, and compares each other
// element by itself. inFloats returns nil for other operands, and for a DOUBLE, which decides each comparison anyway.
func (b *binder) inFloats(at offset, value *logical.Expr, list []*logical.Expr) *logical.Expr {
	var together, apart []*logical.Expr
	for _, s := range list {
		if s.Constant || b.roundsToReal() {
			together = append(together, s)
		} else {
			apart = append(apart, s)
		}
	}
	if len(together) == 1 && !b.roundsToReal() {
		together, apart = nil, list
	}
	common := commonFloat(append([]*logical.Expr{value}, together...))
	if common == types.Null || value.Type == types.Float64 {
		return nil
	}
	tests := slicesx.Map(apart, func(s *logical.Expr) *logical.Expr { return b.comparison(at, "=", value, s) })
	if len(together) == 0 {
		return logical.Or(tests...)
	}
	convert := func(s *logical.Expr) *logical.Expr { return toFloat(adapt(s, null(common, at)), common) }
	tested := convert(value)
	if value.Type.IsExact() && !b.roundsToReal() {
		tested = toFloat(value, types.Float64)
	}
	return logical.Or(append(tests, in(at, tested, slicesx.Map(together, convert)))...)
}

// commonFloat returns DOUBLE if list contains one, or else REAL if it contains one. It returns Null if list has no
// float, or has a value that is not a number.
func commonFloat(list []*logical.Expr) (common types.Type) {
	list = slicesx.Filter(list, hasOwnType)
	for _, s := range list {
		switch typ := s.Type; {
		case !typ.IsNumber():
			return types.Null
		case typ.Kind == types.FloatKind && common != types.Float64:
			common = typ
		}
	}
	return common
}

// widenedFor makes a real a double if it is compared with a double literal that no real equals. The engine would round
// that literal instead, which is right only for an exact number such as 0.1.
func widenedFor(s, other *logical.Expr) *logical.Expr {
	if s.Type != types.Float32 || other.Type != types.Float64 {
		return s
	}
	v, err := strconv.ParseFloat(strings.Trim(other.Spelling, "()"), 64)
	if err != nil || v == float64(float32(v)) {
		return s
	}
	return cast(s.At, s, types.Float64)
}
