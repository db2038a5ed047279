package lang

import (
	"strings"

	"github.com/runink/runink/internal/plan"
)

// docQuotes starts and ends a doc string, on lines of their own. The opening quotes may be followed by the name of a
// language, as in Gherkin.
const docQuotes = `"""`

// docString scans a doc string. Its text is kept exactly as written, so that offsets in it can be turned into positions.
func (s *scanner) docString(l *Line) *Line {
	l.Kind, l.Keyword = LineDocString, strings.TrimPrefix(s.restOfLine(), docQuotes)
	if l.Keyword != "" && !plan.IsVariable(l.Keyword) {
		s.diags.Add(CodeString, l.Pos, len(docQuotes), "text follows the opening quotes of a doc string").WithHint(`put each %s on a line of its own`, docQuotes)
		if strings.HasSuffix(l.Keyword, docQuotes) {
			s.endLine()
			return nil
		}
	}
	s.endLine()
	l.TextPos = s.pos()
	for from := s.off; !s.eof(); s.endLine() {
		if strings.TrimSpace(s.restOfLine()) == docQuotes {
			l.Text = s.src[from:s.off]
			s.endLine()
			return l
		}
	}
	s.diags.Add(CodeString, l.Pos, len(docQuotes), "doc string is missing its closing quotes").WithHint(`end it with %s on a line of its own`, docQuotes)
	return nil
}

// attach adds a doc string to the block that it follows.
func (g *grouper) attach(l *Line) {
	g.flush(nil)
	b := g.latest
	if g.latest = nil; b == nil {
		g.diags.Add(CodeMisplaced, l.Pos, len(docQuotes), "doc string outside a block").WithHint(`put it directly below @step("sql") or its sentence`)
		return
	}
	if name := b.Head.Positional(0); b.Head.Name != "step" || name != nil && name.Value.Text != SQLStep {
		g.diags.Add(CodeMisplaced, l.Pos, len(docQuotes), "only a SQL step can have a doc string").WithHint(`start the block with @step("sql"), or write comments with #`)
		return
	}
	b.Doc = l
}

// SQLStep is the name of the step whose doc string is a query.
const SQLStep = "sql"

// QueryFile returns the value of file= if b is a SQL step, and otherwise "".
func (b *Block) QueryFile() string {
	name, file := b.Head.Positional(0), b.Head.Arg("file")
	if b.Head.Name != "step" || name == nil || name.Value.Text != SQLStep || file == nil {
		return ""
	}
	return file.Value.Text
}

// formatDocString indents the quotes. The text is not changed, because a string in it may span lines.
func formatDocString(pad string, l *Line) []string {
	pad += "  "
	return []string{pad + docQuotes + l.Keyword + "\n" + l.Text + pad + docQuotes}
}
