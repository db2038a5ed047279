package kernel

import (
	"bytes"
	"math"
	"slices"
	"testing"
)

// FuzzKernels compares the kernels of this CPU with their plain forms. Each byte of data gives a row.
func FuzzKernels(f *testing.F) {
	f.Add([]byte("a column of rows, whose number is no multiple of eight"), int64(1), int64(100), int64(110))
	f.Add(bytes.Repeat([]byte{1, 3, 255, 7, 9, 11, 13, 15, 17, 128, 0}, 40), int64(math.MaxInt64/77), int64(5), int64(-5))
	f.Add(bytes.Repeat([]byte{0}, 16), int64(-1), int64(math.MinInt64), int64(math.MaxInt64))
	f.Add([]byte{}, int64(0), int64(0), int64(0))
	f.Fuzz(func(t *testing.T, data []byte, factor, low, high int64) {
		var (
			words   []int64
			codes   []int32
			present []byte
		)
		for _, b := range data {
			words = append(words, int64(b)*factor)
			codes = append(codes, int32(int64(b)*factor))
			present = append(present, b&1)
		}
		n := bytes.Count(present, []byte{1})
		agree(t, "spreadCodes", codes, func(s set, out []int32) []int32 { s.spreadCodes(out, n, present, int32(low)); return out })
		agree(t, "spreadWords", words, func(s set, out []int64) []int64 { s.spreadWords(out, n, present); return out })
		agree(t, "selectRange", codes, func(s set, out []int32) []int32 { return out[:s.selectRange(out, words, low, high)] })
		agree(t, "widen", make([]uint64, len(codes)), func(s set, out []uint64) []uint64 { s.widen(out, codes); return out })
		agree(t, "maxCode", codes, func(s set, out []int32) []int32 { return []int32{int32(s.maxCode(out))} })
	})
}

// agree runs a kernel in both forms on a copy of input, between values that it must not change.
func agree[T int32 | int64 | uint64](t *testing.T, name string, input []T, run func(s set, out []T) []T) {
	t.Helper()
	guard := slices.Repeat([]T{77}, 8)
	memory := slices.Concat(guard, input, guard)
	got, want := run(fastest, memory[8:8+len(input)]), run(plain, slices.Clone(input))
	if !slices.Equal(got, want) {
		t.Errorf("%s: got %v, want %v", name, got, want)
	}
	if !slices.Equal(memory[:8], guard) || !slices.Equal(memory[8+len(input):], guard) {
		t.Errorf("%s has written outside its values", name)
	}
}
