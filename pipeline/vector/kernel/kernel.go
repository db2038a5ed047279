// Package kernel holds the inner loops that use vector instructions where the CPU has them.
//
// Each has a plain form in this file, which defines its result. tools/kernels generates the assembly.
package kernel

import (
	"encoding/binary"
	"fmt"

	"github.com/klauspost/compress/snappy"
)

// set holds an implementation of each kernel.
type set struct {
	spreadCodes func(values []int32, n int, present []byte, null int32)
	spreadWords func(values []int64, n int, present []byte)
	selectRange func(dst []int32, words []int64, low, high int64) int
	widen       func(dst []uint64, src []int32)
	maxCode     func(codes []int32) uint32
	snappy      func(dst, src []byte) error
}

var (
	plain = set{
		spreadCodes: spread[int32], selectRange: selectRange, widen: widen, maxCode: maxCode, snappy: decodeSnappy,
		spreadWords: func(values []int64, n int, present []byte) { spread(values, n, present, 0) },
	}
	fastest = plain
)

// SpreadCodes moves the first n values to the rows that are present, and sets the other rows to null. present has a 0 or
// 1 for each row, and n of them are 1.
func SpreadCodes(values []int32, n int, present []byte, null int32) {
	fastest.spreadCodes(values, n, present[:len(values)], null)
}

// SpreadWords is like SpreadCodes, with 0 for a null.
func SpreadWords(values []int64, n int, present []byte) {
	fastest.spreadWords(values, n, present[:len(values)])
}

// SelectRange returns the positions of the words from low to high, inclusive. The range may wrap around. dst must have
// room for all positions.
func SelectRange(dst []int32, words []int64, low, high int64) []int32 {
	return dst[:fastest.selectRange(dst[:len(words)], words, low, high)]
}

// Widen fills dst with the sign-extended values of src.
func Widen(dst []uint64, src []int32) { fastest.widen(dst, src[:len(dst)]) }

// MaxCode returns the greatest code as an unsigned number, or 0 if there is none.
func MaxCode(codes []int32) uint32 { return fastest.maxCode(codes) }

// DecodeSnappy decompresses a Snappy block, whose content must have the size of dst.
func DecodeSnappy(dst, src []byte) error { return fastest.snappy(dst, src) }

func decodeSnappy(dst, src []byte) error {
	n, err := snappy.DecodedLen(src)
	if err != nil {
		return err
	}
	if n != len(dst) {
		return fmt.Errorf("the block has %d bytes instead of %d", n, len(dst))
	}
	_, err = snappy.Decode(dst, src)
	return err
}

func spread[T int32 | int64](values []T, n int, present []byte, null T) {
	const eightPresent = 0x0101010101010101
	for end := len(values); end > n; {
		if end >= 8 && binary.LittleEndian.Uint64(present[end-8:]) == eightPresent {
			end, n = end-8, n-8
			block := [8]T(values[n:])
			*(*[8]T)(values[end:]) = block
			continue
		}
		start := max(end-8, 0)
		n = spreadRows(values[:end], start, n, present, null)
		end = start
	}
}

// spreadRows spreads only the rows from start on, and returns the number of values that remain for earlier rows.
func spreadRows[T int32 | int64](values []T, start, n int, present []byte, null T) int {
	for row := len(values) - 1; row >= start; row-- { // without branches, because nulls are unpredictable
		n -= int(present[row])
		values[row] = null ^ (values[n]^null)&-T(present[row])
	}
	return n
}

func selectRange(dst []int32, words []int64, low, high int64) int {
	return selectRows(dst, 0, words, 0, low, high)
}

// selectRows tests the rows from start on, after n rows have been selected.
func selectRows(dst []int32, n int, words []int64, start int, low, high int64) int {
	for row := start; row < len(words); row++ {
		dst[n] = int32(row)
		if uint64(words[row]-low) <= uint64(high-low) {
			n++
		}
	}
	return n
}

func widen(dst []uint64, src []int32) {
	for i, x := range src {
		dst[i] = uint64(int64(x))
	}
}

func maxCode(codes []int32) (greatest uint32) {
	for _, code := range codes {
		greatest = max(greatest, uint32(code))
	}
	return greatest
}
