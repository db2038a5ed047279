package infer

import (
	"bytes"
	"fmt"
	"maps"
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types/text"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/format/xmlrows"
)

// Inference first takes a file literally: one blank string makes a column of numbers text. Table.Tidy then
// offers the better readings, and the caller chooses. A plan does not record the choice, because readers follow its
// columns.

func isBlank(raw []byte) bool { return raw[0] == '"' && len(bytes.Trim(raw, "\" \u00a0\u3000")) == 0 }

// respelled returns the JSON number or boolean for a JSON string such as ".5" or "true", or nil.
func respelled(raw []byte) []byte {
	if raw[0] != '"' {
		return nil
	}
	written := string(raw[1 : len(raw)-1])
	if written == "true" || written == "false" {
		return []byte(written)
	}
	if number := text.Respell(written); number != written && text.IsNumber([]byte(number)) {
		return []byte(number)
	}
	return nil
}

// resolveUntidy records the type that a column has without its untidy values, and then adds those values.
func (t *Table) resolveUntidy(c *column) {
	if len(c.untidy) == 0 && !c.repeatsLabel {
		return
	}
	tidy := *c
	tidy.candidates = slices.DeleteFunc(slices.Clone(c.candidates), func(t *candidateType) bool { return t.name == "json" })
	for _, raw := range c.untidy {
		if isBlank(raw) {
			c.notation.blanks = union(c.notation.blanks, []string{textOf(raw)})
		} else {
			tidy.classifyJSON(respelled(raw))
		}
		c.classifyJSON(raw)
	}
	if c.repeatsLabel {
		c.classifyJSON(fmt.Appendf(nil, "%q", c.name))
	}
	f := plan.Field{Name: c.name, Type: "string"}
	if tidy.values > 0 && !tidy.nested {
		new(Table).chooseType(&tidy, &f, -1) // Its warnings would repeat those of the literal reading.
	}
	t.onlyBlanks[c.name] = tidy.values == 0
	if f.Type != "string" {
		t.tidyTypes[c.name], t.longIntegers[c.name] = f, tidy.hasLongIntegers()
	}
}

// Tidy calls accept for each reading that differs from the literal one, and applies those that it accepts.
func (t *Table) Tidy(accept func(Alternative) bool) {
	for _, f := range t.Fields {
		if tidy, ok := t.tidyTypes[f.Name]; ok && !t.declared[f.Name] && !t.partitions[f.Name] {
			t.tidyColumn(f, tidy, accept)
		}
	}
	t.joinRowText(accept)
}

func (t *Table) tidyColumn(literal, tidy plan.Field, accept func(Alternative) bool) {
	name := literal.Name
	missing := union(t.notations[name].blanks, slices.Collect(maps.Keys(t.markers[name])))
	hasTextNumbers := slices.Contains(t.textNumbers.columns, name)
	decimal, thousands, hasOneStyle := t.textNumbers.options()
	if hasTextNumbers && !hasOneStyle || !hasTextNumbers && len(missing) == 0 && tidy.Type == literal.Type {
		return
	}
	tidy.Name, tidy.Nullable = name, literal.Nullable || len(missing) > 0
	if accept(Alternative{Kind: Untidy, Field: tidy}) {
		t.ReadOptions.InferredNullMarkers = union(t.ReadOptions.InferredNullMarkers, missing)
		t.Retype(tidy, "")
		if hasTextNumbers {
			t.ReadOptions.Decimal, t.ReadOptions.Thousands = decimal, thousands
		}
	}
}

// commonType returns f with a type that also holds the values of g. It returns false if only text does.
func commonType(f, g plan.Field, hasLongIntegers bool) (plan.Field, bool) {
	if typeName(&f) == typeName(&g) {
		return f, true
	}
	if number := plan.CommonNumber(&f, &g); number.Type != "" && !hasLongIntegers {
		f.Type = number.Type
		return f, true
	}
	return plan.Field{Name: f.Name, Type: "string", Nullable: f.Nullable}, false
}

// mergeTidyTypes prepares for merging the column g of a later file into the column f of t.
func (t *Table) mergeTidyTypes(f *plan.Field, o *Table, g *plan.Field) {
	current, isUntidy := t.tidyTypes[f.Name]
	incoming, becomesUntidy := o.tidyTypes[g.Name]
	if !isUntidy {
		current = *f
	}
	if !becomesUntidy {
		incoming = *g
	}
	common, fits := commonType(current, incoming, t.longIntegers[f.Name] || o.longIntegers[g.Name])
	switch {
	case t.hasSchema || o.valueless[g.Name]:
	case o.onlyBlanks[g.Name]:
		if current.Type != "string" && !isNested(&current) {
			t.tidyTypes[f.Name] = current
		}
		t.onlyBlanks[f.Name] = t.onlyBlanks[f.Name] || t.valueless[f.Name]
	case t.onlyBlanks[f.Name] && incoming.Type != "string" && !isNested(&incoming), t.valueless[f.Name] && becomesUntidy:
		t.tidyTypes[f.Name] = incoming
	case !fits:
		delete(t.tidyTypes, f.Name)
	case isUntidy || becomesUntidy:
		t.tidyTypes[f.Name] = common
	}
	if !o.valueless[g.Name] && !o.onlyBlanks[g.Name] {
		delete(t.onlyBlanks, f.Name)
	}
}

// mergeUntidy adds what a later file shows about the tidy readings.
func (t *Table) mergeUntidy(o *Table) {
	for i := range t.Fields {
		if g := o.findField(t.Fields[i].Name); g != nil {
			t.mergeTidyTypes(&t.Fields[i], o, g)
		}
	}
	t.textNumbers.merge(&o.textNumbers)
	for name, isText := range o.rowText {
		if wasText, known := t.rowText[name]; !known || wasText {
			t.rowText[name] = isText
		}
	}
	for _, n := range o.Notes {
		if n.Topic == format.ChosenReading && !slices.Contains(t.Notes, n) {
			t.Notes = append(t.Notes, n)
		}
	}
}

// joinRowText offers one column for the text of XML rows, whether or not a row has anything else.
func (t *Table) joinRowText(accept func(Alternative) bool) {
	alone, beside := xmlrows.TextColumns(t.ReadOptions.Element, t.rowText)
	from, to := plan.FieldIndex(t.Fields, alone), plan.FieldIndex(t.Fields, beside)
	if from < 0 || to < 0 || from == to || t.ReadOptions.Types[alone] != "" || isNested(&t.Fields[from]) {
		return
	}
	dropped := t.Fields[from]
	joined, fits := commonType(t.Fields[to], dropped, t.longIntegers[alone] || t.longIntegers[beside])
	if t.ReadOptions.Types[beside] != "" {
		if joined = t.Fields[to]; !fits && joined.Type != "string" && !(plan.IsNumber(joined.Type) && isNumber(&dropped)) {
			return
		}
	}
	if !accept(Alternative{Kind: RowText, Field: dropped}) {
		return
	}
	t.Fields[to] = joined
	t.Fields = slices.Delete(t.Fields, from, from+1)
	t.notations[beside].merge(t.notations[alone])
	maps.Copy(t.markers[beside], t.markers[alone])
	t.valueless[beside] = t.valueless[beside] && t.valueless[alone]
	t.dropTextWarnings(alone)
	for i, row := range t.Rows {
		if row[to] == nil {
			row[to] = row[from]
		}
		t.Rows[i] = slices.Delete(row, from, from+1)
	}
}
