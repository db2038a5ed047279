package parquet

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/bits"
	"unicode/utf8"

	pqformat "github.com/parquet-go/parquet-go/format"

	"github.com/runink/runink/pipeline/format/columns"
)

// nested joins the leaves of a column of a row group to JSON, row by row (S. Melnik and others, Dremel: Interactive Analysis of
// Web-Scale Datasets, 2010, section 4). It keeps the first error, and makes values of no use after it.
type nested struct {
	root   *branch
	leaves []*cursor
	err    error
}

// cursor is the place in a leaf's column.
type cursor struct {
	chunk                   // decodes the pages
	maxRepeated, maxDefined int

	repeated, defined []byte // levels of the entries that are left of the page
	values            *columns.Values
	index             []int32
	slot              int32   // of the next value
	buf               *[]byte // what the values lie in
}

var errLevels = errors.New("the parts of a nested value do not fit together")

func (r *reader) nestedChunk(c *column, meta []pqformat.ColumnChunk, rows int) *chunk {
	n := &nested{root: c.kind.shape.root}
	for i := range c.kind.shape.leaves {
		l := &c.kind.shape.leaves[i]
		m := &meta[l.Index()].MetaData
		n.leaves = append(n.leaves, &cursor{
			chunk:       chunk{kind: &l.kind, typ: l.Type(), stored: r.storage.column(m, int(m.NumValues))},
			maxRepeated: l.MaxRepetitionLevel(), maxDefined: l.MaxDefinitionLevel(),
		})
	}
	return &chunk{name: c.Name, kind: &c.kind, nested: n, size: r.size, rows: rows}
}

// nextNested makes a page of the next rows, at most those of a part.
func (c *chunk) nextNested() error {
	n, rows := c.nested, &columns.Values{Ends: []uint32{0}}
	var there []byte
	for c.read+len(there) < c.rows && len(there) < c.size && len(rows.Data) < partSize && n.err == nil {
		for _, l := range n.leaves {
			if !n.more(l) || l.repeated[0] != 0 {
				n.fail(errLevels)
			}
		}
		if n.absent(n.root, n.root.there) {
			there = append(there, 0)
			continue
		}
		var has byte
		rows.Data, has = n.json(rows.Data, n.root)
		rows.AppendText()
		rows.Has, there = append(rows.Has, has), append(there, 1)
	}
	if n.err != nil {
		return n.err
	}
	c.hold(&page{Page: columns.Page{From: c.read, To: c.read + len(there), Values: rows, There: there}})
	return nil
}

func (n *nested) fail(err error) {
	if n.err == nil {
		n.err = err
	}
}

// more reports whether a leaf has another entry.
func (n *nested) more(l *cursor) bool {
	for n.err == nil && len(l.defined) == 0 && l.stored.rows > 0 {
		n.fail(l.load())
	}
	return n.err == nil && len(l.defined) > 0
}

// load reads the next page.
func (l *cursor) load() error {
	raw, err := l.stored.next(min(l.maxRepeated, 1) + min(l.maxDefined, 1))
	if err != nil {
		return err
	}
	if raw.rows < 0 {
		l.known = int(raw.head.DictionaryPageHeader.V.NumValues)
		l.words, _, err = l.decode(raw, pqformat.Plain, l.known)
		return err
	}
	if l.repeated, err = runs(make([]byte, 0, raw.rows), raw.repeats, bits.Len(uint(l.maxRepeated)), raw.rows); err != nil {
		return fmt.Errorf("beginnings of lists: %w", err)
	}
	if l.defined, err = runs(make([]byte, 0, raw.rows), raw.levels, bits.Len(uint(l.maxDefined)), raw.rows); err != nil {
		return fmt.Errorf("null parts: %w", err)
	}
	if l.buf != nil {
		l.stored.put(l.buf)
	}
	l.slot = 0
	l.values, l.index, l.buf, err = l.valuesOf(raw, bytes.Count(l.defined, []byte{byte(l.maxDefined)}))
	return err
}

// take moves a leaf past an entry, and returns where its value is, -1 if it has none.
func (n *nested) take(l *cursor) int32 {
	if !n.more(l) {
		n.fail(io.ErrUnexpectedEOF)
		return -1
	}
	has := int(l.defined[0]) == l.maxDefined
	l.repeated, l.defined = l.repeated[1:], l.defined[1:]
	if !has {
		return -1
	}
	if l.slot++; l.index != nil {
		return l.index[l.slot-1]
	}
	return l.slot - 1
}

// absent reports whether a branch is defined below a level, and then moves past it: each leaf has one entry for it.
func (n *nested) absent(b *branch, level byte) bool {
	if first := n.leaves[b.from]; n.more(first) && first.defined[0] >= level {
		return false
	}
	for _, l := range n.leaves[b.from:b.to] {
		if n.take(l) >= 0 {
			n.fail(errLevels)
		}
	}
	return true
}

// json appends the next value of a branch, and returns what it holds.
func (n *nested) json(dst []byte, b *branch) ([]byte, byte) {
	if n.absent(b, b.there) {
		return append(dst, "null"...), columns.HoldsGap
	}
	first := n.leaves[b.from]
	switch b.is {
	case isValue:
		if slot := n.take(first); slot >= 0 {
			return first.kind.AppendJSON(dst, first.values, slot)
		}
		n.fail(errLevels)
		return dst, columns.HoldsBad
	case isStruct:
		o := columns.Begin(dst, '{')
		for _, f := range b.of {
			o.Name(f.name)
			o.Add(n.json(o.JSON, f))
		}
		return o.End('}')
	}
	brackets := "[]"
	if b.is == isMap {
		brackets = "{}"
	}
	all := columns.Begin(dst, brackets[0])
	for goesOn := !n.absent(b, b.filled); goesOn; goesOn = n.more(first) && first.repeated[0] >= b.goesOn {
		if b.is == isMap {
			n.key(all, first)
		} else {
			all.Next()
		}
		if all.Add(n.json(all.JSON, b.of[len(b.of)-1])); all.Large() {
			n.fail(fmt.Errorf("a value has more than %d MiB", maxPage>>20))
		}
	}
	return all.End(brackets[1])
}

// key appends the next key of a map. JSON has texts as names, so keys of other types are written as CSV has them.
func (n *nested) key(o *columns.Nested, keys *cursor) {
	slot := n.take(keys)
	if slot < 0 {
		n.fail(errors.New("a key of a map is null"))
		return
	}
	name, err := keys.kind.AppendText(nil, keys.values, slot)
	if err != nil || !utf8.Valid(name) {
		o.Has = columns.HoldsBad
	}
	o.Name(string(name))
}
