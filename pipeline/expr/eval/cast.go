package eval

import (
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/internal/types/text"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/expr/ops"
	"github.com/runink/runink/pipeline/vector"
	"github.com/runink/runink/sdk"
)

// Cast applies a conversion to a value. resultKind is the kind of the result. A null stays null.
func Cast(value Value, c expr.Conversion, resultKind vector.Kind) Value {
	if c.FromSingle {
		value = lift1(value, vector.Float, func(_ *error, f float64) float64 { return text.Widen(f) }, true)
	}
	if c.Wide != "" {
		return castWide(value, c, resultKind)
	}
	return conversions()[c.Func](value, resultKind, c.Bits)
}

// castWide converts from or to a wide decimal.
func castWide(value Value, c expr.Conversion, resultKind vector.Kind) Value {
	delta := c.Bits
	switch c.Func {
	case "DecimalFromFloat":
		return liftConversion(ops.WideFromFloat)(value, resultKind, c.Bits)
	case "DecimalFromText":
		return liftConversion(ops.WideFromText)(value, resultKind, c.Bits)
	case "TextFromDecimal":
		return liftConversion(ops.TextFromWide)(value, resultKind, c.Bits)
	case "FloatFromDecimal":
		return toFloat(value, c.Bits)
	case "IntFromDecimal":
		delta = -delta
	}
	if delta > 0 && delta <= plan.MaxDigits {
		value = integerArithmetic(expr.OpMul, value, broadcast(&vector.Vector{N: []int64{types.Power(delta).Int64()}}), true)
	} else if delta != 0 {
		value = liftConversion(ops.WideFromWide)(value, resultKind, delta)
	}
	return Fit(value, &expr.Node{Kind: expr.Decimal}, c.Wide)
}

type conversion func(value Value, to vector.Kind, bits int) Value

func liftConversion[From, To any](f func(*error, From, int) To) conversion {
	return func(value Value, resultKind vector.Kind, bits int) Value {
		return lift1(value, resultKind, func(e *error, x From) To { return f(e, x, bits) }, true)
	}
}

// conversions returns the conversion functions by the names that expr.Conversion uses.
func conversions() map[string]conversion {
	return map[string]conversion{
		"IntFromInt":           liftConversion(ops.IntFromInt),
		"IntFromUint":          liftConversion(ops.IntFromUint),
		"IntFromFloat":         liftConversion(ops.IntFromFloat),
		"IntFromText":          liftConversion(ops.IntFromText),
		"IntFromBool":          liftConversion(ops.IntFromBool),
		"UintFromInt":          liftConversion(ops.UintFromInt),
		"UintFromUint":         liftConversion(ops.UintFromUint),
		"UintFromFloat":        liftConversion(ops.UintFromFloat),
		"UintFromText":         liftConversion(ops.UintFromText),
		"UintFromBool":         liftConversion(ops.UintFromBool),
		"FloatFromInt":         liftConversion(ops.FloatFromInt),
		"FloatFromUint":        liftConversion(ops.FloatFromUint),
		"FloatFromFloat":       liftConversion(ops.FloatFromFloat),
		"FloatFromText":        liftConversion(ops.FloatFromText),
		"TextFromInt":          liftConversion(ops.TextFromInt),
		"TextFromUint":         liftConversion(ops.TextFromUint),
		"TextFromFloat":        liftConversion(ops.TextFromFloat),
		"TextFromText":         liftConversion(ops.TextFromText),
		"TextFromBool":         liftConversion(ops.TextFromBool),
		"TextFromTime":         liftConversion(ops.TextFromTime),
		"TextFromDuration":     liftConversion(ops.TextFromDuration),
		"BoolFromInt":          liftConversion(ops.BoolFromInt),
		"BoolFromUint":         liftConversion(ops.BoolFromUint),
		"BoolFromText":         liftConversion(ops.BoolFromText),
		"BoolFromBool":         liftConversion(ops.BoolFromBool),
		"TimeFromText":         liftConversion(ops.TimeFromText),
		"TimeFromTime":         liftConversion(ops.TimeFromTime),
		"DateFromText":         liftConversion(ops.DateFromText),
		"DateFromTime":         liftConversion(ops.DateFromTime),
		"DateFromDate":         liftConversion(ops.DateFromDate),
		"TimeFromDate":         liftConversion(ops.TimeFromDate),
		"TextFromDate":         liftConversion(ops.TextFromDate),
		"JSONFromText":         liftConversion(ops.JSONFromText),
		"JSONFromJSON":         liftConversion(ops.JSONFromJSON),
		"TextFromJSON":         liftConversion(ops.TextFromJSON),
		"DecimalFromDecimal":   liftConversion(ops.DecimalFromDecimal),
		"DecimalFromInt":       liftConversion(ops.DecimalFromInt),
		"DecimalFromUint":      liftConversion(ops.DecimalFromUint),
		"DecimalFromFloat":     liftConversion(ops.DecimalFromFloat),
		"DecimalFromText":      liftConversion(ops.DecimalFromText),
		"IntFromDecimal":       liftConversion(ops.IntFromDecimal),
		"FloatFromDecimal":     liftConversion(ops.FloatFromDecimal),
		"TextFromDecimal":      liftConversion(ops.TextFromDecimal),
		"DurationFromText":     liftConversion(ops.DurationFromText),
		"DurationFromDuration": liftConversion(ops.DurationFromDuration),
	}
}

// WithFieldName attaches a field name to the row errors of a value.
func WithFieldName(name string, value Value) Value {
	var inner Scope
	return func(s *Scope, rows []int32) *vector.Vector {
		inner.Begin(s.batch)
		v := value(&inner, rows)
		for row, err := range inner.Errors() {
			if err != nil {
				s.Fail(int32(row), &sdk.RowError{Field: name, Err: err})
			}
		}
		return v
	}
}

// roundedFloat converts the argument of an expr.OpFloat.
func roundedFloat(value Value, n *expr.Node) Value {
	if arg := n.Args[0]; n.Rounding == expr.Exact && arg.Kind == expr.Decimal {
		return liftConversion(ops.ExactFloatFromDecimal)(value, vector.Float, arg.Scale)
	} else if n.Rounding == expr.Exact {
		return lift1(value, vector.Float, ops.ExactFloatFromInt, true)
	}
	value = toFloat(value, n.Args[0].Scale)
	if n.Rounding == expr.ToSingle {
		return Fit(value, n, "float32")
	}
	return value
}
