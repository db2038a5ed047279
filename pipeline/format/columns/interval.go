package columns

import (
	"encoding/binary"
	"errors"
	"math"

	"github.com/runink/runink/internal/types"
)

// PackedIntervals is a reading of the 12 bytes in which Parquet and Avro store months, days and milliseconds.
type PackedIntervals bool

const (
	// UnsignedIntervals follows both specifications.
	UnsignedIntervals PackedIntervals = false
	// SignedIntervals has months and days in two's complement, but no negative time. DuckDB reads Parquet in this way.
	SignedIntervals PackedIntervals = true
)

var (
	errInterval      = errors.New("the output column stores intervals, but the value is not an interval such as P1M2DT3.5S" + castHint)
	errIntervalTime  = errors.New("the format stores only intervals whose hours, minutes and seconds are whole milliseconds, from 0 to 1,193 hours" + castHint)
	errNegativeCount = errors.New("the format stores no intervals with negative months or days" + castHint)
)

// count decodes months or days.
func (p PackedIntervals) count(word uint32) int64 {
	if p == SignedIntervals {
		return int64(int32(word))
	}
	return int64(word)
}

// AppendText appends the text of a packed interval.
func (p PackedIntervals) AppendText(dst, b []byte) []byte {
	word := func(i int) uint32 { return binary.LittleEndian.Uint32(b[i:]) }
	return AppendInterval(dst, p.count(word(0)), p.count(word(4)), float64(word(8))/1e3)
}

// Pack is the inverse of AppendText. It moves nothing between the parts, because a day is not always 24 hours.
func (p PackedIntervals) Pack(dst, text []byte) ([]byte, error) {
	months, days, micros, ok := parsePackedText(text)
	if !ok {
		v, err := types.Interval.Parse(string(text))
		if err != nil {
			return dst, errInterval
		}
		s := v.(types.Span)
		months, days, micros = int64(s.Months), int64(s.Days), s.Micros
	}
	switch {
	case micros < 0 || micros/1000 > math.MaxUint32 || micros%1000 != 0:
		return dst, errIntervalTime
	case p == UnsignedIntervals && min(months, days) < 0:
		return dst, errNegativeCount
	case p.count(uint32(months)) != months || p.count(uint32(days)) != days:
		return dst, errInterval
	}
	le := binary.LittleEndian
	return le.AppendUint32(le.AppendUint32(le.AppendUint32(dst, uint32(months)), uint32(days)), uint32(micros/1000)), nil
}

// parsePackedText reads the text of UnsignedIntervals, whose months and days can exceed those of a types.Span.
func parsePackedText(text []byte) (months, days, micros int64, ok bool) {
	months, rest, hasMonths := cutNumber(text, "P")
	days, rest, hasDays := cutNumber(rest, "M")
	seconds, rest, hasSeconds := cutNumber(rest, "DT")
	micros = seconds * types.Second
	if fraction, after, ok := cutNumber(rest, "."); ok && len(rest)-len(after) <= len(".999") {
		digits := len(rest) - len(after) - len(".")
		micros += fraction * int64(math.Pow10(6-digits))
		rest = after
	}
	return months, days, micros, hasMonths && hasDays && hasSeconds && string(rest) == "S"
}

// cutNumber removes a prefix and the digits after it. It stops once the number exceeds 32 bits.
func cutNumber(text []byte, prefix string) (n int64, rest []byte, ok bool) {
	end := len(prefix)
	if len(text) < end || string(text[:end]) != prefix {
		return 0, text, false
	}
	for ; end < len(text) && text[end]-'0' <= 9 && n <= math.MaxUint32; end++ {
		n = n*10 + int64(text[end]-'0')
	}
	return n, text[end:], end > len(prefix)
}
