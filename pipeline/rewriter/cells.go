package rewriter

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/runink/runink/internal/data/pii"
	"github.com/runink/runink/internal/data/rewrite"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format/records"
	"github.com/runink/runink/pipeline/operator/aggregate"
	"github.com/runink/runink/pipeline/state"
	"github.com/runink/runink/pipeline/state/rowstore"
	"github.com/runink/runink/pipeline/vector"
)

// columnSearch looks for subjects in one column of a step's state.
type columnSearch struct {
	state.Column
	c      *copier
	record columnRecord // holds the current value
}

// searchesOf returns one columnSearch per column, with nil for each column that is not searched. It returns nil if
// no column is searched.
func (c *copier) searchesOf(columns []state.Column) (all []*columnSearch) {
	for i, column := range columns {
		named := slices.ContainsFunc(column.Names, func(name string) bool { return slices.Contains(c.Columns, name) })
		if !named && column.PII != plan.RejectedPII && (len(c.Columns) > 0 || column.PII == "") {
			continue
		}
		if all == nil {
			all = make([]*columnSearch, len(columns))
		}
		all[i] = &columnSearch{column, c, columnRecord{rows: &vector.Batch{}, json: records.NewWriter([]plan.Field{{Type: column.Type, Layout: column.Layout}})}}
	}
	return all
}

// read decodes the first cell in cells and makes it the current value.
func (s *columnSearch) read(cells []byte) *vector.Vector {
	state.ResetBatch(s.record.rows, 1)
	state.ReadCells(s.record.rows.Cols, cells)
	return s.record.rows.Cols[0]
}

// matches reports whether the current value belongs to a subject.
func (s *columnSearch) matches() (bool, error) {
	text, ok, err := s.record.text(0)
	if err != nil {
		return false, fmt.Errorf("a value of %v in the state is not a valid %s", s.Names, s.Type)
	}
	match := s.c.find(s.Type, text)
	return ok && (match == pii.AsWord || match == pii.InName && s.PII == plan.RejectedPII), nil
}

// cellsHaveSubject reports whether an encoded key or row belongs to a subject.
func cellsHaveSubject(searches []*columnSearch, cells []byte) (found bool, err error) {
	for i := 0; i < len(searches) && !found && err == nil; i++ {
		if s := searches[i]; s != nil {
			s.read(cells)
			found, err = s.matches()
		}
		cells = state.SkipCells(cells, 1)
	}
	return found, err
}

// schemaSearch searches the records of one state.RecordSchema.
type schemaSearch struct {
	c            *copier
	encoding     state.Encoding
	key, columns []*columnSearch
}

// clean returns value with the subjects removed.
func (f *schemaSearch) clean(value []byte, counts *rewrite.StateCounts) (cleaned []byte, err error) {
	if f.encoding == state.SourceRows {
		if slices.ContainsFunc(rowstore.RowsOf(value), f.sourceRowHasSubject) {
			counts.Dropped++
			return nil, nil
		}
		return value, nil
	}
	if f.encoding == state.JSON {
		_, text := state.Varint(value)
		return value, f.searchJSON(text, counts)
	}
	for len(value) > 0 && err == nil {
		var head, cells []byte
		var hasSubject bool
		head, cells, value = f.next(value)
		if f.encoding == state.Groups {
			cells, err = f.cleanGroup(cells, counts)
		} else if hasSubject, err = cellsHaveSubject(f.columns, cells); hasSubject {
			counts.Dropped++
			continue
		}
		if head != nil {
			cleaned = binary.AppendVarint(append(cleaned, head...), int64(len(cells)))
		}
		cleaned = append(cleaned, cells...)
	}
	return cleaned, err
}

// next splits the first row or entry from value. For an entry, head holds the fields that precede its size.
func (f *schemaSearch) next(value []byte) (head, cells, rest []byte) {
	if f.encoding == state.Rows {
		cells, rest = cutCells(value, len(f.columns))
		return nil, cells, rest
	}
	_, rest = state.Varint(value)
	_, rest = state.Varint(rest)
	size, cells := state.Varint(rest)
	return value[:len(value)-len(rest)], cells[:size], cells[size:]
}

func cutCells(data []byte, n int) (cells, rest []byte) {
	rest = state.SkipCells(data, n)
	return data[:len(data)-len(rest)], rest
}

// cleanGroup removes the subjects' values from a group. It keeps the group itself, because its counts and sums also
// cover other people.
func (f *schemaSearch) cleanGroup(cells []byte, counts *rewrite.StateCounts) (cleaned []byte, err error) {
	for i := 0; i < len(f.columns) && err == nil; i++ {
		var cell []byte
		cell, cells = cutCells(cells, 1)
		switch {
		case f.columns[i] == nil:
		case f.columns[i].Bag:
			cell, err = f.columns[i].cleanBag(cell, counts)
		default:
			cell, err = f.columns[i].mask(cell, counts)
		}
		cleaned = append(cleaned, cell...)
	}
	return cleaned, err
}

// mask replaces a subject's value the way a masking sink does. It cannot recompute the aggregate, because the values
// of the group's other rows are no longer stored.
func (s *columnSearch) mask(cell []byte, counts *rewrite.StateCounts) ([]byte, error) {
	v := s.read(cell)
	switch hasSubject, err := s.matches(); {
	case !hasSubject:
		return cell, err
	case s.Type == "string":
		v.SetString(0, pii.Redacted)
	case s.Nullable:
		v.SetNull(0)
	default:
		counts.Left++
		return cell, nil
	}
	counts.Cleared++
	return state.AppendCells(nil, s.record.rows.Cols, 0), nil
}

func (s *columnSearch) cleanBag(cell []byte, counts *rewrite.StateCounts) ([]byte, error) {
	v, kind := s.read(cell), vector.TypeOf(s.Type).Kind
	var cleaned []byte
	for bag := bytes.Clone(v.Bytes(0)); len(bag) > 0; {
		v.Reset(kind, 1)
		_, rest := aggregate.ReadBag(v, 0, bag, s.Ordered)
		if hasSubject, err := s.matches(); err != nil {
			return nil, err
		} else if hasSubject {
			counts.Cleared++
		} else {
			cleaned = append(cleaned, bag[:len(bag)-len(rest)]...)
		}
		bag = rest
	}
	v.Reset(vector.Text, 1)
	v.SetBytes(0, cleaned)
	return state.AppendCells(nil, s.record.rows.Cols, 0), nil
}

// searchJSON increments counts.Left if a Go step's state contains a subject as a word. It cannot modify the state,
// because only the step knows what is safe to remove.
func (f *schemaSearch) searchJSON(text []byte, counts *rewrite.StateCounts) error {
	tokens := json.NewDecoder(bytes.NewReader(text))
	for tokens.UseNumber(); ; {
		switch token, err := tokens.Token(); {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return errors.New("the state of a Go step is not valid JSON")
		case token != nil && f.c.Subjects.Find(fmt.Sprint(token)) != pii.NoMatch:
			counts.Left++
			return nil
		}
	}
}
