package parquet

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"math"
	"unicode/utf8"

	pqformat "github.com/parquet-go/parquet-go/format"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format/columns"
)

// boundBytes is where a text is cut as a bound.
const boundBytes = 64

// bounds returns the least and the greatest of some values for the statistics, nil if there are none.
//
// Floats with a NaN have none. Readers disagree on its place in the order, and those that put it last would
// skip the row group when they look for it.
func bounds(v *columns.Values, l *leaf) (least, most []byte) {
	switch fixed := int(l.element.TypeLength.V); {
	case len(v.Ends) <= 1:
	case l.physical() == pqformat.Int96 || l.field.Stored == plan.Interval || fixed > boundBytes: // no order, or not to be cut
		return nil, nil
	case l.form.Wide:
		return wideBounds(v)
	default:
		return textBounds(v)
	}
	if len(v.N) == 0 {
		return nil, nil
	}
	var lo, hi uint64
	switch physical := l.physical(); {
	case physical == pqformat.Double || physical == pqformat.Float:
		var ok bool
		if lo, hi, ok = floatBounds(v.N, physical == pqformat.Float); !ok {
			return nil, nil
		}
	case l.form.Family == "uint":
		lo, hi = extremes[uint64](v.N)
	default:
		lo, hi = extremes[int64](v.N)
	}
	width := plainWidth(l.physical())
	return binary.LittleEndian.AppendUint64(nil, lo)[:width], binary.LittleEndian.AppendUint64(nil, hi)[:width]
}

func extremes[T int64 | uint64](values []uint64) (least, most uint64) {
	lo, hi := T(values[0]), T(values[0])
	for _, x := range values {
		lo, hi = min(lo, T(x)), max(hi, T(x))
	}
	return uint64(lo), uint64(hi)
}

// floatBounds is false where a value is NaN. A bound that is zero has the sign that includes both zeros, as
// ColumnOrder in parquet.thrift asks.
func floatBounds(values []uint64, single bool) (least, most uint64, ok bool) {
	lo, hi := math.Inf(1), math.Inf(-1)
	for _, x := range values {
		f := math.Float64frombits(x)
		if single {
			f = float64(math.Float32frombits(uint32(x)))
		}
		if f >= lo && f <= hi {
			continue
		}
		if math.IsNaN(f) {
			return 0, 0, false
		}
		lo, hi = min(lo, f), max(hi, f)
	}
	if lo == 0 {
		lo = math.Copysign(0, -1)
	}
	if hi == 0 {
		hi = 0
	}
	if single {
		return uint64(math.Float32bits(float32(lo))), uint64(math.Float32bits(float32(hi))), true
	}
	return math.Float64bits(lo), math.Float64bits(hi), true
}

// wideBounds compares integers in two's complement, whose first byte has the sign.
func wideBounds(v *columns.Values) (least, most []byte) {
	compare := func(a, b []byte) int { return cmp.Or(cmp.Compare(int8(a[0]), int8(b[0])), bytes.Compare(a, b)) }
	least, most = v.Text(0), v.Text(0)
	for i := 1; i < len(v.Ends)-1; i++ {
		if n := v.Text(int32(i)); compare(n, most) > 0 {
			most = n
		} else if compare(n, least) < 0 {
			least = n
		}
	}
	return bytes.Clone(least), bytes.Clone(most)
}

func textBounds(v *columns.Values) (least, most []byte) {
	least, most = v.Text(0), v.Text(0)
	for i := 1; i < len(v.Ends)-1; i++ {
		if text := v.Text(int32(i)); bytes.Compare(text, most) > 0 {
			most = text
		} else if bytes.Compare(text, least) < 0 {
			least = text
		}
	}
	return append([]byte{}, prefix(least)...), above(most)
}

// prefix returns at most boundBytes of a text, in whole characters.
func prefix(text []byte) []byte {
	n := min(len(text), boundBytes)
	for n > 0 && n < len(text) && !utf8.RuneStart(text[n]) {
		n--
	}
	return text[:n]
}

// above returns a copy of a short text, and for a long one a short text that is greater, where there is one.
func above(text []byte) []byte {
	for short := prefix(text); len(short) < len(text) && len(short) > 0; {
		r, n := utf8.DecodeLastRune(short)
		if short = short[:len(short)-n]; r != utf8.RuneError && utf8.ValidRune(r+1) {
			return utf8.AppendRune(bytes.Clone(short), r+1)
		}
	}
	return append([]byte{}, text...)
}
