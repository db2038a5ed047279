package state

import (
	"encoding/binary"

	"github.com/runink/runink/pipeline/vector"
)

// A cell is one value of a key or of a row that is kept: a byte with its vector.Kind and these flags, then the value.
const (
	kindMask = 3
	isNull   = 4
	hasHigh  = 8
)

// AppendCells appends one row of some columns. Equal rows give equal bytes, if floats are canonical.
func AppendCells(dst []byte, columns []*vector.Vector, row int) []byte {
	for _, v := range columns {
		tag, high := byte(v.Kind), v.High(row)
		switch {
		case v.IsNull(row):
			dst = append(dst, tag|isNull)
		case v.Kind == vector.Text:
			text := v.Bytes(row)
			dst = append(binary.AppendUvarint(append(dst, tag), uint64(len(text))), text...)
		case high != 0:
			dst = binary.AppendVarint(binary.AppendVarint(append(dst, tag|hasHigh), v.N[row]), high)
		default:
			dst = binary.AppendVarint(append(dst, tag), v.N[row])
		}
	}
	return dst
}

// ReadCells adds a row to some columns, and returns the bytes behind it.
func ReadCells(columns []*vector.Vector, data []byte) []byte {
	for _, v := range columns {
		tag, row := data[0], len(v.N)
		v.Kind, data = vector.Kind(tag&kindMask), data[1:]
		switch v.Resize(row + 1); {
		case tag&isNull != 0:
			v.SetNull(row)
		case v.Kind == vector.Text:
			size, n := binary.Uvarint(data)
			v.SetBytes(row, data[n:][:size])
			data = data[n+int(size):]
		default:
			if v.N[row], data = Varint(data); tag&hasHigh != 0 {
				var high int64
				high, data = Varint(data)
				v.SetHigh(row, high)
			}
		}
	}
	return data
}

// SkipCells returns the bytes behind so many cells.
func SkipCells(data []byte, cells int) []byte {
	for range cells {
		tag := data[0]
		switch data = data[1:]; {
		case tag&isNull != 0:
		case vector.Kind(tag&kindMask) == vector.Text:
			size, n := binary.Uvarint(data)
			data = data[n+int(size):]
		default:
			if _, data = Varint(data); tag&hasHigh != 0 {
				_, data = Varint(data)
			}
		}
	}
	return data
}

// Varint returns the number at the start of some bytes, and those behind it.
func Varint(data []byte) (int64, []byte) {
	x, n := binary.Varint(data)
	return x, data[n:]
}

// Empty makes a batch one of so many columns of its own, without rows, for ReadCells.
func Empty(b *vector.Batch, columns int) {
	b.Reset(columns, 0)
	for i := range columns {
		b.Own(i).Reset(vector.Int, 0)
	}
}
