package plan

import (
	"slices"
	"strings"
	"unicode"
)

// StateColumn returns the name of the column that an element of State.Fields describes.
func StateColumn(field string) string {
	typed, _, _ := strings.Cut(field, " = ")
	return typed[:max(strings.LastIndexByte(typed, ' '), 0)]
}

// SameStateField reports whether two elements of State.Fields differ only in how their expressions are spelled: in spaces,
// quotes, synonyms of operators, and parentheses around a single operand or argument.
//
// It compares tokens, because control nodes link no parser of expressions. It may miss that two expressions are equal, but
// never takes different ones for equal.
func SameStateField(a, b string) bool {
	typedA, callA, _ := strings.Cut(a, " = ")
	typedB, callB, _ := strings.Cut(b, " = ")
	return a == b || typedA == typedB && slices.Equal(withoutIdleParentheses(tokens(callA)), withoutIdleParentheses(tokens(callB)))
}

func inName(r rune) bool { return r == '_' || r == '$' || unicode.IsLetter(r) || unicode.IsDigit(r) }

func isName(text string) bool {
	return text != "" && !strings.ContainsFunc(text, func(r rune) bool { return !inName(r) })
}

// tokens splits an expression into names, quoted texts and single signs.
func tokens(expression string) (all []string) {
	for rest := []rune(expression); len(rest) > 0; {
		size := tokenSize(rest)
		if token := string(rest[:size]); !unicode.IsSpace(rest[0]) {
			all = append(all, usualSpelling(token))
		}
		rest = rest[size:]
	}
	return all
}

func tokenSize(text []rune) int {
	size := 1
	switch first := text[0]; {
	case inName(first):
		for size < len(text) && inName(text[size]) {
			size++
		}
	case strings.ContainsRune("\"'`", first):
		for ; size < len(text) && text[size] != first; size++ {
			if text[size] == '\\' && first != '`' {
				size++
			}
		}
		size++
	case strings.ContainsRune("“”„‘’‚", first): // Any of these quotes may close the text, so its end is not known.
		size = len(text)
	case (first == '&' || first == '|') && len(text) > 1 && text[1] == first:
		size++
	}
	return min(size, len(text))
}

func usualSpelling(token string) string {
	inner := strings.Trim(token, token[:1])
	switch {
	case token == "&&":
		return "and"
	case token == "||":
		return "or"
	case token[0] == '`' && isName(inner) && !unicode.IsDigit([]rune(inner)[0]):
		return inner
	case token[0] == '\'' && !strings.ContainsAny(inner, `"\`):
		return `"` + inner + `"`
	}
	return token
}

// withoutIdleParentheses removes the parentheses that hold one token or one whole argument.
func withoutIdleParentheses(all []string) []string {
	var open []int
	for i, token := range all {
		if token == "(" {
			open = append(open, i)
		}
		if token != ")" || len(open) == 0 {
			continue
		}
		from := open[len(open)-1]
		if open = open[:len(open)-1]; from == 0 || i+1 == len(all) {
			continue
		}
		before, after := all[from-1], all[i+1]
		operand := i == from+2 && (!isName(before) || before == "and" || before == "or")
		if argument := (before == "(" || before == ",") && (after == ")" || after == ","); operand || argument {
			return withoutIdleParentheses(slices.Concat(all[:from], all[from+1:i], all[i+1:]))
		}
	}
	return all
}
