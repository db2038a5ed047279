package rewriter

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/runink/runink/internal/pii"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/rewrite"
	"github.com/runink/runink/pipeline/format/records"
	"github.com/runink/runink/pipeline/operator/aggregate"
	"github.com/runink/runink/pipeline/state"
	"github.com/runink/runink/pipeline/vector"
)

// search looks for subjects in one cell of a step's state.
type search struct {
	state.Column
	c      *copying
	record columnRecord // of one value
}

// searchesOf returns one for each column, which is nil if the column is not searched. It returns none if no column is.
func (c *copying) searchesOf(columns []state.Column) (all []*search) {
	for i, column := range columns {
		named := slices.ContainsFunc(column.Names, func(name string) bool { return slices.Contains(c.Columns, name) })
		if !named && column.PII != plan.RejectedPII && (len(c.Columns) > 0 || column.PII == "") {
			continue
		}
		if all == nil {
			all = make([]*search, len(columns))
		}
		all[i] = &search{column, c, columnRecord{rows: &vector.Batch{}, json: records.NewWriter([]plan.Field{{Type: column.Type, Layout: column.Layout}})}}
	}
	return all
}

// read takes the first of some cells as the value at hand.
func (s *search) read(cells []byte) *vector.Vector {
	state.Empty(s.record.rows, 1)
	state.ReadCells(s.record.rows.Cols, cells)
	return s.record.rows.Cols[0]
}

// found reports whether the value at hand is a subject's.
func (s *search) found() (bool, error) {
	text, ok, err := s.record.text(0)
	if err != nil {
		return false, fmt.Errorf("a value of %v in the state is no %s", s.Names, s.Type)
	}
	return ok && (s.c.subjects[pii.Subject(text)] || s.PII == plan.RejectedPII && pii.HasWord(strings.ToLower(text), s.c.Words)), nil
}

// inCells reports whether a key or a row is a subject's.
func inCells(searches []*search, cells []byte) (has bool, err error) {
	for i := 0; i < len(searches) && !has && err == nil; i++ {
		if s := searches[i]; s != nil {
			s.read(cells)
			has, err = s.found()
		}
		cells = state.SkipCells(cells, 1)
	}
	return has, err
}

// form is a state.Form that is searched.
type form struct {
	c            *copying
	coding       state.Coding
	key, columns []*search
}

// clean returns a value without the subjects.
func (f *form) clean(value []byte, found *rewrite.InState) (kept []byte, err error) {
	if f.coding == state.JSON {
		_, text := state.Varint(value)
		return value, f.searchJSON(text, found)
	}
	for len(value) > 0 && err == nil {
		var head, cells []byte
		var has bool
		if head, cells, value = f.next(value); f.coding == state.Groups {
			cells, err = f.cleanGroup(cells, found)
		} else if has, err = inCells(f.columns, cells); has {
			found.Dropped++
			continue
		}
		if head != nil {
			kept = binary.AppendVarint(append(kept, head...), int64(len(cells)))
		}
		kept = append(kept, cells...)
	}
	return kept, err
}

// next splits the first row or entry off a value. head is what an entry has in front of its size.
func (f *form) next(value []byte) (head, cells, rest []byte) {
	if f.coding == state.Rows {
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

// cleanGroup keeps the group, because its counts and sums are also those of other people.
func (f *form) cleanGroup(cells []byte, found *rewrite.InState) (kept []byte, err error) {
	for i := 0; i < len(f.columns) && err == nil; i++ {
		var cell []byte
		switch cell, cells = cutCells(cells, 1); {
		case f.columns[i] == nil:
		case f.columns[i].Bag:
			cell, err = f.columns[i].cleanBag(cell, found)
		default:
			cell, err = f.columns[i].mask(cell, found)
		}
		kept = append(kept, cell...)
	}
	return kept, err
}

// mask replaces a subject's value as a sink with masks does. The value of the next best row is not known any more.
func (s *search) mask(cell []byte, found *rewrite.InState) ([]byte, error) {
	v := s.read(cell)
	switch has, err := s.found(); {
	case !has:
		return cell, err
	case s.Type == "string":
		v.SetString(0, pii.Redacted)
	case s.Nullable:
		v.SetNull(0)
	default:
		found.Left++
		return cell, nil
	}
	found.Cleared++
	return state.AppendCells(nil, s.record.rows.Cols, 0), nil
}

func (s *search) cleanBag(cell []byte, found *rewrite.InState) ([]byte, error) {
	v, kind := s.read(cell), vector.TypeOf(s.Type).Kind
	var kept []byte
	for bag := bytes.Clone(v.Bytes(0)); len(bag) > 0; {
		v.Reset(kind, 1)
		_, rest := aggregate.ReadBag(v, 0, bag, s.Ordered)
		if has, err := s.found(); err != nil {
			return nil, err
		} else if has {
			found.Cleared++
		} else {
			kept = append(kept, bag[:len(bag)-len(rest)]...)
		}
		bag = rest
	}
	v.Reset(vector.Text, 1)
	v.SetBytes(0, kept)
	return state.AppendCells(nil, s.record.rows.Cols, 0), nil
}

// searchJSON counts the state of a Go step if it has a subject as a word. Only the step knows what could be taken out of it.
func (f *form) searchJSON(text []byte, found *rewrite.InState) error {
	tokens := json.NewDecoder(bytes.NewReader(text))
	for tokens.UseNumber(); ; {
		switch token, err := tokens.Token(); {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return errors.New("the state of a Go step is not JSON")
		case token != nil && pii.HasWord(strings.ToLower(fmt.Sprint(token)), f.c.Words):
			found.Left++
			return nil
		}
	}
}
