// Package rawjson prints JSON strings, and finds the parts of valid JSON text without building a tree. Vectors hold
// nested values as such text, so formats and expressions both use it.
package rawjson

import (
	"encoding/binary"
	"math/bits"
	"unicode/utf8"
	"unsafe"
)

const hexDigits = "0123456789abcdef"

// AppendString appends s as a JSON string. It escapes only what RFC 8259 requires, and replaces invalid UTF-8 with
// U+FFFD.
func AppendString(dst []byte, s string) []byte {
	dst = append(dst, '"')
	start := 0
	for i := PlainPrefixLen(unsafe.Slice(unsafe.StringData(s), len(s))); i < len(s); {
		c := s[i]
		if c >= ' ' && c != '"' && c != '\\' && c < utf8.RuneSelf {
			i++
			continue
		}
		if c >= utf8.RuneSelf {
			r, n := utf8.DecodeRuneInString(s[i:])
			if r == utf8.RuneError && n == 1 {
				dst = append(dst, s[start:i]...)
				dst = append(dst, `\ufffd`...)
				start = i + n
			}
			i += n
			continue
		}
		dst = append(dst, s[start:i]...)
		switch c {
		case '"', '\\':
			dst = append(dst, '\\', c)
		case '\n':
			dst = append(dst, `\n`...)
		case '\r':
			dst = append(dst, `\r`...)
		case '\t':
			dst = append(dst, `\t`...)
		default:
			dst = append(dst, `\u00`...)
			dst = append(dst, hexDigits[c>>4], hexDigits[c&15])
		}
		i++
		start = i
	}
	dst = append(dst, s[start:]...)
	return append(dst, '"')
}

// PlainPrefixLen returns the number of leading bytes of b that need no special handling: ASCII other than control
// characters, '"' and '\\'. The result may be too small, because bytes are processed eight at a time. A special byte
// is found within a word from the borrow of a subtraction. The borrow can cause a false match, but only in a higher
// byte than a true match (H. S. Warren, Hacker's Delight, 6-1).
func PlainPrefixLen(b []byte) int {
	const ones, tops = 0x0101010101010101, 0x8080808080808080
	n := 0
	for ; len(b)-n >= 8; n += 8 {
		w := binary.LittleEndian.Uint64(b[n:])
		quote, slash := w^'"'*ones, w^'\\'*ones
		found := (w-' '*ones)&^w | (quote-ones)&^quote | (slash-ones)&^slash | w
		found &= tops
		if found != 0 {
			return n + bits.TrailingZeros64(found)/8
		}
	}
	return n
}
