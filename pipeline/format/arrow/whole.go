package arrow

import (
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/runink/runink/pipeline/format/columns"
	"github.com/runink/runink/pipeline/vector"
)

// wholeValues copies the rows [from, to) of an array at once. It returns nil if they must be read one at a time.
func wholeValues(a arrow.Array, from, to int) *columns.Values {
	if a.NullN() > 0 || from == to {
		return nil
	}
	switch a := a.(type) {
	case *array.Int64:
		return wordsOf(a.Values()[from:to])
	case *array.Float64:
		return wordsOf(a.Values()[from:to])
	case *array.Timestamp:
		if a.DataType().(*arrow.TimestampType).Unit == arrow.Second { // Vectors use such numbers as they are, so infinities need converting.
			return nil
		}
		return wordsOf(a.Values()[from:to])
	case *array.String:
		return stringsOf(a, from, to)
	}
	return nil
}

func wordsOf[T ~int64 | float64](values []T) *columns.Values {
	return &columns.Values{N: slices.Clone(vector.Cast[uint64](values))}
}

func stringsOf(a *array.String, from, to int) *columns.Values {
	offsets := a.ValueOffsets()[from : to+1]
	first, size := offsets[0], offsets[to-from]-offsets[0]
	if size == 0 || size > vector.MaxText || !slices.IsSorted(offsets) {
		return nil
	}
	v := &columns.Values{Data: slices.Clone(a.Data().Buffers()[2].Bytes()[first : first+size]), Offsets: make([]uint32, len(offsets))}
	for i, offset := range offsets {
		v.Offsets[i] = uint32(offset - first)
	}
	v.ValidUTF8 = columns.AllValidUTF8(v.Data, v.Offsets)
	return v
}
