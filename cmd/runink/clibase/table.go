package clibase

import (
	"fmt"
	"io"
	"strings"
	"unicode"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/expr/stored"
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
	shapes := ColumnShapes(t)
	for _, r := range t.Rows {
		for i, f := range t.Fields {
			switch {
			case i >= len(r) || r[i] == nil:
				cells[i] = ""
			case *r[i] == "" && f.Type == "string":
				cells[i] = `""`
			case f.Name == typeColumn:
				cells[i] = *r[i]
			default:
				cells[i] = TableCell(withSQLIntervals(shapes[i], *r[i]))
			}
		}
		Row(w, cells...)
	}
}

// typeColumn holds the types in the results of DESCRIBE and SUMMARIZE. It is never truncated.
const typeColumn = "column_type"

// ColumnShapes returns the shape of each column, including what only the file's metadata or a sample shows.
func ColumnShapes(t *infer.Table) (shapes []plan.Shape) {
	sampled := t.SampledShapes()
	for _, f := range t.Fields {
		shape, ok := plan.ParseShape(sampled[f.Name])
		if !ok {
			shape = f.Shape()
		}
		shapes = append(shapes, shape)
	}
	return shapes
}

// withSQLIntervals rewrites the intervals in a value as SQL prints them. A value of another shape is shown as it is.
func withSQLIntervals(shape plan.Shape, text string) string {
	t := stored.TypeOf(shape)
	if shape.Stored == plan.Interval {
		if v, err := stored.Parse(t, text); err == nil {
			return t.Format(v)
		}
	} else if t.IsNested() && t.Contains(types.IntervalKind) {
		if v, err := t.ParseJSON(text, stored.Parse); err == nil {
			return string(t.AppendJSON(nil, v, formatMember))
		}
	}
	return text
}

func formatMember(t types.Type, v types.Value) string {
	if t == types.Interval {
		return t.Format(v)
	}
	return stored.Format(t, v)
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
