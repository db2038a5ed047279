package lang

import (
	"bytes"
	"cmp"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/spell"
)

// Severity determines whether a diagnostic fails the compilation.
type Severity string

// Severities.
const (
	Error   Severity = "error"
	Warning Severity = "warning"
)

// Diagnostic is an error or warning at a source position. An empty Severity means Error.
type Diagnostic struct {
	Code     Code     `json:"code"`
	Severity Severity `json:"severity"`
	Pos      plan.Pos `json:"pos"`
	Width    int      `json:"width,omitempty"` // number of bytes to underline from Pos.Col; at least 1
	Message  string   `json:"message"`
	Notes    []string `json:"notes,omitempty"` // additional context, such as where a contract is defined
	Hint     string   `json:"hint,omitempty"`  // what the user should do next

	// Notes and Hint are formatted from these fields only when the diagnostic is shown. Compiling a file that is not
	// a .dsl file produces tens of thousands of diagnostics, and most of them are only counted.
	rawNotes []note
	rawHint  note
}

// LazyString is a %s argument for a note or hint. It is evaluated only if the diagnostic is shown. Use it for
// expensive work, such as comparing a misspelt name with all known names.
type LazyString func() string

// String implements fmt.Stringer.
func (f LazyString) String() string { return f() }

// note is an unformatted note or hint. Its arguments are kept so that positions among them can be prefixed with a
// directory at render time.
type note struct {
	format string
	args   []any
}

func (n note) render(dir string) string {
	args := n.in(dir).args
	for i, a := range args {
		if p, ok := a.(plan.Pos); ok {
			args[i] = FormatPos(p)
		}
	}
	return fmt.Sprintf(n.format, args...)
}

// prefixDir returns p with dir prepended to its file name.
func prefixDir(dir string, p plan.Pos) plan.Pos {
	if p.File != "-" { // standard input
		p.File = filepath.Join(dir, p.File)
	}
	return p
}

// Diagnostics collects errors and warnings. It is not safe for concurrent use.
type Diagnostics struct {
	list    []Diagnostic
	sources map[string]*source
}

// source is the text of a file. Its line offsets are computed on first use.
type source struct {
	text       []byte
	lineStarts []int
}

// AddSource registers the text of a file so that diagnostics can show excerpts from it.
func (d *Diagnostics) AddSource(file string, src []byte) {
	mapsx.Set(&d.sources, file, &source{text: src})
}

// Add records an error and returns it so that the caller can attach notes and a hint. The pointer is valid until the
// next call to Add.
func (d *Diagnostics) Add(code Code, pos plan.Pos, width int, format string, args ...any) *Diagnostic {
	d.list = append(d.list, Diagnostic{
		Code: code, Severity: Error, Pos: pos, Width: max(width, 1),
		Message: fmt.Sprintf(format, args...),
	})
	return &d.list[len(d.list)-1]
}

// Note appends a note and returns d. A plan.Pos argument for %s is printed as file:line:col, with the same directory
// prefix that RenderIn applies to the diagnostic's own position.
func (d *Diagnostic) Note(format string, args ...any) *Diagnostic {
	d.rawNotes = append(d.rawNotes, note{format, args})
	return d
}

// WithHint sets the hint, unless format is empty, and returns d.
func (d *Diagnostic) WithHint(format string, args ...any) *Diagnostic {
	if format != "" {
		d.rawHint = note{format, args}
	}
	return d
}

// formatNotes fills in Notes and Hint from their unformatted versions.
func (d *Diagnostic) formatNotes() {
	d.Notes = nil
	for _, n := range d.rawNotes {
		d.Notes = append(d.Notes, n.render(""))
	}
	if d.rawHint.format != "" {
		d.Hint = fmt.Sprintf(d.rawHint.format, d.rawHint.args...)
	}
}

// Warn downgrades the diagnostic to a warning and returns it.
func (d *Diagnostic) Warn() *Diagnostic { d.Severity = Warning; return d }

// HasErrors reports whether any recorded diagnostic is an error.
func (d *Diagnostics) HasErrors() bool {
	return slices.ContainsFunc(d.list, func(x Diagnostic) bool { return x.Severity == Error })
}

// Errors returns the number of errors and the position of the first error that was added.
func (d *Diagnostics) Errors() (count int, first plan.Pos) {
	for _, x := range slices.Backward(d.list) {
		if x.Severity == Error {
			count, first = count+1, x.Pos
		}
	}
	return count, first
}

// MaxShown is the maximum number of diagnostics shown for a file. The rest are only counted.
const MaxShown = 100

// Sorted returns the diagnostics ordered by file, line and column, with duplicates removed.
func (d *Diagnostics) Sorted() []Diagnostic {
	out, _ := d.First(len(d.list))
	return out
}

// First returns the diagnostics in the order of Sorted, but at most limit of them. It also returns the total number.
// If it has to drop diagnostics, it drops warnings before errors.
func (d *Diagnostics) First(limit int) (list []Diagnostic, total int) {
	order := make([]*Diagnostic, len(d.list))
	for i := range d.list {
		order[i] = &d.list[i]
	}
	byPosition := func(a, b *Diagnostic) int {
		return cmp.Or(
			strings.Compare(a.Pos.File, b.Pos.File),
			cmp.Compare(a.Pos.Line, b.Pos.Line),
			cmp.Compare(a.Pos.Col, b.Pos.Col),
			strings.Compare(string(a.Code), string(b.Code)),
		)
	}
	slices.SortStableFunc(order, byPosition)
	order = slices.CompactFunc(order, func(a, b *Diagnostic) bool {
		return a.Pos == b.Pos && a.Code == b.Code && a.Message == b.Message
	})
	if total = len(order); total > limit {
		slices.SortStableFunc(order, func(a, b *Diagnostic) int { return strings.Compare(string(a.Severity), string(b.Severity)) })
		order = order[:limit]
		slices.SortStableFunc(order, byPosition)
	}
	for _, x := range order {
		y := *x
		y.formatNotes()
		list = append(list, y)
	}
	return list, total
}

// Render formats the diagnostics, each with an excerpt of its source line and carets under its position.
func (d *Diagnostics) Render() string { return d.RenderIn("") }

// RenderIn is like Render, but prefixes file names with the directory dir.
func (d *Diagnostics) RenderIn(dir string) string {
	var b strings.Builder
	list, total := d.First(MaxShown)
	for _, x := range list {
		d.render(&b, dir, x)
	}
	if more := total - len(list); more > 0 {
		fmt.Fprintf(&b, "%d more diagnostics are not shown; fix the ones above and check again\n", more)
	}
	return b.String()
}

func (d *Diagnostics) render(b *strings.Builder, dir string, x Diagnostic) {
	fmt.Fprintf(b, "%s: %s[%s]: %s\n", FormatPos(prefixDir(dir, x.Pos)), x.Severity, x.Code, x.Message)
	num := fmt.Sprint(x.Pos.Line)
	gutter := strings.Repeat(" ", len(num))
	if line, ok := d.line(x.Pos); ok && x.Pos.Col > 0 {
		line, col := excerpt(line, x.Pos.Col-1)
		pad, marks := caret(line, col, x.Width)
		fmt.Fprintf(b, "%s |\n%s | %s\n%s | %s%s\n", gutter, num, line, gutter, pad, marks)
	}
	for _, n := range x.rawNotes {
		fmt.Fprintf(b, "%s = %s\n", gutter, n.render(dir))
	}
	if x.Hint != "" {
		fmt.Fprintf(b, "%s = hint: %s\n", gutter, x.Hint)
	}
}

// excerpt trims a line that is too long for a terminal to the text around byte col. It returns the trimmed line and
// the new offset of col.
func excerpt(line string, col int) (string, int) {
	const margin = 200
	from, to := max(0, min(col, len(line))-margin), min(len(line), col+margin)
	if len(line) <= 4*margin || from > to {
		return line, col
	}
	for from > 0 && !utf8.RuneStart(line[from]) {
		from--
	}
	for to < len(line) && !utf8.RuneStart(line[to]) {
		to++
	}
	head, tail := "", ""
	if from > 0 {
		head = "…"
	}
	if to < len(line) {
		tail = "…"
	}
	return head + line[from:to] + tail, col - from + len(head)
}

// caret returns the indentation and the carets that underline bytes [col, col+width) of line. The indentation
// preserves tabs, so the carets line up at any tab width.
func caret(line string, col, width int) (pad, marks string) {
	col = min(col, len(line))
	var p strings.Builder
	for _, r := range line[:col] {
		if r == '\t' {
			p.WriteRune('\t')
		} else {
			p.WriteRune(' ')
		}
	}
	end := min(col+width, len(line))
	n := max(utf8.RuneCountInString(line[col:end]), 1)
	return p.String(), strings.Repeat("^", n)
}

// line returns the source line that contains the position.
func (d *Diagnostics) line(pos plan.Pos) (string, bool) {
	src := d.sources[pos.File]
	if src == nil {
		return "", false
	}
	if src.lineStarts == nil {
		src.lineStarts = []int{0}
		for i, c := range src.text {
			if c == '\n' {
				src.lineStarts = append(src.lineStarts, i+1)
			}
		}
	}
	if pos.Line < 1 || pos.Line > len(src.lineStarts) {
		return "", false
	}
	line := src.text[src.lineStarts[pos.Line-1]:]
	if i := bytes.IndexByte(line, '\n'); i >= 0 {
		line = line[:i]
	}
	return strings.ToValidUTF8(strings.TrimRight(string(line), "\r"), "\uFFFD"), true
}

// FormatPos formats a position as file:line:col.
func FormatPos(p plan.Pos) string {
	switch {
	case p.Line == 0:
		return p.File
	case p.Col == 0:
		return fmt.Sprintf("%s:%d", p.File, p.Line)
	}
	return fmt.Sprintf("%s:%d:%d", p.File, p.Line, p.Col)
}

// Nearest returns the candidate that a misspelt word most likely refers to, or "" if none is close.
func Nearest(word string, candidates []string) string { return spell.Nearest(word, candidates) }

// DidYouMean returns a hint that suggests the result of Nearest, or "" if no candidate is close.
func DidYouMean(word string, candidates []string) string {
	if n := Nearest(word, candidates); n != "" {
		return fmt.Sprintf("did you mean %q?", n)
	}
	return ""
}

// AddAt is Add for a whole value, or the name of an annotation or block.
func (d *Diagnostics) AddAt(code Code, at Spanned, format string, args ...any) *Diagnostic {
	return d.Add(code, at.Start(), at.Width(), format, args...)
}

// AddAtText is Add for the text of a value, without its quotes.
func (d *Diagnostics) AddAtText(code Code, v Value, format string, args ...any) *Diagnostic {
	return d.Add(code, v.At(0), max(len(v.Text), 1), format, args...)
}

// AddAtKey is Add for the key of an argument.
func (d *Diagnostics) AddAtKey(code Code, arg *Arg, format string, args ...any) *Diagnostic {
	return d.Add(code, arg.KeyPos, len(arg.Key), format, args...)
}
