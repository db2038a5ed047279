package sqltext

import (
	"slices"
	"strings"
)

// Cut returns the first statement, including its semicolon, and the text after it. If no semicolon ends a statement,
// it returns all of text and false.
func Cut(text string) (statement, rest string, found bool) {
	for t := range scan(text) {
		if t.is(";") {
			return text[:t.end()], text[t.end():], true
		}
	}
	return text, "", false
}

// IsEmpty reports whether text contains only white space, complete comments and semicolons.
func IsEmpty(text string) bool {
	for t := range scan(text) {
		if t.kind != comment && !t.is(";") || t.open && strings.HasPrefix(t.text, "/*") {
			return false
		}
	}
	return true
}

// HasParameters reports whether text contains ${name} outside strings and comments.
func HasParameters(text string) bool {
	return slices.ContainsFunc(code(text), func(t token) bool { return t.kind == parameter })
}

// Padding returns white space after which a text has the same lines and columns as it has after before.
func Padding(before string) string {
	return strings.Repeat("\n", strings.Count(before, "\n")) + strings.Repeat(" ", len(before)-1-strings.LastIndexByte(before, '\n'))
}

// StripExplain replaces a leading EXPLAIN or EXPLAIN ANALYZE with spaces, so that the query keeps its positions.
func StripExplain(statement string) (query string, explain, analyze bool) {
	query = statement
	for t := range scan(statement) {
		switch {
		case t.kind == comment:
			continue
		case !explain && t.is("explain"):
			explain = true
		case explain && !analyze && t.is("analyze", "analyse"):
			analyze = true
		default:
			return query, explain, analyze
		}
		query = query[:t.start] + Padding(t.text) + query[t.end():]
	}
	return query, explain, analyze
}

// OneLine returns a statement without its comments, and without the line breaks between its tokens.
func OneLine(statement string) string {
	var b strings.Builder
	tokens := code(statement)
	for i, t := range tokens {
		if i > 0 && tokens[i-1].end() < t.start {
			b.WriteByte(' ')
		}
		b.WriteString(t.text)
	}
	return b.String()
}
