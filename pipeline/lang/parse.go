package lang

import (
	"strings"
	"unicode/utf8"

	"github.com/runink/runink/internal/plan"
)

// Parse parses the text of a .dsl file, using name as the file name in positions. It accepts any byte sequence and
// reports invalid UTF-8 as an error.
//
// The result is never nil. If Parse adds errors to diags, the result holds everything that could be parsed, so that
// later passes can report further errors.
func Parse(name string, src []byte, diags *Diagnostics) *File {
	text := NormalizeSource(src)
	diags.AddSource(name, []byte(text))
	if !utf8.ValidString(text) {
		reportEncoding(name, text, diags)
		text = strings.ToValidUTF8(text, "?")
	}
	s := &scanner{name: name, src: text, line: 1, diags: diags}
	f := &File{Name: name, Lines: s.lines()}
	g := grouper{file: f, diags: diags}
	g.group()
	return f
}

func reportEncoding(name, text string, diags *Diagnostics) {
	line, col := 1, 1
	for i := 0; i < len(text); {
		r, n := utf8.DecodeRuneInString(text[i:])
		if r == utf8.RuneError && n == 1 {
			diags.Add(CodeEncoding, plan.Pos{File: name, Line: line, Col: col}, 1, "byte 0x%02x is not valid UTF-8", text[i]).
				WithHint("save the file as UTF-8")
			return
		}
		col += n
		if r == '\n' {
			line, col = line+1, 1
		}
		i += n
	}
}

// grouper groups lines into sections and blocks.
type grouper struct {
	file  *File
	diags *Diagnostics

	scenario *Scenario
	examples *Examples // the table that receives rows, if any
	pending  []*Annotation
	latest   *Block // the block that a doc string would belong to, or nil
}

func (g *grouper) group() {
	for _, l := range g.file.Lines {
		switch l.Kind {
		case LineComment:
			continue
		case LineBlank:
			g.flush(nil)
			g.examples, g.latest = nil, nil
		case LineDocString:
			g.attach(l)
		case LineAnnotations:
			g.examples = nil
			g.pending = append(g.pending, l.Annotations...)
		case LineProse:
			g.examples = nil
			g.flush(l)
		case LineHeader:
			g.header(l)
			g.latest = nil
		case LineRow:
			if g.examples == nil {
				g.flush(nil)
				g.diags.Add(CodeTable, l.Pos, 1, "table row outside an Examples section").WithHint("start the table with the line Examples: <step>")
				continue
			}
			g.examples.Rows = append(g.examples.Rows, l)
		}
	}
	g.flush(nil)
	g.current() // an empty file has one empty scenario
}

// current returns the scenario that receives blocks. If there is none yet, it creates one without a header.
func (g *grouper) current() *Scenario {
	if g.scenario == nil {
		g.scenario = &Scenario{}
		g.file.Scenarios = append(g.file.Scenarios, g.scenario)
	}
	return g.scenario
}

func (g *grouper) header(l *Line) {
	g.examples = nil
	switch l.Keyword {
	case "Feature":
		f := &g.file.Feature
		switch {
		case f.Header != nil:
			g.diags.Add(CodeMisplaced, l.Pos, len(l.Keyword), "duplicate Feature header").Note("the first one is at %s", f.Header.Pos).
				WithHint("a file holds one feature; move this one to a separate file")
			g.pending = nil
		case g.scenario != nil:
			g.diags.Add(CodeMisplaced, l.Pos, len(l.Keyword), "Feature header after a scenario or block").WithHint("make Feature: the first header in the file")
			g.pending = nil
		default:
			f.Header, f.Defaults = l, g.pending
			g.pending = nil
		}
	case "Scenario":
		sc := &Scenario{Header: l, Defaults: g.pending}
		g.pending = nil
		if len(g.file.Scenarios) == 1 && g.scenario.Header == nil {
			g.diags.Add(CodeMisplaced, l.Pos, len(l.Keyword), "Scenario header after blocks that belong to no scenario").
				WithHint("put a Scenario: line above the first block")
		}
		g.scenario = sc
		g.file.Scenarios = append(g.file.Scenarios, sc)
	case "Examples":
		g.flush(nil)
		sc := g.current()
		g.examples = &Examples{Header: l}
		sc.Examples = append(sc.Examples, g.examples)
	}
}

// flush ends the current block and adds it to the current scenario.
func (g *grouper) flush(prose *Line) {
	annotations := g.pending
	g.pending = nil
	if len(annotations) == 0 {
		return
	}
	b := &Block{}
	g.latest = nil
	if prose != nil {
		b.Prose = strings.TrimSpace(prose.Keyword + " " + prose.Text)
	}
	var dlq *Annotation
	for _, a := range annotations {
		spec := vocabulary[a.Name]
		switch {
		case spec == nil: // CheckAnnotation reports the unknown name; avoid a second error about a missing head
			b.Mods = append(b.Mods, a)
		case a.Name == "dlq" && dlq == nil:
			dlq = a
		case a.Name == "dlq":
			g.diags.AddAt(CodeBlock, a, "block has two @dlq annotations").
				Note("the first one is at %s", dlq.Pos).WithHint("separate blocks with a blank line or a prose line")
		case spec.isHead && b.Head != nil:
			g.diags.AddAt(CodeBlock, a, "block has two heads, @%s and @%s", b.Head.Name, a.Name).
				Note("the first one is at %s", b.Head.Pos).WithHint("separate blocks with a blank line or a prose line")
			b.Mods = append(b.Mods, a)
		case spec.isHead:
			b.Head = a
		default:
			b.Mods = append(b.Mods, a)
		}
	}
	if b.Head == nil && dlq != nil {
		b.Head, dlq = dlq, nil
	}
	if dlq != nil {
		b.Mods = append(b.Mods, dlq)
	}
	if b.Head == nil {
		g.reportMissingHead(annotations)
		return
	}
	sc := g.current()
	sc.Blocks, g.latest = append(sc.Blocks, b), b
}

func (g *grouper) reportMissingHead(annotations []*Annotation) {
	for _, a := range annotations {
		if vocabulary[a.Name] == nil {
			CheckAnnotation(a, InBlock, g.diags)
			return // the unknown annotation may be a misspelt head
		}
	}
	d := g.diags.AddAt(CodeBlock, annotations[0], "a block needs a head: @source, @step, @llm, @sink or @dlq")
	for _, a := range annotations {
		if vocabulary[a.Name].allowedInSection {
			d.WithHint("to apply @%s to a whole section, put it directly above Feature: or Scenario:, without a blank line; if the file has neither, add `Scenario: NAME` below it", a.Name)
			return
		}
	}
	d.WithHint("@%s modifies a head; put it next to one, without a blank line between them", annotations[0].Name)
}
