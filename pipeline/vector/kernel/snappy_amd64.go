package kernel

import "encoding/binary"

// snappyTables is read by the assembly; tools/kernels repeats its layout.
type snappyTables struct {
	// These are indexed by the distance of a copy, up to farDistance. fromRecent is the shuffle that repeats the last
	// bytes of output, and laterBytes the one that continues such a block. fromMemory masks the bytes that were loaded.
	fromRecent, fromMemory, laterBytes [farDistance + 1][16]byte
	// shifts has the shuffle that shifts a block left by 16-i bytes at index i, and right by i bytes at index 16+i.
	shifts [3 * 16]byte
	// elements describes each tag. The distance of a copy is offset plus the masked bytes after the tag. A literal has a
	// distance that passes all checks, and a rare element has none.
	elements [256]struct {
		length, offset uint16
		mask           uint32
	}
}

var snappyTable snappyTables

// The kinds of element, in the low bits of a tag.
const (
	snappyLiteral = iota
	snappyCopy1
	snappyCopy2
)

// farDistance is the shortest distance whose bytes are not in a register.
const farDistance = 17

// maxShortLiteral is the longest literal whose length is in its tag.
const maxShortLiteral = 60

func (t *snappyTables) fill() {
	for tag := range uint16(256) {
		switch e := &t.elements[tag]; {
		case tag&3 == snappyLiteral && tag>>2 < maxShortLiteral:
			e.length, e.offset = tag>>2+1, farDistance
		case tag&3 == snappyCopy1:
			e.length, e.offset, e.mask = tag>>2&7+4, tag>>5<<8, 0xff
		case tag&3 == snappyCopy2:
			e.length, e.mask = tag>>2+1, 0xffff
		}
	}
	const zero = 0x80 // in a shuffle
	for i := range 16 {
		for n := 1; n < farDistance; n++ {
			t.fromRecent[n][i], t.laterBytes[n][i] = byte(16-n+i%n), byte((16+i)%n)
		}
		t.fromRecent[farDistance][i], t.fromMemory[farDistance][i] = zero, 0xff
		t.shifts[i], t.shifts[16+i], t.shifts[32+i] = zero, byte(i), zero
	}
}

// If the loop for words stops within minWordRun bytes, the general loop decodes more and more bytes before the next try.
const (
	minWordRun = 256
	maxBackoff = 16 << 10
)

// snappyBlocks leaves anything that it cannot decode to the library, which then reports the error.
func snappyBlocks(dst, src []byte) error {
	const margin = 80 // The assembly reads and writes whole blocks.
	size, s := binary.Uvarint(src)
	d, ok := 0, s > 0 && s <= binary.MaxVarintLen32 && size == uint64(len(dst))
	dstLimit, srcLimit := len(dst)-margin, len(src)-margin
	for backoff := 1; ok && s < len(src); {
		if d >= farDistance && d < dstLimit && s < srcLimit {
			before := d
			// The loop writes at most four times as many bytes as it reads.
			d, s = snappyWordsBMI2(dst, src, d, s, min(srcLimit, s+(dstLimit-d)/4), &snappyTable.fromRecent)
			if backoff = min(2*backoff, maxBackoff); d-before >= minWordRun {
				backoff = 1
			}
			end := min(d+backoff, dstLimit)
			if d, s = snappyAVX2(dst, src, d, s, end, srcLimit, &snappyTable.fromRecent); d >= end {
				continue
			}
		}
		d, s, ok = snappyElement(dst, src, d, s)
	}
	if ok && d == len(dst) {
		return nil
	}
	return decodeSnappy(dst, src)
}

// snappyElement decodes the element at src[s] to dst[d], and returns the positions after it.
func snappyElement(dst, src []byte, d, s int) (written, read int, ok bool) {
	tag := int(src[s])
	operandSize := [4]int{max(tag>>2-maxShortLiteral+1, 0), 1, 2, 4}[tag&3]
	if s += 1 + operandSize; s > len(src) {
		return 0, 0, false
	}
	var word [4]byte
	copy(word[:], src[s-operandSize:s])
	operand, length := int(binary.LittleEndian.Uint32(word[:])), tag>>2+1
	switch {
	case tag&3 == snappyCopy1:
		length, operand = tag>>2&7+4, operand+tag>>5<<8
	case tag&3 == snappyLiteral && operandSize > 0:
		length = operand + 1
	}
	if length > len(dst)-d {
		return 0, 0, false
	}
	if tag&3 == snappyLiteral {
		return d + length, s + length, copy(dst[d:d+length], src[s:]) == length
	}
	if operand == 0 || operand > d {
		return 0, 0, false
	}
	for i := d; i < d+length; i++ {
		dst[i] = dst[i-operand]
	}
	return d + length, s, true
}
