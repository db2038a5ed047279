package sqltext

import (
	"slices"
	"strings"
)

// Format starts each clause on a new line, indents subqueries, and writes reserved words in upper case. It keeps the
// author's line breaks and comments, and never changes a string. Each line starts with margin.
func Format(text, margin string) string {
	tokens := tokenList(slices.Collect(scan(text)))
	if last := tokens.at(len(tokens) - 1); len(tokens) == 0 || last.open && !strings.HasPrefix(last.text, "--") {
		return text
	}
	type bracket struct {
		isQuery bool
		indent  int // of the lines inside it
	}
	var b strings.Builder
	brackets, lineIndent := []bracket{{isQuery: true}}, 0
	for i, t := range tokens {
		previous, inside := tokens.at(i-1), brackets[len(brackets)-1]
		gap := text[previous.end():t.start]
		breaks, indent := min(max(strings.Count(gap, "\n"), strings.Count(gap, "\r")), 2), inside.indent
		switch {
		case t.is(")", "]") && len(brackets) > 1:
			if brackets, indent = brackets[:len(brackets)-1], indent-1; inside.isQuery {
				breaks = 1
			}
		case !inside.isQuery:
		case !tokens.startsClause(tokens.skipComments(i, 1)):
			indent++
		case t.kind != comment:
			breaks = max(breaks, 1)
		}
		switch {
		case i == 0:
			b.WriteString(margin)
		case breaks > 0:
			lineIndent = indent
			b.WriteString(strings.Repeat("\n", breaks) + margin + strings.Repeat("  ", min(indent, maxIndent)))
		case t.is(",", ";", ")"), previous.is("("):
		case gap != "", previous.is(","):
			b.WriteByte(' ')
		}
		if tokens.isKeyword(i) {
			t.text = strings.ToUpper(t.text)
		}
		b.WriteString(t.text)
		if t.is("(", "[") {
			brackets = append(brackets, bracket{tokens.at(tokens.skipComments(i+1, 1)).is("select", "with", "values"), lineIndent + 1})
		}
	}
	return b.String() + "\n"
}

// maxIndent keeps the output proportional to the input, however deeply that is nested.
const maxIndent = 32

func (l tokenList) skipComments(i, direction int) int {
	for l.at(i).kind == comment {
		i += direction
	}
	return i
}

// isKeyword reports whether token i is a reserved word that is not used as an alias or a member.
func (l tokenList) isKeyword(i int) bool {
	return l.at(i).is(reserved...) && !l.at(l.skipComments(i-1, -1)).is("as", ".")
}

var joinWords = []string{"natural", "asof", "inner", "cross", "left", "right", "full", "outer", "semi", "anti"}

func (l tokenList) startsClause(i int) bool {
	t, previous := l.at(i), l.at(l.skipComments(i-1, -1))
	switch {
	case t.is(""), previous.is("", ";", "("):
		return true
	case previous.is("as", "."):
		return false
	case t.is("from"):
		return !previous.is("distinct")
	case t.is("group", "order"):
		return l.at(i + 1).is("by")
	case t.is("join"), t.is(joinWords...):
		for l.at(i).is(joinWords...) {
			i++
		}
		return l.at(i).is("join") && !previous.is(joinWords...)
	}
	return t.is("select", "where", "having", "window", "qualify", "limit", "union", "intersect", "except")
}
