package parquet

import (
	"bytes"
	"errors"
	"fmt"
	"math/bits"

	"github.com/parquet-go/parquet-go"

	"github.com/runink/runink/pipeline/format/columns"
)

// listed is where a column of lists has its values: how often its parts may be repeated and left out.
type listed struct {
	leaf *parquet.Column
	some bool // a row can be null
	// optional is true if an element can be null.
	optional bool
	deep     int // the level of definition of an element that is there
}

// listOf returns what a column of lists holds, nil for any other. The elements are values and no
// lists or objects.
// https://github.com/apache/parquet-format/blob/master/LogicalTypes.md#lists
func listOf(c *parquet.Column) *listed {
	l := &listed{some: c.Optional(), deep: 1}
	if l.some {
		l.deep++
	}
	if !c.Repeated() { // the usual form: a group with a repeated part
		if c.Leaf() || c.Type().LogicalType() == nil || len(c.Columns()) != 1 || !c.Columns()[0].Repeated() {
			return nil
		}
		c = c.Columns()[0]
	}
	if !c.Leaf() {
		if len(c.Columns()) != 1 {
			return nil
		}
		if c = c.Columns()[0]; c.Repeated() {
			return nil
		}
		if l.optional = c.Optional(); l.optional {
			l.deep++
		}
	}
	if !c.Leaf() {
		return nil
	}
	l.leaf = c
	return l
}

// lists joins the elements of a column of lists to their JSON, row by row. A row may go on in the
// next page.
type lists struct {
	*listed
	of   *kind // the elements
	row  []byte
	has  byte
	open bool // row has begun
	null bool
}

// listType returns what a column of lists is: its type is one that has all of its elements.
func listType(c *parquet.Column, hex bool) (kind, error) {
	l := listOf(c)
	of, err := leafKind(l.leaf, hex)
	if err != nil {
		return kind{}, err
	}
	return kind{Kind: columns.ListOf(&of.Kind), lists: &lists{listed: l, of: &of}}, nil
}

// add takes a page and returns the rows that end in it: their texts, and whether they are there.
func (l *lists) add(repeated, defined []byte, index []int32, v, rows *columns.Values) (there []byte, err error) {
	next := 0
	for i, d := range defined {
		if repeated[i] == 0 {
			there = l.end(rows, there)
			l.open, l.null, l.row, l.has = true, l.some && d == 0, append(l.row[:0], '['), columns.Holds
		} else if !l.open {
			return nil, errors.New("a list begins in no row")
		}
		gap := int(d) < l.deep
		if gap && (!l.optional || int(d) < l.deep-1) {
			continue // an empty list, or none
		}
		if len(l.row) > maxPage {
			return nil, fmt.Errorf("a list has more than %d MiB", maxPage>>20)
		}
		if len(l.row) > 1 {
			l.row = append(l.row, ',')
		}
		if gap {
			l.row, l.has = append(l.row, "null"...), max(l.has, columns.HoldsGap)
			continue
		}
		slot := int32(next)
		if index != nil {
			slot = index[next]
		}
		next++
		var has byte
		l.row, has = l.of.AppendJSON(l.row, v, slot)
		l.has = max(l.has, has)
	}
	return there, nil
}

// end closes the row at hand.
func (l *lists) end(rows *columns.Values, there []byte) []byte {
	if !l.open {
		return there
	}
	l.open = false
	if l.null {
		return append(there, 0)
	}
	rows.Data = append(append(rows.Data, l.row...), ']')
	rows.Ends = append(rows.Ends, uint32(len(rows.Data)))
	rows.Has = append(rows.Has, l.has)
	return append(there, 1)
}

// nextLists makes rows of a page of a column of lists.
func (c *chunk) nextLists(raw *storedPage) error {
	repeated, err := runs(make([]byte, 0, raw.rows), raw.repeats, 1, raw.rows)
	if err != nil {
		return fmt.Errorf("beginnings of lists: %w", err)
	}
	defined, err := runs(make([]byte, 0, raw.rows), raw.levels, bits.Len(uint(c.lists.deep)), raw.rows)
	if err != nil {
		return fmt.Errorf("null elements: %w", err)
	}
	v, index, buf, err := c.valuesOf(raw, bytes.Count(defined, []byte{byte(c.lists.deep)}))
	if err != nil {
		return err
	}
	rows := &columns.Values{Ends: []uint32{0}}
	there, err := c.lists.add(repeated, defined, index, v, rows)
	if err != nil {
		return err
	}
	if buf != nil {
		c.stored.put(buf)
	}
	if c.stored.rows == 0 {
		there = c.lists.end(rows, there)
	}
	if len(there) > 0 {
		c.hold(&page{Page: columns.Page{From: c.read, To: c.read + len(there), Values: rows, There: there}})
	}
	return nil
}
