package parquet

import (
	"encoding/binary"
	"errors"
	"io"
	"slices"
)

// This file reads the RLE/bit-packing hybrid encoding, which Parquet uses for dictionary indexes, levels and booleans.
// parquet-go's decoder allocates memory for whatever length a run declares, even a corrupt one.
//
// https://github.com/apache/parquet-format/blob/master/Encodings.md#run-length-encoding--bit-packing-hybrid-rle--3

var errWidth = errors.New("bit width exceeds 32")

// runReader splits an encoded sequence into runs.
type runReader struct {
	data      []byte
	offset    int
	width     int
	remaining int // the number of values that are still expected
}

// run is a sequence of values that are either equal or bit-packed.
type run struct {
	count    int
	isPacked bool
	offset   int    // of the packed values
	value    uint32 // unless they are packed
}

// next returns the next run, without the values beyond the expected ones. Some must remain.
func (r *runReader) next() (run, error) {
	if r.width == 0 { // All values are zero, and some writers omit the run.
		return r.take(run{}, uint64(r.remaining)), nil
	}
	head, n := binary.Uvarint(r.data[r.offset:])
	if n <= 0 {
		return run{}, io.ErrUnexpectedEOF
	}
	start, length := r.offset+n, min(head>>1, maxRows)
	available := len(r.data) - start
	if head&1 == 0 {
		size := (r.width + 7) / 8
		if available < size {
			return run{}, io.ErrUnexpectedEOF
		}
		r.offset = start + size
		return r.take(run{value: uint32(readWord(r.data[start:]) & (1<<r.width - 1))}, length), nil
	}
	size, count := int(length)*r.width, 8*length
	if size > available {
		size, count = available, uint64(available*8/r.width)
	}
	if count == 0 && length > 0 {
		return run{}, io.ErrUnexpectedEOF
	}
	r.offset = start + size
	return r.take(run{isPacked: true, offset: start}, count), nil
}

func (r *runReader) take(x run, count uint64) run {
	x.count = int(min(count, uint64(r.remaining)))
	r.remaining -= x.count
	return x
}

// packedValue returns value i of a bit-packed sequence.
func packedValue(packed []byte, width, i int) uint32 {
	bit := i * width
	return uint32(readWord(packed[bit>>3:]) >> (bit & 7) & (1<<(width&63) - 1))
}

// decodeRuns appends count values of at most 8 bits to dst.
func decodeRuns(dst, src []byte, width, count int) ([]byte, error) {
	dst = slices.Grow(dst, count)
	for r := (runReader{data: src, width: width, remaining: count}); r.remaining > 0; {
		x, err := r.next()
		if err != nil {
			return dst, err
		}
		out := dst[len(dst) : len(dst)+x.count]
		dst = dst[:len(dst)+x.count]
		if !x.isPacked {
			repeat(out, byte(x.value))
			continue
		}
		for i := unpackBytes(out, src[x.offset:], uint(width)); i < len(out); i++ {
			out[i] = byte(packedValue(src[x.offset:], width, i))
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

// readWord reads up to 8 bytes as a little-endian integer.
func readWord(b []byte) uint64 {
	if len(b) >= 8 {
		return binary.LittleEndian.Uint64(b)
	}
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
