package types

import (
	"math"
	"math/big"
	"strconv"
	"strings"
	"time"
)

// FormatPostgres is like Format, but returns the text that PostgreSQL prints.
func (t Type) FormatPostgres(v Value) string {
	switch v := v.(type) {
	case bool:
		return strconv.FormatBool(v)[:1]
	case float64:
		return postgresFloat(v, int(t.Bits))
	case time.Time:
		if before, after, isBC := strings.Cut(t.Format(v), " (BC)"); isBC {
			return before + after + " BC"
		}
	case Span:
		return postgresSpan(v)
	case []Value:
		if t.Kind != MapKind {
			return t.postgresNested(v)
		}
	}
	return t.Format(v)
}

// FormatPostgresJSON returns the text that a scalar has in PostgreSQL's JSON; see AppendJSON.
func (t Type) FormatPostgresJSON(v Value) string {
	text := t.FormatPostgres(v)
	switch {
	case t == Boolean:
		return t.Format(v)
	case t.Kind == TimestampKind:
		return strings.Replace(strings.Replace(text, " ", "T", 1), "+00", "+00:00", 1)
	}
	return text
}

// exactDigits returns how many decimal digits survive a round trip through a float of some bits.
func exactDigits(bits int) int {
	if bits == 32 {
		return 6
	}
	return 15
}

// RoundToExactDigits returns the text of a float without its doubtful digits, from which PostgreSQL makes a decimal.
func (t Type) RoundToExactDigits(f float64) string {
	return strconv.FormatFloat(f, 'g', exactDigits(int(t.Bits)), 64)
}

func postgresFloat(f float64, bits int) string {
	switch size := math.Abs(f); {
	case math.IsInf(f, 1):
		return "Infinity"
	case math.IsInf(f, -1):
		return "-Infinity"
	case size >= math.Pow10(exactDigits(bits)) || size < 1e-4 && size != 0:
		return unambiguousFloat(f, bits)
	}
	return strconv.FormatFloat(f, 'f', -1, bits)
}

// unambiguousFloat returns the shortest text that is closer to f than to any other float. Go also accepts one that is
// halfway to a neighbour, such as 1e+23.
func unambiguousFloat(f float64, bits int) string {
	text := strconv.FormatFloat(f, 'e', -1, bits)
	if math.Abs(f) < 1 { // No short text is halfway between two fractions.
		return text
	}
	for digits := 0; isHalfway(text, bits); digits++ {
		longer := strconv.FormatFloat(f, 'e', digits, bits)
		if parsed, err := strconv.ParseFloat(longer, bits); err == nil && parsed == f {
			text = longer
		}
	}
	return text
}

// isHalfway reports whether a whole number needs exactly one bit more than a float has.
func isHalfway(text string, bits int) bool {
	const allBits = 1100
	mantissaBits := uint(53)
	if bits == 32 {
		mantissaBits = 24
	}
	exact, _, err := big.ParseFloat(text, 10, allBits, big.ToNearestEven)
	return err == nil && exact.MinPrec() == mantissaBits+1
}

// postgresSpan marks a positive field that follows a negative one, as in "-1 days +02:00:00".
func postgresSpan(s Span) string {
	var parts []string
	followsNegative := false
	add := func(n int64, text string) {
		if followsNegative && n > 0 {
			text = "+" + text
		}
		parts = append(parts, text)
		followsNegative = n < 0
	}
	for i, n := range []int32{s.Months / 12, s.Months % 12, s.Days} {
		text := strconv.Itoa(int(n)) + []string{" year", " mon", " day"}[i]
		switch n {
		case 0:
		case 1:
			add(1, text)
		default:
			add(int64(n), text+"s")
		}
	}
	if s.Micros != 0 || parts == nil {
		add(s.Micros, Span{Micros: s.Micros}.String())
	}
	return strings.Join(parts, " ")
}

// postgresNested writes an array or a record, by sections 8.15.6 and 8.16.6 of PostgreSQL's manual.
func (t Type) postgresNested(v Value) string {
	var items []string
	for m, part := range t.elements(v) {
		if t.Kind == ListKind {
			items = append(items, m.Type.arrayElement(part))
		} else {
			items = append(items, m.Type.recordField(part))
		}
	}
	if t.Kind == ListKind {
		return "{" + strings.Join(items, ",") + "}"
	}
	return "(" + strings.Join(items, ",") + ")"
}

const whiteSpace = " \t\n\v\f\r"

func (t Type) arrayElement(v Value) string {
	text := t.FormatPostgres(v)
	isPlain := text != "" && !strings.EqualFold(text, "null") && !strings.ContainsAny(text, `{},"\`+whiteSpace)
	if v == nil || t.Kind == ListKind || isPlain {
		return text
	}
	return `"` + strings.ReplaceAll(strings.ReplaceAll(text, `\`, `\\`), `"`, `\"`) + `"`
}

func (t Type) recordField(v Value) string {
	switch text := t.FormatPostgres(v); {
	case v == nil:
		return ""
	case text != "" && !strings.ContainsAny(text, `(),"\`+whiteSpace):
		return text
	default:
		return `"` + strings.ReplaceAll(strings.ReplaceAll(text, `\`, `\\`), `"`, `""`) + `"`
	}
}
