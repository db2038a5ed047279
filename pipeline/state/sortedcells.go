package state

import (
	"bytes"
	"encoding/binary"
	"math"
	"math/bits"

	"github.com/runink/runink/pipeline/vector"
)

// A sorted cell encodes a value so that comparing the bytes compares the values. No cell is a prefix of another. It
// consists of a tag byte, which is sortedNull or the vector.Kind with the Descending flag, followed by the value.

// Order is the order of a sorted cell. The zero value is ascending, as in vector.SortKey.
type Order byte

// The flags of an Order.
const (
	// Descending is as in vector.SortKey: NaN and null still come last.
	Descending Order = 4
	// Reversed reverses the whole order, so that null comes first.
	Reversed Order = 0x80
)

const (
	sortedNull = 8
	// In a text, a zero byte is followed by escapedZero if it is part of the text, and by endOfText otherwise.
	endOfText, escapedZero = 0, 1
	// An integer starts with zeroLength plus its number of bytes, or with the complement of that if it is negative.
	zeroLength = 0x80
)

// AppendSorted appends one value as a sorted cell.
func AppendSorted(dst []byte, v *vector.Vector, row int, order Order) []byte {
	start := len(dst)
	dst = append(dst, byte(v.Kind)|byte(order&Descending))
	switch {
	case v.IsNull(row):
		dst[start] = sortedNull
	case v.Kind == vector.Int:
		dst = appendSortedInt(appendSortedInt(dst, v.High(row)), v.N[row])
	case v.Kind == vector.Time:
		dst = appendSortedInt(appendSortedInt(dst, v.N[row]), v.High(row))
	case v.Kind == vector.Text:
		text := v.Bytes(row)
		for zero := bytes.IndexByte(text, 0); zero >= 0; zero = bytes.IndexByte(text, 0) {
			dst, text = append(append(dst, text[:zero+1]...), escapedZero), text[zero+1:]
		}
		dst = append(append(dst, text...), 0, endOfText)
	case math.IsNaN(v.Float(row)):
		dst = binary.BigEndian.AppendUint64(dst, -uint64(vector.Bit(order&Descending == 0)))
	default:
		dst = binary.BigEndian.AppendUint64(dst, uint64(v.N[row]^(v.N[row]>>63|math.MinInt64)))
	}
	if order&Descending != 0 {
		invert(dst[start+1:])
	}
	if order&Reversed != 0 {
		invert(dst[start:])
	}
	return dst
}

func invert(b []byte) {
	for i := range b {
		b[i] = ^b[i]
	}
}

func appendSortedInt(dst []byte, x int64) []byte {
	n := (bits.Len64(uint64(x^x>>63)) + 7) / 8
	dst = binary.BigEndian.AppendUint64(append(dst, byte(zeroLength+n)^byte(x>>63)), uint64(x)<<(64-8*n))
	return dst[:len(dst)-8+n]
}

func readSortedInt(data []byte, mask byte) (x int64, rest []byte) {
	n := data[0] ^ mask
	if n < zeroLength {
		x, n = -1, ^n
	}
	n -= zeroLength
	for _, b := range data[1 : 1+n] {
		x = x<<8 | int64(b^mask)
	}
	return x, data[1+n:]
}

// sortedTag returns a cell's kind or sortedNull, and the mask that undoes the inversion of its value.
func sortedTag(first byte) (kind vector.Kind, mask byte) {
	if Order(first)&Reversed != 0 {
		first, mask = ^first, 0xff
	}
	if Order(first)&Descending != 0 {
		mask = ^mask
	}
	return vector.Kind(first &^ byte(Descending)), mask
}

// ReadSorted decodes one sorted cell, appends it to v, and returns the remaining bytes.
func ReadSorted(v *vector.Vector, data []byte) []byte {
	kind, mask := sortedTag(data[0])
	row := len(v.N)
	v.Resize(row + 1)
	var high int64
	switch data = data[1:]; kind {
	case sortedNull:
		v.SetNull(row)
		return data
	case vector.Int:
		high, data = readSortedInt(data, mask)
		v.N[row], data = readSortedInt(data, mask)
	case vector.Time:
		v.N[row], data = readSortedInt(data, mask)
		high, data = readSortedInt(data, mask)
	case vector.Float:
		word := int64(binary.BigEndian.Uint64(data)) ^ int64(int8(mask))
		v.N[row], data = word^(^word>>63|math.MinInt64), data[8:]
		if math.IsNaN(v.Float(row)) {
			v.N[row] = vector.FloatWord(math.NaN())
		}
	case vector.Text:
		start := len(v.Data)
		for more := true; more; {
			zero := bytes.IndexByte(data, mask)
			more = data[zero+1]^mask == escapedZero
			v.Data, data = append(v.Data, data[:zero+vector.Bit(more)]...), data[zero+2:]
		}
		if mask != 0 {
			invert(v.Data[start:])
		}
		v.EndText(row, start)
	}
	v.Kind = kind
	v.SetHigh(row, high)
	return data
}

// SkipSorted skips the given number of sorted cells and returns the remaining bytes.
func SkipSorted(data []byte, cells int) []byte {
	for range cells {
		kind, mask := sortedTag(data[0])
		switch data = data[1:]; kind {
		case vector.Int, vector.Time:
			_, data = readSortedInt(data, mask)
			_, data = readSortedInt(data, mask)
		case vector.Float:
			data = data[8:]
		case vector.Text:
			for more := true; more; {
				zero := bytes.IndexByte(data, mask)
				more, data = data[zero+1]^mask == escapedZero, data[zero+2:]
			}
		}
	}
	return data
}

// PlainCells converts sorted cells to the encoding of AppendCells.
func PlainCells(sorted []byte) (cells []byte) {
	var v vector.Vector
	for len(sorted) > 0 {
		v.Reset(vector.Int, 0)
		sorted = ReadSorted(&v, sorted)
		cells = AppendCells(cells, []*vector.Vector{&v}, 0)
	}
	return cells
}
