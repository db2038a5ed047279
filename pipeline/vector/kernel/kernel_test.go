package kernel

import (
	"bytes"
	"encoding/binary"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/klauspost/compress/snappy"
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
func agree[T byte | int32 | int64 | uint64](t *testing.T, name string, input []T, run func(s set, out []T) []T) {
	t.Helper()
	const margin = 128
	guard := slices.Repeat([]T{77}, margin)
	memory := slices.Concat(guard, input, guard)
	got, want := run(fastest, memory[margin:margin+len(input)]), run(plain, slices.Clone(input))
	if !slices.Equal(got, want) {
		t.Errorf("%s: got %v, want %v", name, got, want)
	}
	if !slices.Equal(memory[:margin], guard) || !slices.Equal(memory[margin+len(input):], guard) {
		t.Errorf("%s has written outside its values", name)
	}
}

// FuzzSnappy decodes data both as a block and after compressing it, once as it is and once as a column of numbers.
func FuzzSnappy(f *testing.F) {
	var periods []byte
	for n := 1; n < 70; n++ {
		for length := range 9 {
			periods = append(periods, bytes.Repeat([]byte(strings.Repeat("x", n-1)+string(rune('0'+n+length))), 2+11*length/n)...)
		}
	}
	noise := make([]byte, 3000)
	_, _ = rand.NewChaCha8([32]byte{}).Read(noise) // It never fails.
	for _, data := range [][]byte{nil, periods, noise, slices.Concat(noise, periods, noise[:200])} {
		f.Add(data, uint16(len(data)/3), byte(1))
		f.Add(snappy.Encode(nil, data), uint16(0), byte(0))
	}
	f.Fuzz(func(t *testing.T, data []byte, at uint16, damage byte) {
		var numbers []byte
		for _, b := range data {
			numbers = binary.LittleEndian.AppendUint64(numbers, uint64(b)*uint64(at))
		}
		for _, block := range [][]byte{slices.Clone(data), snappy.Encode(nil, data), snappy.Encode(nil, numbers)} {
			agreeOnSnappy(t, block)
			if len(block) > 0 {
				block[int(at)%len(block)] ^= damage
				agreeOnSnappy(t, block)
				agreeOnSnappy(t, block[:int(at)%len(block)])
			}
		}
	})
}

func agreeOnSnappy(t *testing.T, block []byte) {
	t.Helper()
	size, _ := binary.Uvarint(block)
	agree(t, "snappy", make([]byte, size%(1<<20)), func(s set, out []byte) []byte {
		if s.snappy(out, block) != nil {
			return []byte("invalid")
		}
		return out
	})
}
