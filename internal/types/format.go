package types

import (
	"encoding/hex"
	"fmt"
	"math"
	"math/big"
	"strconv"
	"strings"
	"time"
)

// Format returns the text of a value, as a cast to text does.
func (t Type) Format(v Value) string {
	switch v := v.(type) {
	case nil:
		return "NULL"
	case string:
		return v
	case bool:
		return strconv.FormatBool(v)
	case int64:
		return strconv.FormatInt(v, 10)
	case *big.Int:
		return formatDecimal(v, int(t.Scale))
	case float64:
		return string(AppendFloat(nil, v, t == Float32))
	case []byte:
		return `\x` + hex.EncodeToString(v) // as in PostgreSQL, and in every text file that Runink writes
	case [16]byte:
		return fmt.Sprintf("%x-%x-%x-%x-%x", v[:4], v[4:6], v[6:8], v[8:10], v[10:])
	case time.Duration:
		return formatClock(int64(v/time.Second), int64(v%time.Second))
	case time.Time:
		return string(t.AppendTime(nil, v))
	case Span:
		return v.String()
	}
	return t.formatNested(v)
}

func formatDecimal(units *big.Int, scale int) string {
	return new(big.Rat).SetFrac(units, Power(scale)).FloatString(scale)
}

// trimFraction removes needless zeros from a number that has a point.
func trimFraction(text string) string { return strings.TrimSuffix(strings.TrimRight(text, "0"), ".") }

// AppendFloat appends the shortest text that identifies a float of 32 or 64 bits.
func AppendFloat(dst []byte, f float64, single bool) []byte {
	bits := 64
	if single {
		bits = 32
	}
	switch size := math.Abs(f); {
	case math.IsNaN(f) || math.IsInf(f, 0):
		return append(dst, strings.ToLower(strings.TrimPrefix(fmt.Sprint(f), "+"))...)
	case size >= 1e16 || size < 1e-4 && size != 0:
		return strconv.AppendFloat(dst, f, 'e', -1, bits)
	case f == math.Trunc(f):
		return append(strconv.AppendFloat(dst, f, 'f', -1, bits), ".0"...)
	}
	return strconv.AppendFloat(dst, f, 'f', -1, bits)
}

func formatClock(seconds, nanos int64) string {
	if seconds < 0 || nanos < 0 {
		return "-" + formatClock(-seconds, -nanos)
	}
	return trimFraction(fmt.Sprintf("%02d:%02d:%02d.%09d", seconds/3600, seconds/60%60, seconds%60, nanos))
}

// AppendTime appends the text of a date or a timestamp.
func (t Type) AppendTime(dst []byte, v time.Time) []byte {
	switch {
	case IsInfinite(v):
		return append(dst, InfinityName(v)...)
	case v.Year() < 1:
		dst = fmt.Appendf(dst, "%04d-%02d-%02d (BC)", 1-v.Year(), v.Month(), v.Day())
	default:
		dst = v.AppendFormat(dst, time.DateOnly)
	}
	if t != Date {
		dst = v.AppendFormat(dst, " 15:04:05.999999999")
	}
	if t.Zoned {
		dst = append(dst, "+00"...)
	}
	return dst
}

func (t Type) formatNested(v Value) string {
	var items []string
	for m, part := range t.elements(v) {
		switch t.Kind {
		case ListKind:
			items = append(items, m.Type.formatItem(part))
		case StructKind:
			items = append(items, quoteItem(m.Name)+": "+m.Type.formatItem(part))
		default:
			of, entry := t.Members(), part.([]Value)
			items = append(items, of[0].Type.formatItem(entry[0])+"="+of[1].Type.formatItem(entry[1]))
		}
	}
	if t.Kind == ListKind {
		return "[" + strings.Join(items, ", ") + "]"
	}
	return "{" + strings.Join(items, ", ") + "}"
}

// formatItem quotes a part of a nested value if it would otherwise be read differently.
func (t Type) formatItem(v Value) string {
	text := t.Format(v)
	if v == nil || t.IsNested() {
		return text
	}
	if text == "" || strings.EqualFold(text, "null") || strings.TrimSpace(text) != text || strings.ContainsAny(text, `"'(),:=[]{}`) {
		return quoteItem(text)
	}
	return text
}

func quoteItem(text string) string {
	return "'" + strings.ReplaceAll(strings.ReplaceAll(text, `\`, `\\`), "'", `\'`) + "'"
}
