package infer

import (
	"fmt"
	"slices"
	"strings"
	"unicode"

	"github.com/runink/runink/internal/plan"
)

// quoted finds out whether the texts of a column of JSON, XML or a workbook are numbers that were saved as texts.
type quoted struct {
	written written
	amount  string // the first one that is hardly a code: it has a fraction, or the sign of a currency
}

func newQuoted() quoted { return quoted{written: written{styles: styles(&plan.Reading{})}} }

func (q *quoted) add(s string) {
	digits := strings.TrimFunc(s, func(c rune) bool { return c == '%' || unicode.IsSpace(c) || unicode.Is(unicode.Sc, c) })
	if strings.TrimSpace(s) == "" {
		return
	}
	if q.written.add(digits); q.amount == "" && (q.written.fraction != 0 || digits != strings.TrimSpace(s)) {
		q.amount = s
	}
}

// areNumbers reports whether the texts are all written as numbers, in one way.
func (q *quoted) areNumbers() bool { return q.written.not != 1<<len(q.written.styles)-1 }

// why returns the reason for a note, "" if the texts may as well be codes or words.
func (q *quoted) why() string {
	if !q.areNumbers() || q.amount == "" {
		return ""
	}
	return fmt.Sprintf(", because the file has its numbers as texts, such as %.40q; the step cast makes numbers of plain ones, and the function replace takes signs off", q.amount)
}

// NumbersAsTexts returns the columns of text that may be numbers, unless a connector has said that they are not.
func (t *Table) NumbersAsTexts() []string {
	return slices.DeleteFunc(slices.Clone(t.digits), func(name string) bool { return t.declared[name] })
}
