package ops

import (
	"encoding/binary"
	"unicode"
	"unicode/utf8"
)

const (
	eachByte = 0x0101010101010101
	highBits = 0x80 * eachByte
	// shortRunes is the number of characters that take one or two bytes.
	shortRunes = 0x800
)

// Case converts text to lower or upper case, with the same result as package strings. It is not safe for concurrent use.
type Case struct {
	To int // unicode.LowerCase or unicode.UpperCase
	// seen caches conversions, because package unicode searches a table for each.
	seen [shortRunes]struct{ from, to rune }
}

// Append appends the converted text.
func (c *Case) Append(dst, s []byte) []byte {
	first := uint64('A')
	if c.To == unicode.UpperCase {
		first = 'a'
	}
	for len(s) > 0 {
		r, size := rune(s[0]), 1
		if r >= utf8.RuneSelf {
			r, size = utf8.DecodeRune(s)
		} else if len(s) >= 8 && binary.LittleEndian.Uint64(s)&highBits == 0 {
			// The high bit of a byte differs between the two sums if the byte is one of the 26 letters.
			w := binary.LittleEndian.Uint64(s)
			letters := ((w + (0x80-first)*eachByte) ^ (w + (0x80-26-first)*eachByte)) & highBits
			dst, s = binary.LittleEndian.AppendUint64(dst, w^letters>>2), s[8:]
			continue
		}
		entry := &c.seen[uint32(r)%shortRunes]
		if entry.from != r {
			entry.from, entry.to = r, unicode.To(c.To, r)
		}
		dst, s = utf8.AppendRune(dst, entry.to), s[size:]
	}
	return dst
}
