package parquet

import (
	"math"

	"github.com/parquet-go/parquet-go/encoding"

	"github.com/runink/runink/pipeline/format/columns"
	"github.com/runink/runink/pipeline/vector"
)

// widener converts values of 4 bytes to as many words.
type widener func(dst []uint64, src []int32)

// narrowValues are values of 4 bytes that are converted only when they are needed.
type narrowValues struct {
	values []int32
	widen  widener
}

func (n narrowValues) isSet() bool { return n.widen != nil }

// narrowValues returns count values in the plain encoding. The result is not set if they need another conversion, or if
// data is too short.
func (k *kind) narrowValues(data []byte, count int) narrowValues {
	if k.widen == nil || count < 0 || 4*count > len(data) {
		return narrowValues{}
	}
	return narrowValues{vector.Cast[int32](data)[:count], k.widen}
}

func widenedKind(k columns.Kind, widen widener) kind {
	return kind{Kind: k, load: widen.load, widen: widen}
}

func (widen widener) load(v encoding.Values, _ int) columns.Values {
	data, _ := v.Data()
	src := vector.Cast[int32](data)
	dst := vector.Allocate[uint64](len(src), len(src))
	widen(dst, src)
	return columns.Values{N: dst}
}

func widenUnsigned(dst []uint64, src []int32) {
	for i, x := range src[:len(dst)] {
		dst[i] = uint64(uint32(x))
	}
}

func widenDates(dst []uint64, src []int32) {
	for i, x := range src[:len(dst)] {
		dst[i] = uint64(columns.SecondsOfDay(int64(x)))
	}
}

func widenFloats(dst []uint64, src []int32) {
	for i, x := range src[:len(dst)] {
		dst[i] = math.Float64bits(float64(math.Float32frombits(uint32(x))))
	}
}
