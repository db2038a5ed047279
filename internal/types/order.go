package types

import (
	"bytes"
	"encoding/binary"
	"math"
	"math/big"
	"strconv"
	"time"
)

// Compare orders two values. Null equals null and comes last, and so does NaN among the floats.
func (t Type) Compare(a, b Value) int {
	var x, y [64]byte
	return bytes.Compare(t.AppendKey(x[:0], a), t.AppendKey(y[:0], b))
}

// The first byte of a key.
const (
	keyEnd = iota // of a nested value, so that a list comes before a longer one
	keyValue
	keyNull
)

// AppendKey appends bytes that are equal and ordered as the values are. No key is a prefix of another.
//
// Checkpoints hold keys, so the encoding must not change.
func (t Type) AppendKey(dst []byte, v Value) []byte {
	if v == nil {
		return append(dst, keyNull)
	}
	dst = append(dst, keyValue)
	switch v := v.(type) {
	case bool:
		return strconv.AppendBool(dst, v)
	case int64:
		return appendIntKey(dst, v)
	case *big.Int:
		biased := new(big.Int).Lsh(big.NewInt(1), 127)
		return append(dst, biased.Add(biased, v).FillBytes(make([]byte, 17))...)
	case float64:
		return appendIntKey(dst, floatRank(v))
	case string:
		if t.Kind == EnumKind {
			return appendIntKey(dst, int64(t.Index(v)))
		}
		return appendBytesKey(dst, v)
	case []byte:
		return appendBytesKey(dst, v)
	case [16]byte:
		return append(dst, v[:]...)
	case time.Time:
		return appendIntKey(appendIntKey(dst, v.Unix()), int64(v.Nanosecond()))
	case time.Duration:
		return appendIntKey(dst, int64(v))
	case Span:
		days, micros := v.length()
		return appendIntKey(appendIntKey(dst, days), micros)
	}
	for m, part := range t.elements(v) {
		dst = m.Type.AppendKey(dst, part)
	}
	return append(dst, keyEnd)
}

func appendIntKey(dst []byte, n int64) []byte {
	return binary.BigEndian.AppendUint64(dst, uint64(n)^1<<63)
}

func floatRank(f float64) int64 {
	if math.IsNaN(f) {
		return math.MaxInt64
	}
	rank := int64(math.Float64bits(math.Abs(f)))
	if f < 0 {
		return -rank
	}
	return rank
}

func appendBytesKey[T string | []byte](dst []byte, text T) []byte {
	for i := range len(text) {
		if text[i] <= 1 { // Zero is kept for the end.
			dst = append(dst, 1)
		}
		dst = append(dst, text[i])
	}
	return append(dst, 0)
}
