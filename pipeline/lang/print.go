package lang

import (
	"strings"
	"unicode/utf8"

	"github.com/runink/runink/internal/slicesx"
)

// maxLineWidth is the maximum width, in columns, of an annotation that is printed on one line.
const maxLineWidth = 110

// Format returns the canonical form of a file. Sections and blocks are indented by two spaces per level, blocks are
// separated by one blank line, and tables are aligned. An annotation is printed on one line if it fits, and
// otherwise with one argument per line. Quoting, key order, comments and prose are preserved.
//
// Call Format only on files that parsed without errors. Text that the parser did not understand is not in the tree
// and would be lost.
func Format(f *File) []byte {
	p := printer{}
	p.computeIndents(f)
	var out []string
	for i := 0; i < len(f.Lines); i++ {
		l := f.Lines[i]
		if l.Kind == LineRow {
			n := i
			for n < len(f.Lines) && f.Lines[n].Kind == LineRow {
				n++
			}
			out = append(out, p.table(f.Lines[i:n])...)
			i = n - 1
			continue
		}
		if l.Kind == LineBlank {
			if len(out) > 0 && out[len(out)-1] != "" {
				out = append(out, "")
			}
			continue
		}
		if p.needsBlankLine(f.Lines, i) && len(out) > 0 && out[len(out)-1] != "" {
			out = append(out, "")
		}
		out = append(out, p.line(f, i)...)
	}
	for len(out) > 0 && out[len(out)-1] == "" {
		out = out[:len(out)-1]
	}
	if len(out) == 0 {
		return nil
	}
	return []byte(strings.Join(out, "\n") + "\n")
}

// printer holds a file's indentation. In a file with a Feature header, scenarios are indented by 2 and blocks by 4.
// Without the header, both move one level to the left.
type printer struct {
	scenarioIndent, blockIndent int
}

func (p *printer) computeIndents(f *File) {
	for _, l := range f.Lines {
		if l.Kind != LineHeader {
			continue
		}
		switch l.Keyword {
		case "Feature":
			p.scenarioIndent = 2
		case "Scenario":
			p.blockIndent = 2
		}
	}
	p.blockIndent += p.scenarioIndent
}

// needsBlankLine reports whether line i must be preceded by a blank line, for example because it starts a new block.
func (p *printer) needsBlankLine(lines []*Line, i int) bool {
	if i == 0 {
		return false
	}
	prev, l := lines[i-1], lines[i]
	switch {
	case prev.Kind == LineProse:
		return l.Kind != LineProse && l.Kind != LineComment && l.Kind != LineDocString
	case prev.Kind == LineDocString:
		return true
	case prev.Kind == LineRow:
		return !rowFollows(lines[i:])
	case prev.Kind == LineHeader && prev.Keyword != "Examples":
		return l.Kind != LineComment
	case l.Kind == LineHeader && l.Keyword == "Examples":
		return prev.Kind != LineComment
	}
	return false
}

// rowFollows reports whether the first of lines that is not a comment is a table row.
func rowFollows(lines []*Line) bool {
	for _, l := range lines {
		if l.Kind != LineComment {
			return l.Kind == LineRow
		}
	}
	return false
}

// indent returns the indentation of line i. Annotations and comments are indented like the line below them.
func (p *printer) indent(f *File, i int) int {
	for _, l := range f.Lines[i:] {
		switch l.Kind {
		case LineComment, LineAnnotations:
			continue
		case LineHeader:
			if l.Keyword == "Feature" {
				return 0
			}
			if l.Keyword == "Examples" && l != f.Lines[i] && p.hasAnnotations(f, i) {
				return p.blockIndent
			}
			return p.scenarioIndent
		case LineBlank:
			if !p.hasAnnotations(f, i) {
				return p.commentIndent(f, i)
			}
		}
		return p.blockIndent
	}
	if !p.hasAnnotations(f, i) {
		return p.commentIndent(f, i)
	}
	return p.blockIndent
}

// hasAnnotations reports whether the first non-comment line at or after i is an annotation line.
func (p *printer) hasAnnotations(f *File, i int) bool {
	for _, l := range f.Lines[i:] {
		switch l.Kind {
		case LineAnnotations:
			return true
		case LineComment:
			continue
		}
		return false
	}
	return false
}

// commentIndent returns the indentation of a standalone comment. It matches the next line that is neither blank nor
// a comment, or the block indentation at the end of the file.
func (p *printer) commentIndent(f *File, i int) int {
	for j := i; j < len(f.Lines); j++ {
		switch f.Lines[j].Kind {
		case LineBlank, LineComment:
			continue
		case LineRow:
			return p.blockIndent
		}
		return p.indent(f, j)
	}
	return p.blockIndent
}

func (p *printer) line(f *File, i int) []string {
	l := f.Lines[i]
	pad := strings.Repeat(" ", p.indent(f, i))
	switch l.Kind {
	case LineComment:
		return []string{pad + l.Comment}
	case LineHeader:
		return []string{strings.TrimRight(pad+l.Keyword+": "+l.Text, " ")}
	case LineDocString:
		return formatDocString(pad, l)
	case LineProse:
		return []string{strings.TrimRight(pad+l.Keyword+" "+l.Text, " ")}
	}
	return p.annotations(pad, l)
}

// annotations formats a line of annotations. A multi-line annotation does not share its lines with other
// annotations.
func (p *printer) annotations(pad string, l *Line) []string {
	var out []string
	canAppend := false // whether another annotation may be appended to the last line of out
	for _, a := range l.Annotations {
		text, fits := formatSingleLine(a)
		if fits && utf8.RuneCountInString(pad+text) <= maxLineWidth {
			if canAppend && utf8.RuneCountInString(out[len(out)-1]+" "+text) <= maxLineWidth {
				out[len(out)-1] += " " + text
			} else {
				out = append(out, pad+text)
			}
			canAppend = true
			continue
		}
		out = append(out, formatMultiLine(pad, a)...)
		canAppend = false
	}
	if l.Comment != "" {
		out[len(out)-1] += " " + l.Comment
	}
	return out
}

// formatSingleLine formats an annotation on one line. It returns false if the annotation contains comments.
func formatSingleLine(a *Annotation) (string, bool) {
	if len(a.Args) == 0 {
		return "@" + a.Name, len(a.Tail) == 0
	}
	parts := make([]string, len(a.Args))
	for i, arg := range a.Args {
		if len(arg.Before) > 0 || arg.After != "" {
			return "", false
		}
		parts[i] = argText(arg)
	}
	return "@" + a.Name + "(" + strings.Join(parts, ", ") + ")", len(a.Tail) == 0
}

// formatMultiLine formats an annotation with one argument per line.
func formatMultiLine(pad string, a *Annotation) []string {
	out := []string{pad + "@" + a.Name + "("}
	argPad := pad + "  "
	for i, arg := range a.Args {
		for _, c := range arg.Before {
			out = append(out, argPad+c)
		}
		line := argPad + argText(arg)
		if i < len(a.Args)-1 {
			line += ","
		}
		if arg.After != "" {
			line += " " + arg.After
		}
		out = append(out, line)
	}
	for _, c := range a.Tail {
		out = append(out, argPad+c)
	}
	return append(out, pad+")")
}

func argText(a Arg) string {
	if a.Key == "" {
		return valueText(a.Value)
	}
	if a.Column {
		return "`" + a.Key + "`=" + valueText(a.Value)
	}
	return a.Key + "=" + valueText(a.Value)
}

func valueText(v Value) string {
	switch v.Kind {
	case ValueBare:
		return v.Text
	case ValueString:
		return `"` + escaper.Replace(v.Text) + `"`
	}
	parts := slicesx.Map(v.List, valueText)
	return "[" + strings.Join(parts, ", ") + "]"
}

var escaper = strings.NewReplacer(`"`, `\"`, `\`, `\\`, "\n", `\n`, "\t", `\t`)

// table formats adjacent rows with their columns aligned.
func (p *printer) table(rows []*Line) []string {
	var width []int
	for _, r := range rows {
		for i, c := range r.Cells {
			if i == len(width) {
				width = append(width, 0)
			}
			width[i] = max(width[i], utf8.RuneCountInString(c.Raw))
		}
	}
	pad := strings.Repeat(" ", p.blockIndent)
	out := make([]string, len(rows))
	for i, r := range rows {
		var b strings.Builder
		b.WriteString(pad + "|")
		for j, c := range r.Cells {
			b.WriteString(" " + c.Raw + strings.Repeat(" ", width[j]-utf8.RuneCountInString(c.Raw)) + " |")
		}
		out[i] = b.String()
	}
	return out
}

// Quote returns a text as a quoted value.
func Quote(text string) string { return valueText(Value{Kind: ValueString, Text: text}) }
