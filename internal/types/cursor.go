package types

import "strings"

// cursor reads a text from left to right.
type cursor struct{ rest string }

func isDigit(b byte) bool    { return '0' <= b && b <= '9' }
func isLetter(b byte) bool   { return 'a' <= b|0x20 && b|0x20 <= 'z' }
func isWordChar(b byte) bool { return isDigit(b) || isLetter(b) || b == '_' }

func (c *cursor) accept(prefix string) (found bool) {
	c.rest, found = strings.CutPrefix(c.rest, prefix)
	return found
}

func (c *cursor) takeWhile(matches func(byte) bool) string {
	n := 0
	for n < len(c.rest) && matches(c.rest[n]) {
		n++
	}
	taken := c.rest[:n]
	c.rest = c.rest[n:]
	return taken
}

func (c *cursor) skipSpace() { c.rest = strings.TrimLeft(c.rest, " \t\r\n") }

// number reads up to maxDigits digits. It returns -1 if there are none.
func (c *cursor) number(maxDigits int) int {
	n := -1
	for ; maxDigits > 0 && c.rest != "" && isDigit(c.rest[0]); maxDigits-- {
		n = 10*max(n, 0) + int(c.rest[0]-'0')
		c.rest = c.rest[1:]
	}
	return n
}

// sign reads an optional sign, and returns 1 or -1.
func (c *cursor) sign() int64 {
	if !c.accept("+") && c.accept("-") {
		return -1
	}
	return 1
}

// billionths reads an optional point and the digits after it.
func (c *cursor) billionths() int64 {
	if !c.accept(".") {
		return 0
	}
	padded := cursor{c.takeWhile(isDigit) + "000000000"}
	return int64(padded.number(9))
}
