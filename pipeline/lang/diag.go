package lang

import (
	"bytes"
	"cmp"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/spell"
)

// Severity says whether a diagnostic stops the compilation.
type Severity string

// Severities.
const (
	Error   Severity = "error"
	Warning Severity = "warning"
)

// Diagnostic is one finding with its place. The zero value of Severity is an error.
type Diagnostic struct {
	Code     Code     `json:"code"`
	Severity Severity `json:"severity"`
	Pos      plan.Pos `json:"pos"`
	Width    int      `json:"width,omitempty"` // bytes marked from Pos.Col, at least 1
	Message  string   `json:"message"`
	Notes    []string `json:"notes,omitempty"` // facts that explain it, such as where a contract is
	Hint     string   `json:"hint,omitempty"`  // the next step

	// What Notes and Hint are made of once the finding is shown: a file of the wrong kind has
	// tens of thousands of findings, and of most only their number is told.
	noted  []note
	hinted note
}

// Later is text for %s in a note or hint that is worked out only if the finding is shown, as
// a comparison of a misspelt name with all others.
type Later func() string

// String implements fmt.Stringer.
func (f Later) String() string { return f() }

// note is a fact whose places can be named as they are seen from outside of a folder.
type note struct {
	format string
	args   []any
}

func (n note) seenFrom(dir string) string {
	args := slices.Clone(n.args)
	for i, a := range args {
		if p, ok := a.(plan.Pos); ok {
			args[i] = Place(seenFrom(dir, p))
		}
	}
	return fmt.Sprintf(n.format, args...)
}

// seenFrom is a place in a folder as it is called from outside of it.
func seenFrom(dir string, p plan.Pos) plan.Pos {
	if p.File != "-" { // standard input
		p.File = filepath.Join(dir, p.File)
	}
	return p
}

// Diagnostics collects findings. It is not safe for concurrent use.
type Diagnostics struct {
	list    []Diagnostic
	sources map[string]*source
}

// source is the text of a file, with the offsets of its lines once one was asked for.
type source struct {
	text   []byte
	starts []int
}

// AddSource makes the text of a file available for excerpts.
func (d *Diagnostics) AddSource(file string, src []byte) {
	if d.sources == nil {
		d.sources = map[string]*source{}
	}
	d.sources[file] = &source{text: src}
}

// Add records a finding and returns it for notes and a hint; the pointer is valid until
// the next Add.
func (d *Diagnostics) Add(code Code, pos plan.Pos, width int, format string, args ...any) *Diagnostic {
	d.list = append(d.list, Diagnostic{
		Code: code, Severity: Error, Pos: pos, Width: max(width, 1),
		Message: fmt.Sprintf(format, args...),
	})
	return &d.list[len(d.list)-1]
}

// Note adds a fact and returns d. A plan.Pos among args, for %s, is written as a place, as
// RenderIn shows the finding's own.
func (d *Diagnostic) Note(format string, args ...any) *Diagnostic {
	d.noted = append(d.noted, note{format, args})
	return d
}

// WithHint sets the next step, when format is not empty, and returns d.
func (d *Diagnostic) WithHint(format string, args ...any) *Diagnostic {
	if format != "" {
		d.hinted = note{format, args}
	}
	return d
}

// finish writes the notes and the hint.
func (d *Diagnostic) finish() {
	d.Notes = nil
	for _, n := range d.noted {
		d.Notes = append(d.Notes, n.seenFrom(""))
	}
	if d.hinted.format != "" {
		d.Hint = fmt.Sprintf(d.hinted.format, d.hinted.args...)
	}
}

// Warn turns the finding into a warning and returns it.
func (d *Diagnostic) Warn() *Diagnostic { d.Severity = Warning; return d }

// HasErrors reports whether anything recorded stops the compilation.
func (d *Diagnostics) HasErrors() bool {
	return slices.ContainsFunc(d.list, func(x Diagnostic) bool { return x.Severity == Error })
}

// Errors returns how many findings are errors, and the place of the first that was added.
func (d *Diagnostics) Errors() (count int, first plan.Pos) {
	for _, x := range slices.Backward(d.list) {
		if x.Severity == Error {
			count, first = count+1, x.Pos
		}
	}
	return count, first
}

// MaxShown is how many findings of a file are shown; of the others, their number is told.
const MaxShown = 100

// Sorted returns the findings by file, line and column, without exact repetitions.
func (d *Diagnostics) Sorted() []Diagnostic {
	out, _ := d.First(len(d.list))
	return out
}

// First returns at most limit of the findings that Sorted returns, and how many there are in
// all. Where it leaves some out, errors go before warnings.
func (d *Diagnostics) First(limit int) (list []Diagnostic, total int) {
	order := make([]*Diagnostic, len(d.list))
	for i := range d.list {
		order[i] = &d.list[i]
	}
	byPlace := func(a, b *Diagnostic) int {
		return cmp.Or(
			strings.Compare(a.Pos.File, b.Pos.File),
			cmp.Compare(a.Pos.Line, b.Pos.Line),
			cmp.Compare(a.Pos.Col, b.Pos.Col),
			strings.Compare(string(a.Code), string(b.Code)),
		)
	}
	slices.SortStableFunc(order, byPlace)
	order = slices.CompactFunc(order, func(a, b *Diagnostic) bool {
		return a.Pos == b.Pos && a.Code == b.Code && a.Message == b.Message
	})
	if total = len(order); total > limit {
		slices.SortStableFunc(order, func(a, b *Diagnostic) int { return strings.Compare(string(a.Severity), string(b.Severity)) })
		order = order[:limit]
		slices.SortStableFunc(order, byPlace)
	}
	for _, x := range order {
		y := *x
		y.finish()
		list = append(list, y)
	}
	return list, total
}

// Render writes the findings with an excerpt of their line and a caret under their place.
func (d *Diagnostics) Render() string { return d.RenderIn("") }

// RenderIn is Render with files named as seen from outside of the folder dir.
func (d *Diagnostics) RenderIn(dir string) string {
	var b strings.Builder
	list, total := d.First(MaxShown)
	for _, x := range list {
		d.render(&b, dir, x)
	}
	if more := total - len(list); more > 0 {
		fmt.Fprintf(&b, "%d more findings are not shown; mend those above first, and check again\n", more)
	}
	return b.String()
}

func (d *Diagnostics) render(b *strings.Builder, dir string, x Diagnostic) {
	fmt.Fprintf(b, "%s: %s[%s]: %s\n", Place(seenFrom(dir, x.Pos)), x.Severity, x.Code, x.Message)
	num := fmt.Sprint(x.Pos.Line)
	gutter := strings.Repeat(" ", len(num))
	if line, ok := d.line(x.Pos); ok && x.Pos.Col > 0 {
		line, col := excerpt(line, x.Pos.Col-1)
		pad, marks := caret(line, col, x.Width)
		fmt.Fprintf(b, "%s |\n%s | %s\n%s | %s%s\n", gutter, num, line, gutter, pad, marks)
	}
	for _, n := range x.noted {
		fmt.Fprintf(b, "%s = %s\n", gutter, n.seenFrom(dir))
	}
	if x.Hint != "" {
		fmt.Fprintf(b, "%s = hint: %s\n", gutter, x.Hint)
	}
}

// excerpt cuts a line that no terminal shows whole to what is around byte col, and returns
// where that is then.
func excerpt(line string, col int) (string, int) {
	const around = 200
	from, to := max(0, min(col, len(line))-around), min(len(line), col+around)
	if len(line) <= 4*around || from > to {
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

// caret returns the indentation and the marks under bytes [col, col+width) of line; tabs
// are kept, so that the marks stand right however wide the terminal shows them.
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

// line returns the text of the line that a place is in.
func (d *Diagnostics) line(at plan.Pos) (string, bool) {
	src := d.sources[at.File]
	if src == nil {
		return "", false
	}
	if src.starts == nil {
		src.starts = []int{0}
		for i, c := range src.text {
			if c == '\n' {
				src.starts = append(src.starts, i+1)
			}
		}
	}
	if at.Line < 1 || at.Line > len(src.starts) {
		return "", false
	}
	line := src.text[src.starts[at.Line-1]:]
	if i := bytes.IndexByte(line, '\n'); i >= 0 {
		line = line[:i]
	}
	return strings.ToValidUTF8(strings.TrimRight(string(line), "\r"), "\uFFFD"), true
}

// Place formats a position as file:line:col.
func Place(p plan.Pos) string {
	switch {
	case p.Line == 0:
		return p.File
	case p.Col == 0:
		return fmt.Sprintf("%s:%d", p.File, p.Line)
	}
	return fmt.Sprintf("%s:%d:%d", p.File, p.Line, p.Col)
}

// Nearest returns the candidate that a misspelt word most likely means, or "".
func Nearest(word string, candidates []string) string { return spell.Nearest(word, candidates) }

// DidYouMean is a ready hint for Nearest, empty when nothing is near.
func DidYouMean(word string, candidates []string) string {
	if n := Nearest(word, candidates); n != "" {
		return fmt.Sprintf("did you mean %q?", n)
	}
	return ""
}
