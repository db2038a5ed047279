package syntax

import (
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

func (s *scanner) quotedName() string {
	start := s.at
	name := s.quoted()
	if name == "" {
		fail(start, "write an empty string as ''", "a quoted name is empty")
	}
	return name
}

// quoted scans a string or a name, with its prefix.
func (s *scanner) quoted() string {
	start := s.at
	var u unescaper
	switch {
	case s.accept("e"):
		u.text = s.betweenQuotes(true)
		u.replace(`\`, u.backslashEscape)
	case s.accept("u&"):
		u.text = s.betweenQuotes(false)
		u.replace(s.escapeCharacter(), u.unicodeEscape)
	default:
		return s.betweenQuotes(false)
	}
	value := string(u.out)
	if u.isInvalid || u.surrogate != 0 || !utf8.ValidString(value) || strings.Contains(value, "\x00") {
		fail(start, "the escapes must give valid UTF-8 without zero bytes", "invalid escape in a quoted string")
	}
	return value
}

func (s *scanner) betweenQuotes(hasBackslashEscapes bool) string {
	var text strings.Builder
	start := s.at
	quote := s.take(1)
	for {
		switch {
		case s.rest() == "":
			fail(start, "close it with "+quote, "unterminated quoted string")
		case hasBackslashEscapes && s.peek(0) == '\\' && s.peek(1) != 0:
			text.WriteString(s.take(2))
		case !s.accept(quote):
			text.WriteString(s.take(1))
		case s.accept(quote):
			text.WriteString(quote)
		case quote != "'" || !s.acceptContinuation():
			return text.String()
		}
	}
}

// acceptContinuation opens a string that follows on a later line, which SQL appends to the previous one.
func (s *scanner) acceptContinuation() bool {
	ahead := *s
	ahead.skipSpace()
	if !strings.ContainsAny(s.text[s.at:ahead.at], "\r\n") || !ahead.accept("'") {
		return false
	}
	*s = ahead
	return true
}

// escapeCharacter scans an optional UESCAPE '!'.
func (s *scanner) escapeCharacter() string {
	ahead := *s
	ahead.skipSpace()
	if !strings.EqualFold(ahead.takeWhile(isNameChar), "uescape") {
		return `\`
	}
	*s = ahead
	s.skipSpace()
	if s.peek(0) != '\'' || s.peek(2) != '\'' || isAlnum(s.peek(1)) || strings.IndexByte(`+'"`+spaces, s.peek(1)) >= 0 {
		fail(s.at, "write UESCAPE '!'", "invalid escape character")
	}
	return s.take(3)[1:2]
}

// unescaper decodes the text between quotes.
type unescaper struct {
	scanner
	out       []byte
	surrogate rune // the first half of a UTF-16 pair
	isInvalid bool
}

// replace copies the text, and calls decode after each escape character that is not doubled.
func (u *unescaper) replace(escape string, decode func()) {
	for u.rest() != "" {
		if u.accept(escape) && !u.has(escape) {
			decode()
		} else {
			u.addByte(u.take(1)[0])
		}
	}
}

func (u *unescaper) backslashEscape() {
	c := u.peek(0)
	if value, digits := u.digits(8, 3); digits > 0 {
		u.addByte(byte(value))
		return
	}
	u.at++
	switch c {
	case 'u':
		u.codePoint(4)
	case 'U':
		u.codePoint(8)
	case 'x':
		if value, digits := u.digits(16, 2); digits > 0 {
			c = byte(value)
		}
		u.addByte(c)
	default:
		if i := strings.IndexByte("bfnrtv", c); i >= 0 {
			c = "\b\f\n\r\t\v"[i]
		}
		u.addByte(c)
	}
}

func (u *unescaper) unicodeEscape() {
	if u.accept("+") {
		u.codePoint(6)
	} else {
		u.codePoint(4)
	}
}

// digits scans up to limit digits.
func (u *unescaper) digits(base, limit int) (value uint64, count int) {
	for ; count < limit; count++ {
		digit, err := strconv.ParseUint(string(u.peek(0)), base, 8)
		if err != nil {
			break
		}
		value = value*uint64(base) + digit
		u.at++
	}
	return value, count
}

func (u *unescaper) addByte(c byte) {
	u.isInvalid = u.isInvalid || u.surrogate != 0
	u.out = append(u.out, c)
}

func (u *unescaper) codePoint(length int) {
	value, digits := u.digits(16, length)
	r := rune(value)
	switch {
	case digits < length || value > utf8.MaxRune:
		u.isInvalid = true
	case u.surrogate != 0:
		r = utf16.DecodeRune(u.surrogate, r)
		u.isInvalid = u.isInvalid || r == utf8.RuneError
		u.surrogate = 0
	case utf16.IsSurrogate(r):
		u.surrogate = r
		return
	}
	u.out = utf8.AppendRune(u.out, r)
}
