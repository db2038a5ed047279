package columns

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"math"
	"math/big"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types"
)

// AppendUUID appends the text form of the 16-byte UUID b.
func AppendUUID(dst, b []byte) []byte {
	dst = hex.AppendEncode(dst, b[:4])
	for _, part := range [][]byte{b[4:6], b[6:8], b[8:10], b[10:]} {
		dst = hex.AppendEncode(append(dst, '-'), part)
	}
	return dst
}

// Signed decodes a big-endian two's complement integer.
func Signed(b []byte) *big.Int {
	n := new(big.Int).SetBytes(b)
	if len(b) > 0 && b[0] >= 0x80 {
		n.Sub(n, new(big.Int).Lsh(big.NewInt(1), uint(len(b))*8))
	}
	return n
}

// AppendHex appends b in PostgreSQL's hex format.
func AppendHex(dst, b []byte) []byte { return hex.AppendEncode(append(dst, `\x`...), b) }

// AppendPackedInterval appends the text form of a 12-byte interval (months, days and milliseconds), as Avro and
// Parquet store it.
func AppendPackedInterval(dst, b []byte) []byte {
	word := func(i int) uint32 { return binary.LittleEndian.Uint32(b[i:]) }
	return AppendInterval(dst, int64(word(0)), int64(word(4)), float64(word(8))/1e3)
}

// AppendStored converts text to the binary form in which field f is stored, such as a UUID or an interval, and
// appends it.
func AppendStored(dst, text []byte, f *plan.Field) ([]byte, error) {
	if f.IsEnum() {
		return append(dst, text...), nil
	}
	start := len(dst)
	switch f.Stored {
	case "", plan.Binary:
		return append(dst, text...), nil
	case plan.Interval:
		return appendInterval(dst, text)
	case plan.UUID:
		if len(text) != 36 || text[8] != '-' || text[13] != '-' || text[18] != '-' || text[23] != '-' {
			return dst, errUUID
		}
		for _, part := range [][]byte{text[:8], text[9:13], text[14:18], text[19:23], text[24:]} {
			var err error
			if dst, err = hex.AppendDecode(dst, part); err != nil {
				return dst[:start], errUUID
			}
		}
		return dst, nil
	}
	digits, hasPrefix := bytes.CutPrefix(text, []byte(`\x`))
	dst, err := hex.AppendDecode(dst, digits)
	if !hasPrefix || err != nil {
		return dst[:start], errHex
	}
	if n := f.FixedLength(); n > 0 && len(dst)-start != n {
		return dst[:start], fmt.Errorf("the value has %d bytes, but the output column requires %d%s", len(dst)-start, n, castHint)
	}
	return dst, nil
}

// appendInterval first tries the text of AppendPackedInterval, whose months and days can exceed those of a types.Span.
func appendInterval(dst, text []byte) ([]byte, error) {
	months, rest, hasMonths := cutNumber(text, "P")
	days, rest, hasDays := cutNumber(rest, "M")
	seconds, rest, hasSeconds := cutNumber(rest, "DT")
	millis := seconds * 1000
	if fraction, after, ok := cutNumber(rest, "."); ok && len(rest)-len(after) <= len(".999") {
		digits := len(rest) - len(after) - len(".")
		millis += fraction * uint64(math.Pow10(3-digits))
		rest = after
	}
	if !hasMonths || !hasDays || !hasSeconds || string(rest) != "S" || max(months, days, millis) > math.MaxUint32 {
		return appendSpan(dst, string(text))
	}
	le := binary.LittleEndian
	return le.AppendUint32(le.AppendUint32(le.AppendUint32(dst, uint32(months)), uint32(days)), uint32(millis)), nil
}

// cutNumber removes a prefix and the digits after it. It stops once the number exceeds 32 bits.
func cutNumber(text []byte, prefix string) (n uint64, rest []byte, ok bool) {
	end := len(prefix)
	if len(text) < end || string(text[:end]) != prefix {
		return 0, text, false
	}
	for ; end < len(text) && text[end]-'0' <= 9 && n <= math.MaxUint32; end++ {
		n = n*10 + uint64(text[end]-'0')
	}
	return n, text[end:], end > len(prefix)
}

const castHint = `; cast the column to "string" to write it as text`

var (
	errUUID          = errors.New("the output column stores UUIDs, but the value is not a UUID" + castHint)
	errHex           = errors.New(`the output column stores bytes, but the value is not \x followed by two hexadecimal digits per byte` + castHint)
	errIntervalRange = errors.New("the format stores only intervals with whole milliseconds, up to 1,193 hours, and no negative part" + castHint)
	errInterval      = errors.New("the output column stores intervals, but the value is not an interval such as P1M2DT3.5S" + castHint)
)

func appendSpan(dst []byte, text string) ([]byte, error) {
	v, err := types.Interval.Parse(text)
	if err != nil {
		return dst, errInterval
	}
	s := v.(types.Span)
	out := dst
	for _, field := range []int64{int64(s.Months), int64(s.Days), s.Micros / 1000} {
		if field < 0 || field > math.MaxUint32 || s.Micros%1000 != 0 {
			return dst, errIntervalRange
		}
		out = binary.LittleEndian.AppendUint32(out, uint32(field))
	}
	return out, nil
}
