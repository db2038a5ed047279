package infer

import (
	"fmt"
	"slices"
	"strings"
	"unicode"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types/text"
)

// numericStrings detects whether the strings in a JSON, XML or workbook column are numbers that were stored as text.
type numericStrings struct {
	styles   styleTracker
	hasOther bool   // some value is not a plain number of any length, such as 12, .5 or 1e9
	amount   string // the first value that is unlikely to be a code, because it has a fraction or a currency symbol
}

func newNumericStrings() numericStrings {
	return numericStrings{styles: styleTracker{styles: candidateStyles(&plan.ReadOptions{})}}
}

func (q *numericStrings) add(s string) {
	digits := strings.TrimFunc(s, func(c rune) bool { return c == '%' || unicode.IsSpace(c) || unicode.Is(unicode.Sc, c) })
	if strings.TrimSpace(s) == "" {
		return
	}
	q.styles.add(digits)
	q.hasOther = q.hasOther || !isPlainNumber(digits)
	if q.amount == "" && (q.styles.fraction != 0 || digits != strings.TrimSpace(s)) {
		q.amount = s
	}
}

// areNumbers reports whether all strings are numbers in one common style.
func (q *numericStrings) areNumbers() bool {
	return !q.hasOther || q.styles.isPossible()
}

func isPlainNumber(s string) bool {
	return text.IsNumber([]byte(text.Respell(strings.TrimSuffix(strings.TrimPrefix(s, "+"), "."))))
}

// reason explains why the column is text, as a message suffix. It returns "" if the strings could equally be codes
// or words.
func (q *numericStrings) reason() string {
	if !q.areNumbers() || q.amount == "" {
		return ""
	}
	return fmt.Sprintf(" because the file stores its numbers as text, such as %.40q; use a cast step to convert plain numbers, and the replace function to remove symbols", q.amount)
}

// NumericTextColumns returns the text columns that may contain numbers, except those that a connector has declared. It
// adds the MemberName of each such member of an inferred column.
func (t *Table) NumericTextColumns() []string {
	names := slices.DeleteFunc(slices.Clone(t.numericText), func(name string) bool { return t.declared[name] })
	for _, f := range t.Fields {
		if s := t.notations[f.Name]; s != nil && t.IsInferred(f.Name) {
			names = s.part.appendNumericMembers(names, f.Name)
		}
	}
	return names
}

// MemberName names a member of a column, or of another member. The elements of a list have an empty key.
func MemberName(parent, key string) string { return parent + "\n" + plan.NormalizeName(key) }

func (p *part) appendNumericMembers(names []string, parent string) []string {
	for _, c := range p.children {
		name := MemberName(parent, c.name)
		if c.typ == "string" && c.hasQuotedNumber && !c.hasWord {
			names = append(names, name)
		}
		names = c.appendNumericMembers(names, name)
	}
	return names
}
