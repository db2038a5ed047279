package expr

import (
	"slices"
	"strings"
	"unicode"

	"github.com/expr-lang/expr/ast"
	"github.com/expr-lang/expr/parser"

	"github.com/runink/runink/internal/lazyregexp"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/spell"
)

// Tree parses an expression that may refer to columns with arbitrary names. The parser accepts only identifiers, so
// any other column name is replaced with a placeholder identifier before parsing and is restored in the tree. The
// placeholder has the same length, which keeps error positions correct.
//
// Any name in backquotes refers to a column, as in `Mean Power`. A backquote inside the name is doubled. A name that
// consists only of words and numbers, such as Mean Power or 2023, needs no backquotes. If a column's name is a
// number, that number refers to the column.
//
// Typographic quotes are treated as plain quotes.
func Tree(src string, fields []plan.Field) (*parser.Tree, error) {
	src = keepBackslashes(plainQuotes(src))
	var nonIdentifiers []string
	for _, f := range fields {
		if !isIdentifier(f.Name) {
			nonIdentifiers = append(nonIdentifiers, f.Name)
		}
	}
	backquotes := strings.Contains(src, "`")
	if len(nonIdentifiers) == 0 && !backquotes && !strings.ContainsRune(src, keptBackslash) {
		return parse(src)
	}
	names := map[string]string{}
	code := []rune(src)
	substitute := func(at, length int, name string) {
		placeholder := []rune(strings.Repeat(string(firstPlaceholder+rune(len(names)%maxPlaceholders)), length))
		copy(code[at:], placeholder)
		names[string(placeholder)] = name
	}
	// Match longer names first, so that Mean Power 2 is not read as Mean Power followed by 2.
	slices.SortStableFunc(nonIdentifiers, func(a, b string) int { return len(b) - len(a) })
	for i := 0; i < len(code); i++ {
		switch c := code[i]; {
		case c == '"' || c == '\'':
			i = closingQuote(code, i)
		case c == '`':
			end := i + 1
			for ; end < len(code); end++ {
				if code[end] == '`' && (end+1 == len(code) || code[end+1] != '`') {
					break
				} else if code[end] == '`' {
					end++ // a doubled backquote is part of the name
				}
			}
			name := strings.ReplaceAll(string(code[i+1:min(end, len(code))]), "``", "`")
			if end < len(code) && name != "" && (isColumn(name, fields) || !isStringLiteral(name, string(code[:i]), fields)) {
				substitute(i, end+1-i, name)
			}
			i = end
		case isWordChar(c) && (i == 0 || !isWordChar(code[i-1]) && code[i-1] != '.'):
			for _, name := range nonIdentifiers {
				n := []rune(name)
				end := i + len(n)
				if end > len(code) || !slices.Equal(code[i:end], n) || !isBareName(name) || end < len(code) && (isWordChar(code[end]) || code[end] == '.' || code[end] == '(') {
					continue
				}
				substitute(i, len(n), name)
				i = end - 1
				break
			}
		}
	}
	tree, err := parse(string(code))
	if err == nil {
		ast.Walk(&tree.Node, renamer(names))
	}
	return tree, err
}

func isColumn(name string, fields []plan.Field) bool {
	return slices.ContainsFunc(fields, func(f plan.Field) bool { return f.Name == name })
}

// stringContext matches the operators after which backquotes may enclose a string literal. Stored plans have such literals.
var stringContext = lazyregexp.New(`(==|!=|[<>,[]|\b(matches|contains|startsWith|endsWith))\s*$`)

// isStringLiteral reports whether backquoted text that does not name a column is a string literal rather than a
// misspelt column name.
func isStringLiteral(s, precedingText string, fields []plan.Field) bool {
	var names []string
	for _, f := range fields {
		names = append(names, f.Name)
	}
	return stringContext().MatchString(precedingText) && spell.Nearest(s, names) == ""
}

// plainQuotes replaces typographic quotes with plain quotes, except inside text that is already quoted.
func plainQuotes(src string) string {
	if !strings.ContainsAny(src, "‘’“”„") {
		return src
	}
	code := []rune(src)
	for i := 0; i < len(code); i++ {
		switch code[i] {
		case '"', '\'', '`':
			i = closingQuote(code, i)
		case '‘', '’', '“', '”', '„':
			end := i + 1
			for end < len(code) && !strings.ContainsRune("‘’“”", code[end]) {
				end++
			}
			if end == len(code) || slices.Contains(code[i:end], '"') {
				return src
			}
			code[i], code[end] = '"', '"'
			i = end
		}
	}
	return string(code)
}

// A placeholder identifier for a column is one letter from CJK Extension B, repeated.
const (
	firstPlaceholder = '\U00020000'
	maxPlaceholders  = 0xa6df
)

type renamer map[string]string

// Visit implements ast.Visitor.
func (r renamer) Visit(node *ast.Node) {
	if id, ok := (*node).(*ast.IdentifierNode); ok && r[id.Value] != "" {
		id.Value = r[id.Value]
	}
	if s, ok := (*node).(*ast.StringNode); ok {
		s.Value = strings.ReplaceAll(s.Value, string(keptBackslash), `\`)
	}
}

// keptBackslash replaces a backslash in a string literal during parsing. It is a Unicode noncharacter.
const keptBackslash = '\ufdd0'

// keepBackslashes hides from the parser the backslashes that do not start an escape sequence, so that a pattern can
// contain \d and \. unchanged.
func keepBackslashes(src string) string {
	if !strings.Contains(src, `\`) {
		return src
	}
	code := []rune(src)
	var quote rune
	for i := 0; i < len(code); i++ {
		switch c := code[i]; {
		case quote == 0 && strings.ContainsRune("\"'`", c):
			quote = c
		case c == quote:
			quote = 0
		case c == '\\' && quote != 0 && quote != '`' && i+1 < len(code):
			if !strings.ContainsRune(`abfnrtvxuU01234567\'"`, code[i+1]) {
				code[i] = keptBackslash
			}
			i++
		}
	}
	return string(code)
}

// UnquotedColumn returns the name of a column that needs backquotes but appears in the expression without them, or
// "" if there is none. Missing backquotes change the meaning: for example, list-rebate is parsed as a subtraction.
func UnquotedColumn(src string, fields []plan.Field) string {
	var quoted []string
	for _, f := range fields {
		if !isIdentifier(f.Name) && !isBareName(f.Name) && !slices.Contains(keywords, f.Name) && strings.ContainsFunc(f.Name, unicode.IsLetter) {
			quoted = append(quoted, f.Name)
		}
	}
	code := []rune(plainQuotes(src))
	for i := 0; i < len(code); i++ {
		if c := code[i]; c == '"' || c == '\'' || c == '`' {
			i = closingQuote(code, i)
			continue
		}
		if i > 0 && (isWordChar(code[i-1]) || code[i-1] == '.') {
			continue
		}
		for _, column := range quoted {
			name := []rune(column)
			if end := i + len(name); end <= len(code) && slices.Equal(code[i:end], name) && (end == len(code) || !isWordChar(code[end])) {
				return column
			}
		}
	}
	return ""
}

// closingQuote returns the index of the quote that closes the string that starts at i.
func closingQuote(code []rune, i int) int {
	for end := i + 1; end < len(code); end++ {
		switch code[end] {
		case '\\':
			end++
		case code[i]:
			return end
		}
	}
	return len(code)
}

func isWordChar(c rune) bool {
	return c == '_' || c == '$' || unicode.IsLetter(c) || unicode.IsDigit(c)
}

// keywords are the reserved words of expressions.
var keywords = []string{"in", "and", "or", "not", "matches", "contains", "startsWith", "endsWith", "let", "if", "else", "nil", "true", "false"}

func isIdentifier(name string) bool {
	for i, c := range name {
		if !isWordChar(c) || i == 0 && (unicode.IsDigit(c) || c == '$') {
			return false
		}
	}
	return name != "" && !slices.Contains(keywords, name)
}

// isBareName reports whether a name can be written without backquotes, which requires that it consists only of words
// and numbers separated by single spaces.
func isBareName(name string) bool {
	for w := range strings.SplitSeq(name, " ") {
		if w == "" || slices.Contains(keywords, w) || strings.ContainsFunc(w, func(c rune) bool { return !isWordChar(c) || c == '$' }) {
			return false
		}
	}
	return true
}
