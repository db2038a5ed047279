package mysql

import (
	"slices"
	"strings"
	"unicode/utf8"
)

// token is a word, a symbol, or the content of quotes in an SQL statement.
type token struct {
	text   string
	quoted bool
}

// tokens is the unread part of a statement. The connector needs only a statement's kind and the names in it. A full
// parser would fail on any syntax that it does not know, and the two servers keep adding their own.
type tokens []token

// tokenize splits a statement. It drops comments, except those that the server executes. backslashes is false for the
// SQL mode NO_BACKSLASH_ESCAPES.
func tokenize(s string, backslashes bool) (ts tokens) {
	for s != "" {
		switch c := s[0]; {
		case c <= ' ':
			s = s[1:]
		case strings.HasPrefix(s, "/*!"), strings.HasPrefix(s, "/*M!"):
			s = strings.TrimLeft(s[strings.IndexByte(s, '!')+1:], "0123456789")
		case strings.HasPrefix(s, "*/"):
			s = s[2:]
		case strings.HasPrefix(s, "/*"):
			_, s, _ = strings.Cut(s[2:], "*/")
		case c == '#', strings.HasPrefix(s, "--") && (len(s) == 2 || s[2] <= ' '):
			_, s, _ = strings.Cut(s, "\n")
		case c == '`', c == '"', c == '\'':
			var text string
			text, s = cutQuoted(s, backslashes && c != '`')
			ts = append(ts, token{text, true})
		default:
			size := max(1, len(s)-len(strings.TrimLeftFunc(s, isWordRune)))
			ts, s = append(ts, token{text: s[:size]}), s[size:]
		}
	}
	return ts
}

func isWordRune(r rune) bool {
	return r >= utf8.RuneSelf || r == '_' || r == '$' || '0' <= r && r <= '9' || 'a' <= r && r <= 'z' || 'A' <= r && r <= 'Z'
}

func cutQuoted(s string, backslashes bool) (content, rest string) {
	mark := s[:1]
	for i := 1; i < len(s); i++ {
		if backslashes && s[i] == '\\' || strings.HasPrefix(s[i:], mark+mark) {
			i++
		} else if s[i] == s[0] {
			return strings.ReplaceAll(s[1:i], mark+mark, mark), s[i+1:]
		}
	}
	return s[1:], ""
}

func containsFold(list []string, s string) bool {
	return slices.ContainsFunc(list, func(x string) bool { return strings.EqualFold(x, s) })
}

func (t token) is(keywords ...string) bool { return !t.quoted && containsFold(keywords, t.text) }

// has reports whether any of the keywords occurs.
func (ts *tokens) has(keywords ...string) bool {
	return slices.ContainsFunc(*ts, func(t token) bool { return t.is(keywords...) })
}

// accept consumes a sequence of keywords, or nothing.
func (ts *tokens) accept(sequence ...string) bool {
	for i, keyword := range sequence {
		if i == len(*ts) || !(*ts)[i].is(keyword) {
			return false
		}
	}
	*ts = (*ts)[len(sequence):]
	return true
}

// acceptAny consumes one of the keywords, or nothing.
func (ts *tokens) acceptAny(keywords ...string) bool {
	return slices.ContainsFunc(keywords, func(keyword string) bool { return ts.accept(keyword) })
}

// skipPast consumes everything up to and including a keyword, or nothing if it does not occur.
func (ts *tokens) skipPast(keyword string) bool {
	i := slices.IndexFunc(*ts, func(t token) bool { return t.is(keyword) })
	*ts = (*ts)[i+1:]
	return i >= 0
}

// pop consumes one token. It returns "" at the end.
func (ts *tokens) pop() (text string) {
	if len(*ts) > 0 {
		text, *ts = (*ts)[0].text, (*ts)[1:]
	}
	return text
}

// tableName consumes a name that may be qualified.
func (ts *tokens) tableName(database string) tableName {
	ts.accept(".")
	first := ts.pop()
	if ts.accept(".") {
		return tableName{first, ts.pop()}
	}
	return tableName{database, first}
}

// clause consumes everything up to and including the next comma outside parentheses.
func (ts *tokens) clause() (clause tokens) {
	for depth := 0; len(*ts) > 0 && (depth > 0 || !ts.accept(",")); ts.pop() {
		t := (*ts)[0]
		if t.is("(") {
			depth++
		} else if t.is(")") {
			depth--
		}
		clause = append(clause, t)
	}
	return clause
}
