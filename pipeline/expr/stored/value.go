package stored

import (
	"cmp"
	"fmt"
	"math/big"
	"strings"
	"time"

	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/internal/types/text"
	"github.com/runink/runink/pipeline/vector"
)

// Get returns the value in a row. It may share memory with the vector.
func Get(t types.Type, v *vector.Vector, row int) (types.Value, error) {
	switch {
	case v.IsNull(row):
		return nil, nil
	case v.Kind == vector.Float:
		return v.Float(row), nil
	case v.Kind == vector.Time:
		return v.Time(row), nil
	case v.Kind == vector.Text:
		return ParseText(t, v.String(row))
	case t == types.Boolean:
		return v.N[row] != 0, nil
	case t == types.Time, t == types.Interval, t == types.Duration:
		return fromDuration(t, time.Duration(v.N[row]))
	case t.IsBig():
		return v.Big(new(big.Int), row), nil
	case v.High(row) != 0:
		return nil, fmt.Errorf("the integer is %w", types.ErrRange)
	}
	return v.N[row], nil
}

// ParseText is like Parse, but also accepts a nested value.
func ParseText(t types.Type, s string) (types.Value, error) {
	if t.IsNested() {
		return t.ParseJSON(strings.TrimSpace(s), Parse)
	}
	return Parse(t, s)
}

// Set sets a row of a vector, whose kind must be that of the type's field.
func Set(t types.Type, v *vector.Vector, row int, value types.Value) error {
	n, isBig := value.(*big.Int)
	switch {
	case value == nil:
		v.SetNull(row)
	case isBig:
		if !v.SetBig(row, n) {
			return fmt.Errorf("%s is %w", n, types.ErrRange)
		}
	case t == types.Duration:
		d, ok := value.(types.Span).Duration()
		if !ok {
			return fmt.Errorf("the interval %s must have no months, and less than 292 years", value)
		}
		v.SetValue(row, d)
	case t.IsNested():
		start := len(v.Data)
		v.Data = t.AppendJSON(v.Data, value, Format)
		v.EndText(row, start)
	case v.Kind == vector.Text:
		v.SetString(row, Format(t, value))
	default:
		v.SetValue(row, value)
	}
	return nil
}

// Format returns the text in which a scalar is held, on its own or inside a nested value.
func Format(t types.Type, v types.Value) string {
	switch v := v.(type) {
	case types.Span:
		if d, ok := v.Duration(); ok && t == types.Duration {
			return d.String()
		}
		return v.ISO()
	case float64:
		return cmp.Or(text.NonFinite(v), t.Format(v))
	case time.Time:
		if types.IsInfinite(v) {
			return types.InfinityName(v)
		}
		if t.Zoned {
			return v.Format(time.RFC3339Nano)
		}
		if t != types.Date {
			return v.Format("2006-01-02T15:04:05.999999999")
		}
	}
	return t.Format(v)
}

// Parse is the inverse of Format. It never rounds, because a type may have been inferred from other rows.
func Parse(t types.Type, s string) (types.Value, error) {
	switch {
	case t.IsExact():
		if _, err := text.WideDecimal([]byte(s), int(t.Scale)); err != nil {
			return nil, fmt.Errorf("%w %.100q to %s: %w", types.ErrConvert, s, t, err)
		}
	case t == types.Date && strings.Contains(s, ":"):
		return nil, fmt.Errorf("%w %.100q to %s", types.ErrConvert, s, t)
	case t.Kind == types.TimestampKind:
		t.Zoned = true
	case (t == types.Time || t == types.Interval || t == types.Duration) && strings.HasSuffix(s, "s"):
		if d, err := time.ParseDuration(s); err == nil {
			return fromDuration(t, d)
		}
	}
	return t.Parse(s)
}

func fromDuration(t types.Type, d time.Duration) (types.Value, error) {
	if t == types.Time {
		return d, nil
	}
	if d%time.Microsecond != 0 {
		return nil, fmt.Errorf("%w %v to an interval, which has whole microseconds", types.ErrConvert, d)
	}
	return types.Elapsed(d.Microseconds()), nil
}
