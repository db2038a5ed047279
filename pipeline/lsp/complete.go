package lsp

import (
	"regexp"
	"slices"
	"strings"

	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/format/formats"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/sql/sqltext"
)

func (d *document) complete(offset int) []completionItem {
	c := d.locate(offset)
	if c.catalog != nil {
		return d.completeQuery(c, offset)
	}
	before := string(d.text[:offset])
	start := wordStart(before)
	namesStream := c.key == "from" || c.key == "with"
	for namesStream && strings.HasSuffix(before[:start], "-") {
		start = wordStart(before[:start-1])
	}
	items, replaced, seen := []completionItem{}, d.text.span(start, offset), map[string]bool{}
	add := func(kind int, name, text, detail string) {
		if !seen[name] && strings.HasPrefix(strings.ToLower(name), strings.ToLower(before[start:])) {
			seen[name] = true
			items = append(items, completionItem{name, kind, withoutLinks(detail), textEdit{replaced, text}})
		}
	}
	addAll := func(kind int, names ...string) {
		for _, name := range names {
			add(kind, name, name, "")
		}
	}
	switch {
	case c.annotation == nil && strings.HasSuffix(before[:start], "@"):
		for _, a := range lang.Reference() {
			add(itemKeyword, a.Name, a.Name, a.Doc)
		}
	case c.annotation == nil, c.key == "name", c.key == "file":
	case c.annotation.Name == "dialect":
		addAll(itemKeyword, lang.Dialects()...)
	case strings.HasSuffix(before[:start], "${"):
		addAll(itemVariable, c.params...)
	case c.key == "" && c.first && c.annotation.Name == "step":
		addAll(itemFunction, lang.SQLStep)
		for _, def := range compile.Builtins() {
			add(itemFunction, def.Name, def.Name, def.Doc)
		}
	case c.key == "" && c.quoted:
	case c.key == "":
		for _, k := range c.keys() {
			add(itemProperty, k.Name, k.Name+"=", k.Doc)
		}
	case namesStream:
		for _, s := range c.above {
			addAll(itemStruct, s.name)
		}
	case c.key == "on_error":
		addAll(itemKeyword, "dlq", "fail", "skip")
	case c.key == "format":
		addAll(itemKeyword, formats.Names()...)
	default:
		fields, inExpression := c.inputs(), c.quoted && !slices.Contains([]string{"key", "by", "on", "field", "fields", "column", "input"}, c.key)
		if c.annotation.Name == "quality" {
			fields = c.output.fields
		}
		for _, f := range fields {
			text := f.Name
			if inExpression && wordStart(text) > 0 && !strings.HasSuffix(before[:start], "`") {
				text = "`" + text + "`"
			}
			add(itemField, f.Name, text, typeOf(&f))
		}
		for _, f := range expr.Functions() {
			if name, _, _ := strings.Cut(f.Usage, "("); inExpression && len(fields) > 0 {
				add(itemFunction, name, name, f.Usage)
			}
		}
	}
	return items
}

func (d *document) completeQuery(c *cursor, offset int) []completionItem {
	kinds := [...]int{
		sqltext.RoleColumn: itemField, sqltext.RoleTable: itemStruct, sqltext.RoleParam: itemVariable, sqltext.RoleFunction: itemFunction, sqltext.RoleKeyword: itemKeyword,
	}
	start, candidates := c.catalog.Complete(c.query, offset-c.queryStart)
	items, replaced := make([]completionItem, len(candidates)), d.text.span(c.queryStart+start, offset)
	for i, x := range candidates {
		items[i] = completionItem{Label: x.Text, Kind: kinds[x.Role], TextEdit: textEdit{replaced, x.Text}}
		if x.Field != nil {
			items[i].Detail = typeOf(x.Field)
		}
	}
	return items
}

// keys returns the keys of the annotation around the cursor. Those of a built-in step come from its usage.
func (c *cursor) keys() (keys []lang.Key) {
	for _, a := range lang.Reference() {
		if c.annotation != nil && a.Name == c.annotation.Name {
			keys = slices.Clone(a.Keys)
		}
	}
	if c.stepName() == lang.SQLStep {
		keys = append(keys, lang.Key{Name: "file", Doc: "The file that holds the query, relative to the .dsl file"})
	}
	for _, def := range compile.Builtins() {
		if def.Name != c.stepName() || def.ColumnKeys {
			continue
		}
		for _, m := range regexp.MustCompile("[ (`](\\w+)=").FindAllStringSubmatch(def.Usage+" "+def.Doc, -1) {
			keys = append(keys, lang.Key{Name: m[1], Doc: def.Doc})
		}
	}
	return keys
}
