// Package sqltext splits, completes and formats SQL for the prompt and for editors.
//
// Such text is usually unfinished, and the scanner of package sql stops at its first error. This package therefore has
// a scanner that accepts any text. It never decides whether a query is valid, and does no I/O.
package sqltext

import (
	"iter"
	"slices"
	"strings"
	"unicode/utf8"
)

type kind uint8

const (
	symbol kind = iota
	word        // a keyword, a name or digits
	quotedName
	literal // a string
	parameter
	comment
)

type token struct {
	kind  kind
	text  string
	start int
	open  bool // text that is appended would become part of the string, quoted name or comment
}

func (t token) end() int { return t.start + len(t.text) }

// is reports whether the token is one of the given keywords or symbols.
func (t token) is(texts ...string) bool {
	return slices.ContainsFunc(texts, func(text string) bool { return len(t.text) == len(text) && strings.EqualFold(t.text, text) })
}

func (t token) isName() bool { return t.kind == quotedName || t.kind == word && !t.is(reserved...) }

// name returns the text without quotes.
func (t token) name() string {
	if t.kind != quotedName {
		return t.text
	}
	return strings.ReplaceAll(strings.TrimSuffix(t.text[1:], `"`), `""`, `"`)
}

type tokenList []token

// at returns an empty token for an index outside the list.
func (l tokenList) at(i int) token {
	if i < 0 || i >= len(l) {
		return token{}
	}
	return l[i]
}

// code returns the tokens that are not comments.
func code(text string) tokenList {
	return slices.DeleteFunc(slices.Collect(scan(text)), func(t token) bool { return t.kind == comment })
}

// scan follows the section "Lexical Structure" of PostgreSQL's manual. Each character of an operator is a token.
func scan(text string) iter.Seq[token] {
	return func(yield func(token) bool) {
		for rest := strings.TrimPrefix(text, "\ufeff"); ; {
			if rest = strings.TrimLeft(rest, " \t\r\n\f\v"); rest == "" {
				return
			}
			k, n, open := measure(rest)
			if !yield(token{kind: k, text: rest[:n], start: len(text) - len(rest), open: open}) {
				return
			}
			rest = rest[n:]
		}
	}
}

// measure returns the kind and length of the token at the start of s.
func measure(s string) (k kind, n int, open bool) {
	switch {
	case strings.HasPrefix(s, "--"):
		if n = strings.IndexAny(s, "\r\n"); n < 0 {
			n = len(s)
		}
		return comment, n, true
	case strings.HasPrefix(s, "/*"):
		return measureComment(s)
	case s[0] == '"':
		return measureQuoted(quotedName, s, 0)
	case s[0] == '\'':
		return measureQuoted(literal, s, 0)
	case strings.HasPrefix(s, "e'"), strings.HasPrefix(s, "E'"):
		return measureQuoted(literal, s, 1)
	case strings.HasPrefix(s, "${"):
		if n = 2 + wordLength(s[2:]); strings.HasPrefix(s[n:], "}") {
			return parameter, n + 1, false
		}
		return parameter, n, true
	case s[0] == '$':
		if n = 1 + wordLength(s[1:]); strings.HasPrefix(s[n:], "$") {
			_, rest, closed := strings.Cut(s[n+1:], s[:n+1])
			return literal, len(s) - len(rest), !closed
		}
	case isWordByte(s[0]):
		for n < len(s) && (isWordByte(s[n]) || s[n] == '$') {
			n++
		}
		return word, n, false
	}
	return symbol, 1, false
}

// measureQuoted measures a token whose opening quote follows prefix bytes. The prefix E enables backslash escapes.
func measureQuoted(k kind, s string, prefix int) (_ kind, n int, open bool) {
	quote := s[prefix]
	for n = prefix + 1; n < len(s); n++ {
		switch {
		case s[n] == '\\' && prefix > 0, s[n] == quote && n+1 < len(s) && s[n+1] == quote:
			n++
		case s[n] == quote:
			return k, n + 1, false
		}
	}
	return k, len(s), true
}

func measureComment(s string) (_ kind, n int, open bool) {
	for depth := 0; n+1 < len(s); n++ {
		switch s[n : n+2] {
		case "/*":
			depth, n = depth+1, n+1
		case "*/":
			if depth, n = depth-1, n+1; depth == 0 {
				return comment, n + 1, false
			}
		}
	}
	return comment, len(s), true
}

func isWordByte(c byte) bool {
	return c == '_' || c >= utf8.RuneSelf || '0' <= c && c <= '9' || 'a' <= c|0x20 && c|0x20 <= 'z'
}

func wordLength(s string) (n int) {
	for n < len(s) && isWordByte(s[n]) {
		n++
	}
	return n
}

// reserved lists the keywords that are not used as names without quotes.
var reserved = []string{
	"ALL", "AND", "ANY", "ARRAY", "AS", "ASC", "ASOF", "BETWEEN", "BY", "CASE", "CAST", "CROSS", "DESC", "DISTINCT", "ELSE", "END",
	"EXCEPT", "EXISTS", "FALSE", "FROM", "FULL", "GROUP", "HAVING", "ILIKE", "IN", "INNER", "INTERSECT", "IS", "JOIN", "LATERAL",
	"LEFT", "LIKE", "LIMIT", "NATURAL", "NOT", "NULL", "OFFSET", "ON", "OR", "ORDER", "OUTER", "OVER", "PARTITION", "QUALIFY", "RIGHT",
	"SELECT", "TABLE", "THEN", "TRUE", "UNION", "USER", "USING", "VALUES", "WHEN", "WHERE", "WINDOW", "WITH",
}

// unreserved lists the other keywords that are worth completing.
var unreserved = []string{
	"ANALYZE", "BIGINT", "BOOLEAN", "CUBE", "CURRENT", "DATE", "DECIMAL", "DOUBLE", "ESCAPE", "EXPLAIN", "FILTER", "FIRST", "FOLLOWING",
	"GROUPING", "INTEGER", "INTERVAL", "LAST", "NULLS", "PRECEDING", "PRECISION", "RANGE", "ROLLUP", "ROW", "ROWS", "SETS", "TEXT",
	"TIMESTAMP", "UNBOUNDED",
}
