package parquet

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types/rawjson"
	"github.com/runink/runink/pipeline/format/columns"
)

// shredder splits lists and JSON values into their leaf columns. It is the inverse of nestedAssembler. It keeps the
// first error.
type shredder struct {
	*field
	shredded []shreddedColumn // one per leaf
	members  [][]byte         // stack of the member values of the structs that are being processed
	err      error
}

// shreddedColumn holds the non-null values of a leaf, and the levels of all its entries.
type shreddedColumn struct {
	columnBytes
	count                int
	defLevels, repLevels []byte
}

// reset empties the shredder and prepares it for the values of field f.
func (s *shredder) reset(f *field) {
	s.field, s.shredded, s.members, s.err = f, resize(s.shredded, len(f.leaves)), s.members[:0], nil
	for i, c := range s.shredded {
		s.shredded[i] = shreddedColumn{fixed: c.fixed[:0], extra: c.extra[:0], defLevels: c.defLevels[:0], repLevels: c.repLevels[:0]}
	}
}

// addRows shreds the rows of a column that was filled by columnBytes.take.
func (s *shredder) addRows(col *columnBytes, rows int) error {
	texts := col.extra
	for k := 0; k < rows && s.err == nil; k++ {
		n := col.textLen(k)
		switch value := texts[:n]; {
		case len(col.nulls) > 0 && col.nulls[k] != 0:
			s.appendLevels(s.root, 0, 0)
		case n == 0 && s.form.Family == "list": // a Go step left the field unset
			s.appendLevels(s.root, 0, s.root.presentLevel)
		default:
			s.put(s.root, bytes.TrimSpace(value), 0)
		}
		texts = texts[n:]
	}
	return s.err
}

func (s *shredder) fail(t *writeNode, err error) {
	if s.err == nil {
		s.err = columns.ShapeError(*t.Shape, err)
	}
}

// appendLevels appends one entry with the given levels to each leaf under t. It does not append a value.
func (s *shredder) appendLevels(t *writeNode, repLevel, defLevel byte) {
	for i := t.from; i < t.to; i++ {
		c := &s.shredded[i]
		c.repLevels, c.defLevels = append(c.repLevels, repLevel), append(c.defLevels, defLevel)
	}
}

// put shreds one value. repLevel is the repetition level of its first entry in each leaf.
func (s *shredder) put(t *writeNode, value []byte, repLevel byte) {
	switch null := len(value) == 0 || string(value) == "null"; {
	case null && t.nullable:
		s.appendLevels(t, repLevel, t.presentLevel-1)
	case null:
		s.fail(t, errors.New("unexpected null"))
	case t.Type == plan.Struct:
		s.putStruct(t, value, repLevel)
	case len(t.children) > 0:
		s.putEntries(t, value, repLevel)
	default:
		c := &s.shredded[t.from]
		var err error
		if c.fixed, c.extra, err = columns.AppendScalar(c.fixed, c.extra, &s.leaves[t.from].form, t.Layout, value); err != nil {
			s.fail(t, err)
		}
		c.count++
		s.appendLevels(t, repLevel, t.presentLevel)
	}
}

// putEntries shreds a list or a map.
func (s *shredder) putEntries(t *writeNode, value []byte, repLevel byte) {
	empty := true
	entry := func(key, value []byte) bool {
		if key != nil {
			s.put(t.children[0], key, repLevel)
		}
		s.put(t.children[len(t.children)-1], value, repLevel)
		repLevel, empty = t.repLevel, false
		return s.err == nil
	}
	if t.Type == plan.Map && !rawjson.Members(value, entry) || t.Type == plan.List && !rawjson.Elements(value, func(v []byte) bool { return entry(nil, v) }) {
		s.fail(t, columns.ErrTypeMismatch)
	}
	if empty {
		s.appendLevels(t, repLevel, t.presentLevel)
	}
}

// putStruct shreds an object. A missing member is treated as null.
func (s *shredder) putStruct(t *writeNode, value []byte, repLevel byte) {
	base, child := len(s.members), 0
	s.members = append(s.members, make([][]byte, len(t.children))...)
	if !rawjson.Members(value, func(quoted, member []byte) bool {
		name, err := columns.Unquote(quoted)
		if child >= len(t.children) || t.children[child].Name != string(name) {
			child = slices.IndexFunc(t.children, func(m *writeNode) bool { return m.Name == string(name) })
		}
		if err != nil || child < 0 || s.members[base+child] != nil {
			s.fail(t, fmt.Errorf("unexpected member %s", quoted))
			return false
		}
		s.members[base+child] = member
		child++
		return true
	}) {
		s.fail(t, columns.ErrTypeMismatch)
	}
	for i, m := range t.children {
		s.put(m, s.members[base+i], repLevel)
	}
	s.members = s.members[:base]
}
