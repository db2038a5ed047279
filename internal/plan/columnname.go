package plan

import (
	"slices"
	"strings"
	"unicode"
)

// FoldName normalizes a column name, so that names that differ only in case, spaces, line breaks or invisible
// characters compare equal.
func FoldName(name string) string {
	return strings.Join(strings.FieldsFunc(strings.ToLower(name), func(r rune) bool { return unicode.IsSpace(r) || unicode.Is(unicode.Cf, r) }), " ")
}

// NormalizeName is like FoldName but also ignores word separators, so orderDate, order_date and Order-Date compare
// equal. A separator between digits is kept, because 2020-21 is not 202021. A leading # is dropped, because some
// programs start the header line with one.
func NormalizeName(name string) string {
	var b strings.Builder
	separated, last := false, ' '
	for _, r := range strings.TrimPrefix(FoldName(name), "#") {
		if strings.ContainsRune(" _-.", r) {
			separated = true
			continue
		}
		if separated && unicode.IsDigit(last) && unicode.IsDigit(r) {
			b.WriteByte('_')
		}
		b.WriteRune(r)
		separated, last = false, r
	}
	if b.Len() == 0 {
		return FoldName(name)
	}
	return b.String()
}

// MatchesColumn reports whether name is a spelling of one of the columns; see NormalizeName.
func MatchesColumn(name string, columns []string) bool {
	normalised := NormalizeName(name)
	return slices.Contains(columns, name) || slices.ContainsFunc(columns, func(column string) bool { return NormalizeName(column) == normalised })
}
