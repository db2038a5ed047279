package slurm

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/runink/runink/internal/slurm/cmdline"
	"github.com/runink/runink/internal/slurm/job/notation"
)

// field is an attribute of a row that a command can print.
type field[T any] struct {
	letter byte   // selects the field in a % format; 0 if there is none
	name   string // selects the field in a list of names
	header string
	text   func(T) string // nil if Runink does not record the field
	rank   func(T) int64  // sort key, for fields that do not sort by their text
}

// column is a field together with its formatting.
type column[T any] struct {
	field[T]
	width          int  // 0 means no padding or truncation
	autoWidth      bool // widen the column to fit its widest value
	alignRight     bool
	overflow       bool // print a value that is wider than the column in full
	prefix, suffix string
}

// notAvailable is what squeue, sinfo and scontrol print for an unknown value.
const notAvailable = "N/A"

func hasColumn[T any](columns []column[T], name string) bool {
	return slices.ContainsFunc(columns, func(c column[T]) bool { return c.name == name })
}

func constantText[T any](text string) func(T) string { return func(T) string { return text } }

func decimal[N int | int32 | int64 | uint32 | uint64](n N) string {
	return strconv.FormatInt(int64(n), 10)
}

// printable escapes characters that could control a terminal or forge a row. Output to a pipe is escaped too,
// because pipes often end at a terminal.
func printable(text string) string {
	if utf8.ValidString(text) && !strings.ContainsFunc(text, func(r rune) bool { return (r < ' ' || r > '~') && !strconv.IsGraphic(r) }) {
		return text
	}
	quoted := strconv.QuoteToGraphic(text)
	return quoted[1 : len(quoted)-1]
}

func (f field[T]) cell(row T) string {
	if f.text == nil {
		return ""
	}
	return printable(f.text(row))
}

// pad pads or truncates text to the column's width. Truncated text ends with mark.
func (c column[T]) pad(text, mark string) string {
	switch padding := c.width - utf8.RuneCountInString(text); {
	case c.width == 0:
		return text
	case padding < 0:
		return string([]rune(text)[:c.width-len(mark)]) + mark
	case c.alignRight:
		return strings.Repeat(" ", padding) + text
	default:
		return text + strings.Repeat(" ", padding)
	}
}

// appendCell appends text to line, formatted as squeue and sinfo format this column.
func (c *column[T]) appendCell(line []byte, text string) []byte {
	line = append(line, c.prefix...)
	padding := c.width - utf8.RuneCountInString(text)
	if padding < 0 && !c.overflow {
		return append(append(line, c.pad(text, "")...), c.suffix...)
	}
	if !c.alignRight {
		line = append(line, text...)
	}
	for range padding {
		line = append(line, ' ')
	}
	if c.alignRight {
		line = append(line, text...)
	}
	return append(line, c.suffix...)
}

func (f field[T]) compare(a, b T) int {
	if f.rank != nil {
		return cmp.Compare(f.rank(a), f.rank(b))
	}
	return compareNatural(f.cell(a), f.cell(b))
}

// sortRows sorts rows by keys such as "P,-t".
func sortRows[T any](rows []T, fields []field[T], keys string) error {
	for _, key := range slices.Backward(notation.SplitList(keys)) {
		f, err := byLetter(fields, strings.TrimLeft(key, "+-#"))
		if err != nil {
			return fmt.Errorf("--sort: %w", err)
		}
		slices.SortStableFunc(rows, func(a, b T) int {
			if key[0] == '-' {
				a, b = b, a
			}
			return f.compare(a, b)
		})
	}
	return nil
}

// compareNatural compares strings in natural order, so that n9 sorts before n10.
func compareNatural(a, b string) int {
	for a != b && a != "" && b != "" {
		x, _ := cmdline.CutNumber(a)
		y, _ := cmdline.CutNumber(b)
		if x == "" || y == "" {
			x, y = a[:1], b[:1]
		}
		if x != y {
			return cmp.Or(len(x)-len(y), strings.Compare(x, y))
		}
		a, b = a[len(x):], b[len(y):]
	}
	return len(a) - len(b)
}

func noticeUnrecorded[T any](p *process, columns []column[T]) {
	var names []string
	for _, c := range columns {
		if c.text == nil {
			names = append(names, c.name)
		}
	}
	if len(names) > 0 {
		p.Notice("Runink does not record these fields: %s", strings.Join(names, ", "))
	}
}

// printTable prints rows as squeue and sinfo do.
func printTable[T any](p *process, o *options, columns []column[T], rows []T) {
	noticeUnrecorded(p, columns)
	for i := range columns {
		if columns[i].text == nil {
			columns[i].text = constantText[T](notAvailable)
		}
		c := columns[i]
		for n := 0; c.autoWidth && n < len(rows); n++ {
			columns[i].width = max(columns[i].width, len(c.header), len(c.cell(rows[n])))
		}
	}
	line := func(text func(column[T]) string) {
		for _, c := range columns {
			p.Stdout.Write(c.appendCell(p.Stdout.AvailableBuffer(), text(c)))
		}
		p.Stdout.WriteByte('\n')
	}
	if !o.Has("noheader") {
		if o.Has("long") {
			fmt.Fprintln(p.Stdout, p.Now.Format("Mon Jan 02 15:04:05 2006"))
		}
		if o.Has("clusters") && p.release().namesCluster && p.Name != "sprio" {
			fmt.Fprintln(p.Stdout, "CLUSTER:", p.Cluster)
		}
		line(func(c column[T]) string {
			if c.overflow {
				return c.pad(c.header, "")
			}
			return c.header
		})
	}
	for _, row := range rows {
		line(func(c column[T]) string { return c.cell(row) })
	}
}

// printFields implements --helpformat.
func printFields[T any](p *process, fields []field[T]) {
	for _, f := range fields {
		if f.text != nil && f.letter != 0 {
			fmt.Fprintf(p.Stdout, "%-16s %%%c\n", f.name, f.letter)
		} else if f.text != nil {
			fmt.Fprintln(p.Stdout, f.name)
		}
	}
}
