package plan

import (
	"strings"
	"unicode"
)

// FoldName makes the spellings of a column's name equal that differ only in letter case, spaces, line breaks and
// invisible characters.
func FoldName(name string) string {
	return strings.Join(strings.FieldsFunc(strings.ToLower(name), func(r rune) bool { return unicode.IsSpace(r) || unicode.Is(unicode.Cf, r) }), " ")
}

// NameWords is like FoldName, and also ignores how words are separated: orderDate, order_date and Order-Date are equal.
// A separator between digits stays, because 2020-21 is not 202021. A leading # is dropped, because some programs begin
// the header with it.
func NameWords(name string) string {
	var b strings.Builder
	parted, last := false, ' '
	for _, r := range strings.TrimPrefix(FoldName(name), "#") {
		if strings.ContainsRune(" _-.", r) {
			parted = true
			continue
		}
		if parted && unicode.IsDigit(last) && unicode.IsDigit(r) {
			b.WriteByte('_')
		}
		b.WriteRune(r)
		parted, last = false, r
	}
	if b.Len() == 0 {
		return FoldName(name)
	}
	return b.String()
}
