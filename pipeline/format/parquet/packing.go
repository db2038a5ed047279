package parquet

import (
	"encoding/binary"
	"slices"
)

// leastRun is how often a value must repeat to be written as a run. A short run saves little, and it ends the
// packed bits, which readers decode faster.
const leastRun = 24

// appendRuns appends numbers of some bits as the function runs reads them.
func appendRuns[T byte | uint16](dst []byte, values []T, width int) []byte {
	from := 0
	for at := 0; at < len(values); {
		end := at + 1
		for end < len(values) && values[end] == values[at] {
			end++
		}
		if end-at < leastRun {
			at += 8 // bits are packed in groups of 8 numbers, so a run begins only behind one
			continue
		}
		dst = appendRun(appendPacked(dst, values[from:at], width), uint16(values[at]), end-at, width)
		from, at = end, end
	}
	return appendPacked(dst, values[from:], width)
}

func appendRun(dst []byte, value uint16, count, width int) []byte {
	dst = append(binary.AppendUvarint(dst, uint64(count)<<1), byte(value))
	if width > 8 {
		dst = append(dst, byte(value>>8))
	}
	return dst
}

// appendPacked appends groups of 8 numbers. The last group is filled with zeros.
func appendPacked[T byte | uint16](dst []byte, values []T, width int) []byte {
	if len(values) == 0 {
		return dst
	}
	groups := (len(values) + 7) / 8
	dst = binary.AppendUvarint(dst, uint64(groups)<<1|1)
	end := len(dst) + groups*width
	dst = appendBits(dst, values, width)
	return append(dst, make([]byte, end-len(dst))...)
}

// appendBits appends numbers of at most 16 bits without gaps, from the lowest bit of a byte on.
func appendBits[T byte | uint16 | uint64](dst []byte, values []T, width int) []byte {
	at, size := len(dst), (len(values)*width+7)/8
	dst = slices.Grow(dst, size+8)
	out, w := dst[at:at+size+8], uint(width)
	var held uint64
	var count uint // bits in held, fewer than 8 between the rounds
	for ; len(values) >= 3; values = values[3:] {
		held |= (uint64(values[0]) | uint64(values[1])<<(w&63) | uint64(values[2])<<(2*w&63)) << (count & 63)
		binary.LittleEndian.PutUint64(out, held)
		count += 3 * w
		out, held, count = out[count/8:], held>>(count&56), count%8
	}
	for _, x := range values {
		held, count = held|uint64(x)<<count, count+w
	}
	binary.LittleEndian.PutUint64(out, held)
	return dst[:at+size]
}
