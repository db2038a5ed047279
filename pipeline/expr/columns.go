package expr

import (
	"regexp"
	"slices"
	"strings"
	"sync"
	"unicode"

	"github.com/expr-lang/expr/ast"
	"github.com/expr-lang/expr/parser"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/spell"
)

// Tree parses an expression in which any column can be named. The parser knows identifiers
// only, so a column of another spelling is given to it as an identifier of the same length,
// which keeps places in messages right, and gets its name back in the tree.
//
// In backquotes every name is a column's: `Mean Power`; a backquote in it stands twice. Without them so is one of words and
// numbers, such as Mean Power or 2023; where a column is named like a number, the number
// means the column.
//
// The quotes of word processors are quotes.
func Tree(src string, fields []plan.Field) (*parser.Tree, error) {
	src = keepBackslashes(plainQuotes(src))
	var odd []string
	for _, f := range fields {
		if !identifier(f.Name) {
			odd = append(odd, f.Name)
		}
	}
	backquotes := strings.Contains(src, "`")
	if len(odd) == 0 && !backquotes && !strings.ContainsRune(src, keptBackslash) {
		return parse(src)
	}
	names := map[string]string{}
	code := []rune(src)
	put := func(at, length int, name string) {
		stand := []rune(strings.Repeat(string(standIn+rune(len(names)%maxStandIns)), length))
		copy(code[at:], stand)
		names[string(stand)] = name
	}
	// Longest first: Mean Power 2 is not Mean Power and a 2.
	slices.SortStableFunc(odd, func(a, b string) int { return len(b) - len(a) })
	for i := 0; i < len(code); i++ {
		switch c := code[i]; {
		case c == '"' || c == '\'':
			i = textEnd(code, i)
		case c == '`':
			end := i + 1
			for ; end < len(code); end++ {
				if code[end] == '`' && (end+1 == len(code) || code[end+1] != '`') {
					break
				} else if code[end] == '`' {
					end++ // one that belongs to the name
				}
			}
			name := strings.ReplaceAll(string(code[i+1:min(end, len(code))]), "``", "`")
			if end < len(code) && name != "" && (isColumn(name, fields) || !isText(name, string(code[:i]), fields)) {
				put(i, end+1-i, name)
			}
			i = end
		case inWord(c) && (i == 0 || !inWord(code[i-1]) && code[i-1] != '.'):
			for _, name := range odd {
				n := []rune(name)
				end := i + len(n)
				if end > len(code) || !slices.Equal(code[i:end], n) || !bare(name) || end < len(code) && (inWord(code[end]) || code[end] == '.' || code[end] == '(') {
					continue
				}
				put(i, len(n), name)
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

// beforeText are the signs and words behind which a text in backquotes can stand: the first release
// took all of them for texts.
var beforeText = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`(==|!=|[<>,[]|\b(matches|contains|startsWith|endsWith))\s*$`)
})

// isText reports whether backquotes that hold no column's name hold a text, and not a misspelt one.
func isText(s, before string, fields []plan.Field) bool {
	var names []string
	for _, f := range fields {
		names = append(names, f.Name)
	}
	return beforeText().MatchString(before) && spell.Nearest(s, names) == ""
}

// plainQuotes makes quotes of those that word processors make of them, outside of texts in
// plain ones.
func plainQuotes(src string) string {
	if !strings.ContainsAny(src, "‘’“”„") {
		return src
	}
	code := []rune(src)
	for i := 0; i < len(code); i++ {
		switch code[i] {
		case '"', '\'', '`':
			i = textEnd(code, i)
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

// Identifiers that stand for columns are repetitions of a letter of CJK Extension B.
const (
	standIn     = '\U00020000'
	maxStandIns = 0xa6df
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

// keptBackslash stands for a backslash while the parser reads a text. It is a noncharacter of Unicode.
const keptBackslash = '\ufdd0'

// keepBackslashes hides from the parser those that begin no escape, so that a pattern can have \d and \. as it is.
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

// UnquotedColumn returns a column whose name stands in an expression without the backquotes that it needs, so that the
// expression means something else: list-rebate subtracts. It returns "" if there is none.
func UnquotedColumn(src string, fields []plan.Field) string {
	code := []rune(plainQuotes(src))
	for i := 0; i < len(code); i++ {
		if c := code[i]; c == '"' || c == '\'' || c == '`' {
			i = textEnd(code, i)
			continue
		}
		if i > 0 && inWord(code[i-1]) {
			continue
		}
		for _, f := range fields {
			if identifier(f.Name) || bare(f.Name) || !strings.ContainsFunc(f.Name, unicode.IsLetter) {
				continue
			}
			name := []rune(f.Name)
			if end := i + len(name); end <= len(code) && slices.Equal(code[i:end], name) && (end == len(code) || !inWord(code[end])) {
				return f.Name
			}
		}
	}
	return ""
}

// textEnd returns the place of the quote that ends the text at i.
func textEnd(code []rune, i int) int {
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

func inWord(c rune) bool { return c == '_' || c == '$' || unicode.IsLetter(c) || unicode.IsDigit(c) }

// words have a meaning of their own in expressions.
var words = []string{"in", "and", "or", "not", "matches", "contains", "startsWith", "endsWith", "let", "if", "else", "nil", "true", "false"}

func identifier(name string) bool {
	for i, c := range name {
		if !inWord(c) || i == 0 && (unicode.IsDigit(c) || c == '$') {
			return false
		}
	}
	return name != "" && !slices.Contains(words, name)
}

// bare reports whether a name can stand without backquotes: it has words and numbers only,
// with a space between them.
func bare(name string) bool {
	for w := range strings.SplitSeq(name, " ") {
		if w == "" || slices.Contains(words, w) || strings.ContainsFunc(w, func(c rune) bool { return !inWord(c) || c == '$' }) {
			return false
		}
	}
	return true
}
