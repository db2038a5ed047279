package lsp

import (
	"path/filepath"
	"strings"
	"unicode/utf16"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/sql/sqltext"
)

// document is a file that is open in the editor.
type document struct {
	uri, path string
	text      source
	version   int
	known     symbols

	stale     bool // it needs a new analysis
	saved     bool // the next analysis may connect to other systems
	published bool // the editor has diagnostics for this version
}

func (d *document) isSQL() bool { return strings.EqualFold(filepath.Ext(d.path), ".sql") }

func (d *document) setText(text string) {
	if !d.isSQL() { // The compiler's columns count the bytes of this form.
		text = lang.NormalizeSource([]byte(text))
	}
	d.text = source(text)
}

// parse parses a .dsl document.
func (d *document) parse() (*lang.File, *lang.Diagnostics) {
	diags := &lang.Diagnostics{}
	return lang.Parse(filepath.Base(d.path), []byte(d.text), diags), diags
}

// format returns no edits for a pipeline with syntax errors, because lang.Format would lose text.
func (d *document) format() []textEdit {
	formatted := string(d.text)
	if d.isSQL() {
		formatted = sqltext.Format(formatted, "")
	} else if file, diags := d.parse(); !diags.HasErrors() {
		file = lang.Parse(file.Name, lang.Format(file), diags) // The quotes are now in their final column.
		for _, l := range file.Lines {
			if l.Kind == lang.LineDocString {
				l.Text = sqltext.Format(l.Text, strings.Repeat(" ", l.Pos.Col-1))
			}
		}
		formatted = string(lang.Format(file))
	}
	if formatted == string(d.text) {
		return []textEdit{}
	}
	return []textEdit{{d.text.span(0, len(d.text)), formatted}}
}

// source converts between byte offsets, the editor's positions and the compiler's. A position beyond the end of a line
// or of the text means that end.
type source string

// line returns the offset and the text of line n, counted from 0.
func (s source) line(n int) (start int, text string) {
	for line := range strings.Lines(string(s)) {
		if n <= 0 {
			return start, strings.TrimRight(line, "\r\n")
		}
		start, n = start+len(line), n-1
	}
	return start, ""
}

func (s source) offset(p position) int {
	start, line := s.line(p.Line)
	for i, r := range line {
		if p.Character -= utf16.RuneLen(r); p.Character < 0 {
			return start + i
		}
	}
	return start + len(line)
}

func (s source) offsetOf(p plan.Pos) int {
	start, line := s.line(p.Line - 1)
	return start + min(max(p.Col-1, 0), len(line))
}

func (s source) position(offset int) position {
	before := string(s[:min(offset, len(s))])
	line := before[strings.LastIndexByte(before, '\n')+1:]
	return position{strings.Count(before, "\n"), len(utf16.Encode([]rune(line)))}
}

func (s source) span(start, end int) span { return span{s.position(start), s.position(end)} }
