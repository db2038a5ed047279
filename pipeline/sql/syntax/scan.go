package syntax

import (
	"math/big"
	"strings"
	"unicode/utf8"
)

// The lexical rules are those of section 4.1 of PostgreSQL's manual.

type tokenKind int

const (
	tokenEnd  tokenKind = iota
	tokenWord           // a keyword, or a name without quotes
	tokenQuotedName
	tokenString
	tokenNumber
	tokenParam
	tokenOperator
	tokenPunctuation
)

type token struct {
	kind       tokenKind
	text       string // folded and unescaped
	start, end int
}

const (
	spaces        = " \t\n\r\f\v"
	operatorChars = "+-*/<>=~!@#%^&|?"
)

type scanner struct {
	text string
	at   int
}

// scan returns the tokens of a text. The last one is a tokenEnd.
func scan(text string) []token {
	var tokens []token
	s := &scanner{text: text}
	for {
		s.skipSpace()
		t := token{start: s.at}
		t.kind, t.text = s.token()
		t.end = s.at
		tokens = append(tokens, t)
		if t.kind == tokenEnd {
			return tokens
		}
		if len(tokens) > maxTokens {
			fail(t.start, shortenHint, "the query has more than %d words and symbols", maxTokens)
		}
	}
}

func (s *scanner) rest() string { return s.text[s.at:] }

// peek returns a byte ahead, or 0 after the end.
func (s *scanner) peek(ahead int) byte {
	if s.at+ahead >= len(s.text) {
		return 0
	}
	return s.text[s.at+ahead]
}

func (s *scanner) has(prefix string) bool {
	return len(s.rest()) >= len(prefix) && strings.EqualFold(s.rest()[:len(prefix)], prefix)
}

func (s *scanner) accept(prefix string) bool {
	if !s.has(prefix) {
		return false
	}
	s.at += len(prefix)
	return true
}

func (s *scanner) take(n int) string {
	s.at += n
	return s.text[s.at-n : s.at]
}

func (s *scanner) takeWhile(matches func(byte) bool) string {
	n := 0
	for s.peek(n) != 0 && matches(s.peek(n)) {
		n++
	}
	return s.take(n)
}

func isDigit(c byte) bool    { return '0' <= c && c <= '9' }
func isLetter(c byte) bool   { return 'a' <= c|0x20 && c|0x20 <= 'z' || c == '_' || c >= utf8.RuneSelf }
func isAlnum(c byte) bool    { return isLetter(c) || isDigit(c) }
func isNameChar(c byte) bool { return isAlnum(c) || c == '$' }
func isOperator(c byte) bool { return strings.IndexByte(operatorChars, c) >= 0 }

func (s *scanner) skipSpace() {
	for {
		s.takeWhile(func(c byte) bool { return strings.IndexByte(spaces, c) >= 0 })
		switch {
		case s.has("--"):
			s.takeWhile(func(c byte) bool { return c != '\n' && c != '\r' })
		case s.has("/*"):
			s.skipBlockComment()
		default:
			return
		}
	}
}

func (s *scanner) skipBlockComment() {
	start := s.at
	s.accept("/*")
	for depth := 1; depth > 0; {
		switch {
		case s.rest() == "":
			fail(start, "close it with */", "unterminated comment")
		case s.accept("/*"):
			depth++
		case s.accept("*/"):
			depth--
		default:
			s.at++
		}
	}
}

func (s *scanner) token() (tokenKind, string) {
	if s.has("b'") || s.has("x'") {
		refuse(s.at, "write a decimal number", "a bit string")
	}
	switch c := s.peek(0); {
	case c == 0:
		return tokenEnd, ""
	case c == '\'', s.has("e'"), s.has("u&'"):
		return tokenString, s.quoted()
	case c == '"', s.has(`u&"`):
		return tokenQuotedName, s.quotedName()
	case c == '$':
		return s.dollar()
	case isDigit(c), c == '.' && isDigit(s.peek(1)):
		return tokenNumber, s.number()
	case isLetter(c):
		return tokenWord, strings.Map(foldASCII, s.takeWhile(isNameChar))
	case s.has("::"), s.has(":="):
		return tokenPunctuation, s.take(2)
	case isOperator(c):
		return s.operator()
	}
	return tokenPunctuation, s.take(1)
}

func foldASCII(r rune) rune {
	if 'A' <= r && r <= 'Z' {
		return r - 'A' + 'a'
	}
	return r
}

func (s *scanner) operator() (tokenKind, string) {
	const maxLength = 63
	start := s.at
	for isOperator(s.peek(0)) && !s.has("--") && !s.has("/*") && s.at-start < maxLength {
		s.at++
	}
	name := s.text[start:s.at]
	if !strings.ContainsAny(name, "~!@#%^&|?") || strings.HasPrefix(name, "!=") { // In a<-1, the sign belongs to the number.
		name = name[:1] + strings.TrimRight(name[1:], "+-")
		s.at = start + len(name)
	}
	switch name {
	case "=>":
		return tokenPunctuation, ":="
	case "!=":
		return tokenOperator, "<>"
	case "==":
		return tokenOperator, "="
	case "**":
		return tokenOperator, "^"
	}
	return tokenOperator, name
}

const numberHint = "write a number such as 12, 0.5 or 1e6, and put a space after it"

func (s *scanner) number() string {
	if s.has("0x") || s.has("0o") || s.has("0b") {
		return s.numberWithBase()
	}
	start := s.at
	s.skipDigits()
	if s.accept(".") {
		s.skipDigits()
	}
	if s.has("e") && isDigit(s.peek(1)) {
		s.take(1)
	} else if (s.has("e+") || s.has("e-")) && isDigit(s.peek(2)) {
		s.take(2)
	}
	s.skipDigits()
	if s.takeWhile(isAlnum) != "" {
		fail(start, numberHint, "%q is not a valid number", s.text[start:s.at])
	}
	return strings.ReplaceAll(s.text[start:s.at], "_", "")
}

func (s *scanner) skipDigits() {
	for s.takeWhile(isDigit) != "" && s.peek(0) == '_' && isDigit(s.peek(1)) {
		s.at++
	}
}

func (s *scanner) numberWithBase() string {
	const maxLength = 256
	start := s.at
	text := s.takeWhile(isAlnum)
	if len(text) > maxLength {
		fail(start, numberHint, "the number is too long")
	}
	n, ok := new(big.Int).SetString(text, 0)
	if !ok {
		fail(start, numberHint, "%q is not a valid number", text)
	}
	return n.String()
}

// dollar scans $1, ${name} or $tag$text$tag$.
func (s *scanner) dollar() (tokenKind, string) {
	const hint = "write ${name}, and declare the parameter with @param"
	start := s.at
	s.accept("$")
	if isDigit(s.peek(0)) {
		return tokenParam, "$" + s.takeWhile(isDigit)
	}
	isParam := s.accept("{")
	name := s.takeWhile(isAlnum)
	if isParam && name != "" && s.accept("}") {
		return tokenParam, name
	}
	if isParam || !s.accept("$") {
		fail(start, hint, "syntax error at or near %q", s.text[start:s.at])
	}
	tag := s.text[start:s.at]
	text, _, isClosed := strings.Cut(s.rest(), tag)
	if !isClosed {
		fail(start, "close it with "+tag, "unterminated quoted string")
	}
	s.take(len(text) + len(tag))
	return tokenString, text
}
