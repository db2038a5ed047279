package lsp

import (
	"slices"
	"strings"
	"unicode"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/sql"
	"github.com/runink/runink/pipeline/sql/sqltext"
)

// cursor describes what surrounds a position in a document.
type cursor struct {
	params []string
	above  []stream    // the streams that the block can read
	output stream      // of the block
	block  *lang.Block // nil above a scenario's first block

	// In a query:
	catalog    *sqltext.Catalog
	query      string
	queryStart int

	// Between the parentheses of an annotation:
	annotation *lang.Annotation
	key        string // empty before the = and in a positional value
	first      bool   // in the first argument
	quoted     bool
}

func (d *document) locate(offset int) *cursor {
	c := &cursor{}
	if d.isSQL() {
		if d.known.step != nil {
			c.enterBlock(d.known, *d.known.step)
		}
		c.enterQuery(d.known, string(d.text), 0)
		return c
	}
	file, _ := d.parse()
	line := d.text.position(offset).Line + 1
	var at blockRef
	for i, sc := range file.Scenarios {
		if sc.Header != nil && sc.Header.Pos.Line <= line {
			at, c.block = blockRef{i, -1}, nil
		}
		for k, b := range sc.Blocks {
			if b.Head.Pos.Line <= line || len(b.Mods) > 0 && b.Mods[0].Pos.Line <= line {
				at, c.block = blockRef{i, k}, b
			}
		}
	}
	c.enterBlock(d.known, at)
	var current *lang.Line
	for _, l := range file.Lines {
		if l.Pos.Line <= line && l.Kind != lang.LineBlank {
			current = l
		}
	}
	if current == nil {
		return c
	}
	if start := d.text.offsetOf(current.TextPos); current.Kind == lang.LineDocString && start <= offset && offset < start+len(current.Text) {
		c.enterQuery(d.known, current.Text, start)
	}
	for _, a := range current.Annotations {
		if start := d.text.offsetOf(a.Pos) + a.Width(); start < offset && d.text[start] == '(' && c.scanArguments(string(d.text[start+1:offset])) {
			c.annotation = a
			break
		}
	}
	return c
}

func (c *cursor) enterBlock(known symbols, at blockRef) {
	if at.scenario >= len(known.scenarios) {
		return
	}
	sc := known.scenarios[at.scenario]
	c.params = sc.params
	for _, s := range sc.streams {
		if s.block < at.block {
			c.above = append(c.above, s)
		} else if s.block == at.block {
			c.output = s
		}
	}
}

func (c *cursor) enterQuery(known symbols, text string, start int) {
	c.query, c.queryStart = text, start
	c.catalog = &sqltext.Catalog{Tables: slices.Clone(known.files), Functions: sql.FunctionNames(), Params: c.params}
	for _, s := range c.above {
		c.catalog.Tables = append(c.catalog.Tables, s.name)
	}
	c.catalog.Columns = func(t sqltext.Table) []plan.Field {
		return slices.Concat(known.tables[t.Text], fieldsOf(c.above, t.Name))
	}
}

// scanArguments reads the text from an annotation's opening parenthesis to the cursor, and reports whether the cursor
// is in an argument. The syntax tree cannot tell, because it omits an unfinished argument.
func (c *cursor) scanArguments(text string) bool {
	c.key, c.first, c.quoted = "", true, false
	inList, inComment := false, false
	for i := 0; i < len(text); i++ {
		switch b := text[i]; {
		case b == '\n':
			inComment, c.quoted = false, false
		case inComment:
		case b == '"':
			c.quoted = !c.quoted
		case c.quoted && b == '\\':
			i++
		case c.quoted:
		case b == '#':
			inComment = true
		case b == ')':
			return false
		case b == '[', b == ']':
			inList = b == '['
		case b == ',' && !inList:
			c.key, c.first = "", false
		case b == '=' && c.key == "":
			before := strings.TrimRight(text[:i], " `")
			c.key = before[wordStart(before):]
		}
	}
	return !inComment
}

// inputs returns the columns that the block reads.
func (c *cursor) inputs() (fields []plan.Field) {
	if c.block == nil || c.block.Head.Name == "source" {
		return nil
	}
	if c.block.Head.Arg("from") == nil && len(c.above) > 0 {
		latest := c.above[len(c.above)-1]
		for _, s := range c.above {
			if s.isStep {
				latest = s
			}
		}
		fields = slices.Clone(latest.fields)
	}
	for _, key := range []string{"from", "with"} {
		if a := c.block.Head.Arg(key); a != nil {
			for _, name := range a.Value.Strings() {
				fields = append(fields, fieldsOf(c.above, name)...)
			}
		}
	}
	return fields
}

// stepName returns the first value of the @step around the cursor, or "".
func (c *cursor) stepName() string {
	if c.annotation == nil || c.annotation.Name != "step" || c.annotation.Positional(0) == nil {
		return ""
	}
	return c.annotation.Positional(0).Value.Text
}

func isWordRune(r rune) bool { return r == '_' || unicode.IsLetter(r) || unicode.IsDigit(r) }

// wordStart returns the offset of the word at the end of text.
func wordStart(text string) int { return len(strings.TrimRightFunc(text, isWordRune)) }
