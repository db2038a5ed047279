package shuffle

import (
	"math/bits"
	"sync"

	"github.com/runink/runink/pipeline/vector"
)

// Every shuffled byte is written, read, checksummed twice and usually encrypted twice, so the columns are packed by
// frame of reference.
//
// All parts of the encoding are padded to whole words, in the machine's byte order. (Both architectures are
// little-endian.) The columns start with their number, and each column with a word that holds its flags and its kind.
// Then come its string data, low words, high words and null flags, as far as it has them. The low words of a string
// column are the lengths, and include the offsets if its rows share their strings. A list of words consists of its
// minimum, the width of the differences in bytes, and the differences.
const (
	flagPresent = 1 << iota
	flagHigh
	flagNulls
	kindShift = iota
	// flagShared follows the kind. Such a column stores a small dictionary once; see vector.AreShared.
	flagShared = 1 << (kindShift + 8)
)

var wordBuffers = sync.Pool{New: func() any { return new([]int64) }}

// grow extends dst by n elements and padding, and returns those elements.
func grow[T any](dst []byte, n, width int) ([]byte, []T) {
	start := len(dst)
	dst = append(dst, make([]byte, (n*width+7)&^7)...)
	return dst, vector.Cast[T](dst[start:])[:n]
}

func appendWords(dst []byte, words ...int64) []byte { return append(dst, vector.Cast[byte](words)...) }

// appendColumns appends the given rows of b, of which there must be at least one.
func appendColumns(dst []byte, b *vector.Batch, rows []int32) []byte {
	buf := wordBuffers.Get().(*[]int64)
	defer wordBuffers.Put(buf)
	parts := wordBuffers.Get().(*[]int64)
	defer wordBuffers.Put(parts)
	isRange := isConsecutive(rows)
	selected := func(words []int64) []int64 {
		if isRange {
			return words[rows[0]:][:len(rows)]
		}
		*buf = vector.Gather(*buf, words, rows)
		return *buf
	}
	dst = appendWords(dst, int64(len(b.Cols)))
	for _, v := range b.Cols {
		if v == nil {
			dst = appendWords(dst, 0)
			continue
		}
		header := int64(flagPresent | flagHigh*min(len(v.Hi), 1) | flagNulls*min(len(v.Null), 1) | int(v.Kind)<<kindShift)
		switch words := selected(v.N); {
		case v.Kind != vector.Text:
			dst = pack(appendWords(dst, header), words)
		case vector.AreShared(words, v.Data):
			dst = appendShared(appendWords(dst, header|flagShared), words, v.Data, parts)
		default:
			*parts = append((*parts)[:0], words...)
			dst = appendTexts(appendWords(dst, header), *parts, v.Data)
		}
		if len(v.Hi) > 0 {
			dst = pack(dst, selected(v.Hi))
		}
		if len(v.Null) > 0 {
			var nulls []bool
			dst, nulls = grow[bool](dst, len(rows), 1)
			vector.Gather(nulls, v.Null, rows)
		}
	}
	return dst
}

// appendTexts appends each string, and then the lengths. It overwrites spans.
func appendTexts(dst []byte, spans []int64, data []byte) []byte {
	start := len(dst)
	dst = vector.OwnTexts(appendWords(dst, 0), spans, data)
	vector.Cast[int64](dst[start : start+8])[0] = int64(len(dst) - start - 8)
	dst = append(dst, make([]byte, -len(dst)&7)...)
	for i := range spans {
		spans[i] &= vector.MaxText
	}
	return pack(dst, spans)
}

// appendShared appends data, and then the offset and the length of each span in one number.
func appendShared(dst []byte, spans []int64, data []byte, buf *[]int64) []byte {
	dst = append(appendWords(dst, int64(len(data))), data...)
	dst = append(dst, make([]byte, -len(dst)&7)...)
	*buf = vector.Sized(*buf, len(spans))
	numbers, shift := *buf, sharedShift(data)
	for i, w := range spans {
		offset, length := vector.Unspan(w)
		numbers[i] = int64(length<<shift | offset)
	}
	return pack(dst, numbers)
}

// sharedShift returns the number of bits that an offset in data needs.
func sharedShift(data []byte) int { return bits.Len(uint(len(data))) & 63 }

// toSpans converts the numbers that were stored for a string column.
func toSpans(words []int64, data []byte, isShared bool) {
	if isShared {
		shift := sharedShift(data)
		for i, w := range words {
			words[i] = vector.Span(int(w&(1<<shift-1)), int(w>>shift))
		}
		return
	}
	offset := 0
	for i, length := range words {
		words[i] = vector.Span(offset, int(length))
		offset += int(length)
	}
}

func isConsecutive(rows []int32) bool {
	for i, row := range rows {
		if row != rows[0]+int32(i) {
			return false
		}
	}
	return true
}

// bounds returns the least and the greatest word. It keeps two of each, because every comparison waits for the one before.
func bounds(words []int64) (low, high int64) {
	low, high = words[0], words[0]
	otherLow, otherHigh := words[len(words)-1], words[len(words)-1]
	for i := 1; i < len(words); i += 2 {
		a, b := words[i-1], words[i]
		low, high, otherLow, otherHigh = min(low, a), max(high, a), min(otherLow, b), max(otherHigh, b)
	}
	return min(low, otherLow), max(high, otherHigh)
}

func pack(dst []byte, words []int64) []byte {
	low, high := bounds(words)
	switch span := uint64(high - low); {
	case span == 0:
		return appendWords(dst, low, 0)
	case span < 1<<8:
		return packAs[uint8](dst, words, low, 1)
	case span < 1<<16:
		return packAs[uint16](dst, words, low, 2)
	case span < 1<<32:
		return packAs[uint32](dst, words, low, 4)
	}
	return appendWords(appendWords(dst, 0, 8), words...)
}

type difference interface{ uint8 | uint16 | uint32 }

func packAs[T difference](dst []byte, words []int64, low int64, width int) []byte {
	dst, packed := grow[T](appendWords(dst, low, int64(width)), len(words), width)
	for i, w := range words[:len(packed)] {
		packed[i] = T(w - low)
	}
	return dst
}

// columnReader reads what appendColumns wrote.
type columnReader struct{ rest []byte }

func (r *columnReader) bytes(n int) []byte {
	taken := r.rest[:n]
	r.rest = r.rest[(n+7)&^7:]
	return taken
}

func (r *columnReader) word() int64 { return vector.Cast[int64](r.bytes(8))[0] }

// readColumns sets b to n rows. Its strings refer to src.
func readColumns(b *vector.Batch, src []byte, n int) {
	r := columnReader{src}
	b.Reset(int(r.word()), n)
	for i := range b.Cols {
		header := r.word()
		if header&flagPresent == 0 {
			continue
		}
		v := b.Own(i)
		v.Reset(vector.Kind(header>>kindShift), n)
		if v.Kind == vector.Text {
			v.BorrowData(r.bytes(int(r.word())))
		}
		r.unpack(v.N)
		if v.Kind == vector.Text {
			toSpans(v.N, v.Data, header&flagShared != 0)
		}
		if header&flagHigh != 0 {
			v.Hi = vector.Sized(v.Hi, n)
			r.unpack(v.Hi)
		}
		if header&flagNulls != 0 {
			v.Null = append(v.Null, vector.Cast[bool](r.bytes(n))...)
		}
	}
}

func (r *columnReader) unpack(words []int64) {
	low, width := r.word(), int(r.word())
	switch packed := r.bytes(width * len(words)); width {
	case 0:
		for i := range words {
			words[i] = low
		}
	case 1:
		unpackFrom[uint8](words, packed, low)
	case 2:
		unpackFrom[uint16](words, packed, low)
	case 4:
		unpackFrom[uint32](words, packed, low)
	default:
		copy(words, vector.Cast[int64](packed))
	}
}

func unpackFrom[T difference](words []int64, packed []byte, low int64) {
	for i, d := range vector.Cast[T](packed)[:len(words)] {
		words[i] = low + int64(d)
	}
}
