package compile

import (
	"cmp"
	"slices"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/plan/rule"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/expr/stored"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/local"
)

// droppedMarker marks an example row that a filter or join is expected to drop.
const droppedMarker = "!dropped"

// exampleColumn is one column of an Examples table.
type exampleColumn struct {
	cell     lang.Cell
	name     string        // field name
	field    *plan.Field   // nil if the field was not found; the error has already been reported
	table    *exampleTable // set for an input of a query
	isRight  bool          // belongs to the right side of a join
	isOutput bool          // is an output column, at or after ->
}

// resolveExamples checks the scenario's Examples tables and converts their rows to examples.
func (s *scenario) resolveExamples() {
	for _, t := range s.ast.Examples {
		if b := s.findExampleStep(t); b != nil {
			s.parseExampleTable(b, t)
		}
	}
}

// findExampleStep returns the step that a table refers to, or nil after reporting an error.
func (s *scenario) findExampleStep(t *lang.Examples) *graph.Block {
	h := t.Header
	name, suffix, hasSuffix := strings.Cut(h.Text, " ")
	if hasSuffix && strings.HasPrefix(suffix, "from ") {
		s.notImplemented(h.TextPos, len(h.Text), "Examples from a directory")
		return nil
	}
	steps := func() (all []string) {
		for _, b := range s.Blocks {
			if b.Kind == plan.KindStep && !b.IsCounter && !b.MeasuresRule && !b.IsQueryPart() && !b.IsPort() && b.UserBlock() == b {
				all = append(all, b.Name)
			}
		}
		return all
	}
	b := s.ByName[h.Text]
	switch {
	case s.ReportAmbiguousName(h.TextPos, h.Text):
		return nil
	case b != nil && b.Query != nil && b.OutSchema == nil: // The query's error has been reported.
		return nil
	case h.Text == "":
		s.Diags.Add(lang.CodeExamples, h.Pos, len(h.Keyword), "Examples header does not name a step").
			WithHint("write Examples: <step>; the steps are %s", lang.LazyString(func() string { return lang.JoinNames(steps()) }))
		return nil
	case b == nil || b.Kind != plan.KindStep || b.IsQueryPart():
		message := "unknown step %q"
		if b != nil {
			message = "%q is not a step; only steps can have examples"
		}
		s.Diags.Add(lang.CodeExamples, h.TextPos, len(h.Text), message, h.Text).
			WithHint("%s", lang.SuggestName(name, "the steps are %s", steps))
		return nil
	case len(t.Rows) < 2:
		s.Diags.Add(lang.CodeExamples, h.Pos, len(h.Keyword), "Examples table has no example rows").
			WithHint("write a header row with the input columns, then -> before the first output column, and add one row per example")
		return nil
	}
	return b
}

func (s *scenario) parseExampleTable(b *graph.Block, t *lang.Examples) {
	cols, ok := s.parseExampleHeader(b, t.Rows[0])
	for _, row := range t.Rows[1:] {
		if len(row.Cells) != len(cols) {
			s.Diags.Add(lang.CodeExamples, row.Pos, 1, "row has %d cells, but the table has %d columns", len(row.Cells), len(cols)).
				WithHint("write one cell per column; an empty output cell is not compared, and an empty input cell is the zero value")
			ok = false
			continue
		}
		if ex, rowOK := s.parseExampleRow(b, cols, row); rowOK && ok {
			s.examples = append(s.examples, ex)
		}
	}
}

// parseExampleHeader parses the first row of a table.
func (s *scenario) parseExampleHeader(b *graph.Block, row *lang.Line) ([]exampleColumn, bool) {
	cols := make([]exampleColumn, 0, len(row.Cells))
	ok, inOutput := true, false
	seen := map[string]bool{}
	for _, c := range row.Cells {
		col := exampleColumn{cell: c, name: c.Text}
		if name, hasArrow := strings.CutPrefix(c.Text, "->"); hasArrow {
			if inOutput {
				s.Diags.Add(lang.CodeExamples, c.Pos, 2, "duplicate -> in the header row").WithHint("write -> only once, before the first output column")
				ok = false
			}
			inOutput = true
			col.name = strings.TrimSpace(name)
		}
		col.isOutput = inOutput
		at := c.Pos
		at.Col += len(c.Text) - len(col.name)
		sc, side, invalidStream := b.InSchema, "input", false
		if inOutput {
			sc, side = b.OutSchema, "output"
		} else if b.Query != nil {
			col.table, col.name = s.findExampleTable(b, col.name, at)
			if col.table == nil {
				ok, invalidStream = false, true
			} else {
				sc, side = col.table.schema, "table "+col.table.name
			}
		} else if stream, field, hasDot := strings.Cut(col.name, "."); hasDot {
			if b.Right == nil || stream != writtenBlock(b.Right.Block).Name {
				d := s.Diags.Add(lang.CodeExamples, at, max(len(stream), 1), "%q is not the right side of step %s", stream, b.Name)
				if b.Right != nil {
					d.WithHint("%s", cmp.Or(lang.DidYouMean(stream, []string{writtenBlock(b.Right.Block).Name}), "its right side is "+writtenBlock(b.Right.Block).Name))
				} else {
					d.WithHint("the step is not a join, so write its input fields without a dot")
				}
				ok, invalidStream = false, true
			} else {
				sc, side = b.RightSchema, "right side"
				if b.RightKeys != nil {
					sc = b.Right.Block.InSchema
				}
			}
			col.name, col.isRight = field, true
			at.Col += len(stream) + 1
		}
		if sc != nil && !invalidStream {
			if col.field = sc.Field(col.name); col.field == nil {
				d := s.Diags.Add(lang.CodeExamples, at, max(len(col.name), 1), "the %s of step %s has no field %q", side, b.Name, col.name)
				sc.AddFieldsNote(d)
				d.WithHint("%s", lang.SuggestName(col.name, "use one of these fields, or remove the column", sc.Names))
				ok = false
			}
		}
		id := side + "." + col.name
		if seen[id] {
			s.Diags.Add(lang.CodeExamples, at, max(len(col.name), 1), "duplicate column %q", col.name).WithHint("remove one of them")
			ok = false
		}
		seen[id] = true
		cols = append(cols, col)
	}
	if !inOutput {
		s.Diags.Add(lang.CodeExamples, row.Pos, 1, "Examples table has no output column").WithHint("write -> before the first output column: | origin | -> city |")
		ok = false
	}
	return cols, ok
}

// parseExampleRow parses one example row.
func (s *scenario) parseExampleRow(b *graph.Block, cols []exampleColumn, row *lang.Line) (local.Example, bool) {
	ex := local.Example{Block: b.Name, Pos: row.Pos, Input: map[string]*string{}}
	ex.IsQuery = b.Query != nil
	ok, firstOut := true, true
	for i, c := range row.Cells {
		col := cols[i]
		if col.isOutput && firstOut {
			firstOut = false
			if strings.HasPrefix(c.Text, "!") {
				ok = s.parseExampleMarker(b, c, &ex) && ok
				continue
			}
		}
		if c.Text == "" {
			continue
		}
		if col.isOutput && (ex.Reject != "" || ex.Dropped) {
			s.Diags.Add(lang.CodeExamples, c.Pos, len(c.Raw), "a rejected or dropped row cannot have output values").WithHint("leave the cells after the ! marker empty")
			ok = false
			continue
		}
		v, cellOK := s.parseExampleCell(col, c)
		ok = ok && cellOK
		switch {
		case col.isOutput && ex.Want == nil:
			ex.Want = map[string]*string{col.name: v}
		case col.isOutput:
			ex.Want[col.name] = v
		case col.table != nil:
			col.table.setCell(&ex, col.name, v)
		case col.isRight && ex.Right == nil:
			ex.Right = map[string]*string{col.name: v}
		case col.isRight:
			ex.Right[col.name] = v
		default:
			ex.Input[col.name] = v
		}
	}
	if b.SortKeys != nil {
		s.includeSortKeys(b, &ex)
	}
	return ex, ok
}

// parseExampleMarker parses a cell of the form !kind.
func (s *scenario) parseExampleMarker(b *graph.Block, c lang.Cell, ex *local.Example) bool {
	if c.Text == droppedMarker {
		ex.Dropped = true
		return true
	}
	kinds := []string{"dropped"}
	failures := b.Failures
	for _, part := range s.Blocks {
		if part.Query == b {
			failures = slices.Concat(failures, part.Failures)
		}
	}
	for _, f := range failures {
		for _, k := range f.Kinds {
			if k != "encode" && k != "decode" && k != "contract" { // these kinds are not caused by the step itself
				kinds = graph.AppendUnique(kinds, k)
			}
		}
	}
	ex.Reject = c.Text[1:]
	if !b.IsUnbound() && !slices.Contains(kinds, ex.Reject) {
		d := s.Diags.Add(lang.CodeExamples, c.Pos, len(c.Raw), "step %s never rejects rows as %q", b.Name, ex.Reject)
		d.WithHint("%s", cmp.Or(lang.DidYouMean(ex.Reject, kinds), "write !"+strings.Join(kinds, " or !")))
		return false
	}
	return true
}

// parseExampleCell parses a value, where - means null and "" means the empty string. It returns a nil value for
// null.
func (s *scenario) parseExampleCell(col exampleColumn, c lang.Cell) (*string, bool) {
	text := c.Text
	switch {
	case text == "-":
		if col.field != nil && !col.field.Nullable {
			s.Diags.Add(lang.CodeExamples, c.Pos, len(c.Raw), "field %s is not nullable", col.name).
				WithHint(`write "" for an empty string, or make the field a pointer`)
			return nil, false
		}
		return nil, true
	case text == `""`:
		text = ""
	}
	if col.field == nil {
		return &text, true
	}
	_, err := local.ParseCell(col.field, text)
	if err == nil {
		return &text, true
	}
	notation := rule.FormatHint(col.field.Type, col.field.Layout)
	if col.field.Stored != "" {
		notation = "a value of type " + stored.TypeOf(col.field.Shape()).String()
	}
	s.Diags.Add(lang.CodeExamples, c.Pos, len(c.Raw), "%s: %v", col.name, err).
		WithHint("write %s; an empty output cell is not compared, and an empty input cell is the zero value", notation)
	return nil, false
}
