package clibase

import (
	"fmt"
	"io"
	"strings"
	"unicode"

	"github.com/runink/runink/pipeline/infer"
)

// Row prints one table row. Line breaks and other control characters in a cell are escaped in Go syntax, so that
// they cannot break the table. Use -o json for the exact text.
func Row(w io.Writer, cells ...any) {
	s := make([]string, len(cells))
	for i, c := range cells {
		if s[i] = string(AppendEscaped(nil, fmt.Append(nil, c), "")); s[i] == "" {
			s[i] = "-"
		}
	}
	fmt.Fprintln(w, strings.Join(s, "\t"))
}

// PrintRows prints the column names and the first rows of a table.
func PrintRows(w io.Writer, t *infer.Table) {
	cells := make([]any, len(t.Fields))
	for i, f := range t.Fields {
		cells[i] = f.Name
	}
	Row(w, cells...)
	for _, r := range t.Rows {
		for i := range cells {
			cells[i] = ""
			if i < len(r) && r[i] != nil {
				cells[i] = TableCell(*r[i])
				if *r[i] == "" && t.Fields[i].Type == "string" {
					cells[i] = `""`
				}
			}
		}
		Row(w, cells...)
	}
}

// TableCell truncates a value for display in a table and replaces its line breaks with spaces.
func TableCell(s string) string {
	const width = 40
	out := make([]rune, 0, width)
	for _, c := range s {
		if len(out) == width {
			return string(out) + "…"
		}
		if unicode.IsSpace(c) {
			c = ' '
		}
		out = append(out, c)
	}
	return string(out)
}

// ShortLine returns text as one line that fits the last column of a table.
func ShortLine(text string) string {
	const width = 100
	text = strings.Join(strings.Fields(text), " ")
	if runes := []rune(text); len(runes) > width {
		return string(runes[:width]) + "…"
	}
	return text
}
