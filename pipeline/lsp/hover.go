package lsp

import (
	"fmt"
	"regexp"
	"strings"
	"unicode/utf8"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/lang"
)

// hover returns Markdown about the word at offset. For any other place in a block, it lists the block's columns.
func (d *document) hover(offset int) string {
	c := d.locate(offset)
	output := columnList(c.output.fields)
	if c.output.name == "" {
		output = columnList(c.inputs())
	}
	if c.catalog != nil {
		name, fields := c.catalog.Describe(c.query, offset-c.queryStart)
		if name == "" {
			return output
		}
		if len(fields) == 0 {
			fields = named(c.output.fields, name)
		}
		return columnList(fields)
	}
	text := string(d.text)
	namesStream := c.annotation != nil && (c.key == "from" || c.key == "with")
	inWord := func(r rune) bool { return isWordRune(r) || namesStream && r == '-' }
	before, after := strings.TrimRightFunc(text[:offset], inWord), strings.TrimLeftFunc(text[offset:], inWord)
	word, doc := text[len(before):len(text)-len(after)], ""
	switch {
	case c.annotation == nil:
		for _, a := range lang.Reference() {
			if a.Name == word && strings.HasSuffix(before, "@") {
				doc = a.Doc
			}
		}
	case namesStream:
		return columnList(fieldsOf(c.above, word))
	case c.key == "" && !c.quoted && strings.HasPrefix(after, "="):
		for _, k := range c.keys() {
			if k.Name == word {
				return withoutLinks(k.Doc)
			}
		}
		return columnList(named(c.output.fields, word))
	case c.key == "":
		for _, def := range compile.Builtins() {
			if def.Name == c.stepName() {
				doc = def.Doc
			}
		}
	case strings.HasPrefix(after, "("):
		for _, f := range expr.Functions() {
			if strings.HasPrefix(f.Usage, word+"(") {
				return "`" + f.Usage + "`\n\n" + withoutLinks(f.Doc)
			}
		}
	default:
		if fields := named(append(c.inputs(), c.output.fields...), word); len(fields) > 0 {
			return columnList(fields[:1])
		}
	}
	return strings.TrimSpace(withoutLinks(doc) + "\n\n" + output)
}

func named(fields []plan.Field, name string) []plan.Field {
	return slicesx.Filter(fields, func(f plan.Field) bool { return strings.EqualFold(f.Name, name) })
}

// columnList returns a code block with a line for each column.
func columnList(fields []plan.Field) string {
	if len(fields) == 0 {
		return ""
	}
	width := 0
	for _, f := range fields {
		width = max(width, utf8.RuneCountInString(f.Name))
	}
	var b strings.Builder
	for _, f := range fields { // A line break in a name could end the block.
		fmt.Fprintf(&b, "%-*s  %s\n", width, strings.Join(strings.Fields(f.Name), " "), typeOf(&f))
	}
	return "```text\n" + b.String() + "```"
}

func typeOf(f *plan.Field) string {
	text := f.Type
	if f.Type == "time" && f.IsDateOnly() {
		text = "date"
	}
	if f.Nullable {
		text += ", nullable"
	}
	if f.PII != "" {
		text += ", pii"
	}
	return text
}

// withoutLinks replaces the links in a text of the manual with their titles. Their relative targets do not work in an
// editor.
func withoutLinks(doc string) string {
	if !strings.Contains(doc, "](") {
		return doc
	}
	return regexp.MustCompile(`\[([^\[\]]*)\]\([^)]*\)`).ReplaceAllString(doc, "$1")
}
