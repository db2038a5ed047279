package vector

import (
	"bytes"
	"encoding/binary"
)

// Gather sets dst[i] to src[rows[i]], and returns dst with the length of rows.
func Gather[T any](dst, src []T, rows []int32) []T {
	dst = Sized(dst, len(rows))
	for i, k := range rows {
		dst[i] = src[k]
	}
	return dst
}

// Pick sets the vector to the given rows of src. It borrows the string data of src.
func (v *Vector) Pick(src *Vector, rows []int32) {
	v.Reset(src.Kind, len(rows))
	v.BorrowData(src.Data)
	Gather(v.N, src.N, rows)
	if len(src.Hi) > 0 {
		v.Hi = Gather(v.Hi, src.Hi, rows)
	}
	if len(src.Null) > 0 {
		v.Null = Gather(v.Null, src.Null, rows)
	}
}

// PickOrNull is like Pick, but a negative row index produces a null.
func (v *Vector) PickOrNull(src *Vector, rows []int32) {
	v.Reset(src.Kind, len(rows))
	v.BorrowData(src.Data)
	for i, k := range rows {
		if k < 0 || src.IsNull(int(k)) {
			v.SetNull(i)
		} else {
			v.N[i] = src.N[k]
		}
	}
	for i := 0; i < len(rows) && len(src.Hi) > 0; i++ {
		if !v.IsNull(i) {
			v.SetHigh(i, src.Hi[rows[i]])
		}
	}
}

// Slice sets the vector to the rows [from, to) of src. It borrows the memory of src.
func (v *Vector) Slice(src *Vector, from, to int) {
	v.Reset(src.Kind, 0)
	v.BorrowWords(src.N[from:to])
	v.BorrowData(src.Data)
	if len(src.Hi) > 0 {
		v.Hi = append(v.Hi, src.Hi[from:to]...)
	}
	if len(src.Null) > 0 {
		v.Null = append(v.Null, src.Null[from:to]...)
	}
}

// Append appends copies of the given rows of src, or of all rows if rows is nil.
func (v *Vector) Append(src *Vector, rows []int32) {
	oldLen := len(v.N)
	v.Kind = src.Kind
	v.N = appendRows(v.N, src.N, rows)
	v.Hi = appendOptional(v.Hi, src.Hi, rows, oldLen, len(v.N))
	v.Null = appendOptional(v.Null, src.Null, rows, oldLen, len(v.N))
	switch spans := v.N[oldLen:]; {
	case v.Kind != Text:
	case AreShared(spans, src.Data):
		if !bytes.HasSuffix(v.Data, src.Data) {
			v.Data = append(v.Data, src.Data...)
		}
		shiftSpans(spans, len(v.Data)-len(src.Data))
	default:
		v.Data = OwnTexts(v.Data, spans, src.Data)
	}
}

// maxSharedText limits the mean length of shared strings. Memory is counted by Vector.Size, and a spill or a sink
// stores each string again, so sharing must not hide too much.
const maxSharedText = 32

// AreShared reports whether spans refer to the same short strings so often that all of data should be copied instead of
// each string. This is the case for a column that was loaded from a dictionary.
func AreShared(spans []int64, data []byte) bool {
	limit := maxSharedText * len(spans)
	if 2*len(data) > limit {
		return false
	}
	size := 0
	for _, w := range spans {
		size += int(w & MaxText)
	}
	return 2*len(data) < size && size <= limit
}

func shiftSpans(spans []int64, bytes int) {
	for i := range spans {
		spans[i] += Span(bytes, 0)
	}
}

func appendRows[T any](dst, src []T, rows []int32) []T {
	oldLen := len(dst)
	if rows == nil {
		dst = extended(dst, len(src))
		copy(dst[oldLen:], src)
		return dst
	}
	dst = extended(dst, len(rows))
	Gather(dst[oldLen:], src, rows)
	return dst
}

func appendOptional[T any](dst, src []T, rows []int32, oldLen, n int) []T {
	switch {
	case len(src) > 0:
		return appendRows(Grown(dst, oldLen), src, rows)
	case len(dst) > 0:
		return Grown(dst, n)
	}
	return dst
}

// OwnTexts copies the strings that spans refer to from data to the end of dst, and updates the spans to refer to
// dst.
func OwnTexts(dst []byte, spans []int64, data []byte) []byte {
	if len(spans) == 0 {
		return dst
	}
	size, first, gaps := 0, int(spans[0]>>lengthBits), 0
	for _, w := range spans {
		gaps |= int(w>>lengthBits) ^ (first + size)
		size += int(w & MaxText)
	}
	offset := len(dst)
	dst = extended(dst, size)
	if gaps == 0 { // The strings are adjacent, as they are after a shuffle or a spill.
		copy(dst[offset:], data[first:first+size])
		shiftSpans(spans, offset-first)
		return dst
	}
	var padded [256 + 16]byte // lets the last strings of a small dictionary take the fast path too
	if len(data) <= 256 && len(spans) >= 32 {
		copy(padded[:], data)
		data = padded[:]
	}
	for i, w := range spans {
		from, n := int(w>>lengthBits), int(w&MaxText)
		// A fixed 16-byte copy is faster than a call that copies fewer bytes. Later strings overwrite the excess.
		if n <= 16 && from+16 <= len(data) && offset+16 <= len(dst) {
			*(*[16]byte)(dst[offset:]) = [16]byte(data[from:])
		} else {
			copy(dst[offset:], data[from:from+n])
		}
		spans[i] = Span(offset, n)
		offset += n
	}
	return dst
}

// loadShortText returns the n bytes at offset from as a little-endian word. n must be at most 8.
func loadShortText(data []byte, from, n int) uint64 {
	if from+8 <= len(data) {
		return binary.LittleEndian.Uint64(data[from:]) & (1<<(8*uint(n)) - 1)
	}
	return loadBytewise(data[from : from+n])
}

func loadBytewise(b []byte) (w uint64) {
	for i, c := range b {
		w |= uint64(c) << (8 * i)
	}
	return w
}
