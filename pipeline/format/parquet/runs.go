package parquet

import (
	"encoding/binary"
	"errors"
	"io"
	"slices"

	"github.com/parquet-go/bitpack"
)

var errWidth = errors.New("bit width exceeds 32")

// decodeRuns decodes count values in the RLE/bit-packing hybrid encoding and appends them to dst. Parquet uses this
// encoding for dictionary indexes, levels and booleans. parquet-go's decoder allocates memory for whatever length a
// run declares, whereas this decoder stops after count values even if a run is corrupt.
//
// https://github.com/apache/parquet-format/blob/master/Encodings.md#run-length-encoding--bit-packing-hybrid-rle--3
func decodeRuns[T byte | int32](dst []T, src []byte, width, count int) ([]T, error) {
	if width > 32 {
		return dst, errWidth
	}
	end := len(dst) + count
	if width == 0 { // all values are zero; some writers omit the run
		return append(dst, make([]T, count)...), nil
	}
	mask := uint64(1)<<width - 1
	dst = slices.Grow(dst, count)
	for len(dst) < end {
		head, n := binary.Uvarint(src)
		if n <= 0 {
			return dst, io.ErrUnexpectedEOF
		}
		src = src[n:]
		remaining := uint64(end - len(dst))
		if head&1 == 0 {
			size := (width + 7) / 8
			if len(src) < size {
				return dst, io.ErrUnexpectedEOF
			}
			v := T(readWord(src[:size]) & mask)
			src = src[size:]
			pos := len(dst)
			dst = dst[:pos+int(min(head>>1, remaining))]
			repeat(dst[pos:], v)
			continue
		}
		packed := src[:min(head>>1*uint64(width), uint64(len(src)))]
		src = src[len(packed):]
		n = int(min(remaining, uint64(len(packed)*8/width)))
		if n == 0 && head>>1 > 0 {
			return dst, io.ErrUnexpectedEOF
		}
		if words, ok := any(dst).([]int32); ok && len(src) >= bitpack.PaddingInt32 {
			bitpack.Unpack(words[len(dst):len(dst)+n], packed[:len(packed)+bitpack.PaddingInt32], uint(width))
			dst = dst[:len(dst)+n]
			continue
		}
		done := 0
		if levels, ok := any(&dst).(*[]byte); ok && width <= 8 {
			done = unpackBytes((*levels)[len(dst):len(dst)+n], packed, uint(width))
			dst = dst[:len(dst)+done]
		}
		for i := done; i < n; i++ {
			pos := i * width
			b := packed[pos/8:]
			if len(b) >= 8 {
				dst = append(dst, T(binary.LittleEndian.Uint64(b)>>(pos%8)&mask))
			} else {
				dst = append(dst, T(readWord(b)>>(pos%8)&mask))
			}
		}
	}
	return dst, nil
}

func repeat[T any](dst []T, v T) {
	n := min(len(dst), 32)
	for i := range dst[:n] {
		dst[i] = v
	}
	for n < len(dst) {
		n += copy(dst[n:], dst[:n])
	}
}

// unpackBytes unpacks as many groups of eight values as fit in dst, and returns the number of values. It separates the
// halves of a group, then the quarters, and then the values.
func unpackBytes(dst, packed []byte, width uint) (n int) {
	halves, quarters, values := uint64(1)<<(4*width)-1, (uint64(1)<<(2*width)-1)*(1<<32+1), (uint64(1)<<width-1)*0x0001000100010001
	for ; n+8 <= len(dst) && cap(packed) >= 8; n, packed = n+8, packed[width:] {
		w := binary.LittleEndian.Uint64(packed[:8]) // the masks discard the bytes after the group
		w = w&halves | w>>(4*width&63)&halves<<32
		w = w&quarters | w>>(2*width&63)&quarters<<16
		binary.LittleEndian.PutUint64(dst[n:], w&values|w>>(width&63)&values<<8)
	}
	return n
}

// allPresent reports whether a page's encoded definition levels are runs that mark every row as non-null.
func allPresent(levels []byte, rows int) bool {
	for rows > 0 {
		head, n := binary.Uvarint(levels)
		if n <= 0 || head&1 != 0 || n == len(levels) || levels[n] != 1 {
			return false
		}
		levels, rows = levels[n+1:], rows-int(min(head>>1, uint64(rows)))
	}
	return true
}

// readWord reads up to 8 bytes as a little-endian integer.
func readWord(b []byte) uint64 {
	var full [8]byte
	copy(full[:], b)
	return binary.LittleEndian.Uint64(full[:])
}

// deltaCount returns the number of values that the header of delta-encoded data declares, or 0 if the header is
// corrupt. The caller uses the result to reject a wrong count before parquet-go allocates memory for the values.
// https://github.com/apache/parquet-format/blob/master/Encodings.md#delta-encoding-delta_binary_packed--5
func deltaCount(data []byte) uint64 {
	var count uint64
	for range 3 { // block size, miniblocks per block, value count
		v, n := binary.Uvarint(data)
		if n <= 0 {
			return 0
		}
		count, data = v, data[n:]
	}
	return count
}
