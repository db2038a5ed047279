// Package synth makes up rows for a contract: rows that keep all its rules, and rows that break one of them.
//
// Each value is drawn as the text that a file has, read back, and held against the rules. So a value is never wrong by
// accident: if no draw fits, that is an error. The same contract and seed give the same rows.
package synth

import (
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format"
)

const op = "make rows"

// The ways to break a column beside the rules that it lists.
const (
	missing = "missing" // no value, where the column has no null and no default
	badType = "type"    // a text that is no value of its type
)

// Row has a text for each column, and nil for a missing value.
type Row []*string

// Break names a rule of a column.
type Break struct{ Column, Rule string }

// String returns COLUMN:RULE.
func (b Break) String() string { return b.Column + ":" + b.Rule }

// Maker makes the rows of one file.
type Maker struct {
	columns []*column
	format  *format.Def
	reading plan.Reading
	rand    *rand.Rand
	rows    int // that Good has made
}

// New returns a Maker of rows that a source with these fields reads from a file of the format.
//
// Errors: Unimplemented for a format that cannot be written; Invalid for a rule that cannot be read.
func New(fields []plan.Field, f *format.Def, how plan.Reading, seed uint64) (*Maker, error) {
	if f.Columns == nil && !isCSV(f) && !isJSON(f) {
		return nil, errs.E(errs.Unimplemented, op, "files of format %s are not written", f.Name).WithHint("add --format csv or --format jsonl")
	}
	m := &Maker{format: f, reading: how, rand: rand.New(rand.NewPCG(seed, 0))}
	for i := range fields {
		c, err := newColumn(&fields[i], slices.Concat(how.Null, how.NullWords))
		if err != nil {
			return nil, errs.E(errs.Invalid, op, "column %q: %w", fields[i].Name, err)
		}
		m.columns = append(m.columns, c)
	}
	return m, nil
}

// Good returns a row that keeps all rules. A tenth of the values that may be null are null.
//
// Errors: Invalid if no value of a column was found that keeps its rules.
func (m *Maker) Good() (Row, error) {
	row, err := m.full(m.rows)
	m.rows++
	for i := range row {
		// A line of CSV with one null is empty.
		if c := m.columns[i]; c.Nullable && c.absent() == "" && c.Default == nil && len(row) > 1 && m.rand.IntN(10) == 0 {
			row[i] = nil
		}
	}
	return row, err
}

func (m *Maker) full(number int) (Row, error) {
	row := make(Row, len(m.columns))
	for i, c := range m.columns {
		if row[i] = c.find(m.rand, number, ""); row[i] == nil {
			return nil, errs.E(errs.Invalid, op, "no value of column %q was found that keeps all its rules", c.Name).WithHint("see whether the rules exclude each other")
		}
	}
	return row, nil
}

// Breaks returns all rules of the contract that a row of this format may be able to break.
func (m *Maker) Breaks() (all []Break) {
	for _, c := range m.columns {
		// A file that says its types has no other values, and an empty line of CSV is no row.
		if c.Type != "string" && c.Type != "json" && m.format.Columns == nil {
			all = append(all, Break{c.Name, badType})
		}
		if c.absent() != "" && (len(m.columns) > 1 || !isCSV(m.format)) {
			all = append(all, Break{c.Name, c.absent()})
		}
		for _, r := range c.rules {
			all = append(all, Break{c.Name, r.name})
		}
	}
	return all
}

// Bad returns a row that a source rejects for this rule. Where it can, the row keeps all others. number counts the
// rows of the file before it.
//
// Errors: Invalid if the rule is not among Breaks; NotFound if no value was found that breaks it.
func (m *Maker) Bad(b Break, number int) (Row, error) {
	if all := m.Breaks(); !slices.Contains(all, b) {
		hint := "the contract has no rule that a row can break"
		if len(all) > 0 {
			names := make([]string, len(all))
			for i := range all {
				names[i] = all[i].String()
			}
			hint = "these can be broken: " + strings.Join(names, ", ")
		}
		return nil, errs.E(errs.Invalid, op, "%s is no rule that a row of %s can break", b, m.format.Name).WithHint("%s", hint)
	}
	row, err := m.full(number)
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(m.columns, func(c *column) bool { return c.Name == b.Column })
	switch c := m.columns[i]; b.Rule {
	case c.absent():
		row[i] = nil
	case badType:
		row[i] = new(c.noValue())
	default:
		if row[i] = c.find(m.rand, number, b.Rule); row[i] == nil {
			return nil, errs.E(errs.NotFound, op, "no value was found that breaks %s", b).
				WithHint("the rule may hold for every %s, or an earlier rule rejects the same values", c.Type)
		}
	}
	return row, nil
}
