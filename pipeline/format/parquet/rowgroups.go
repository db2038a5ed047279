package parquet

import (
	"bytes"
	"fmt"

	pqformat "github.com/parquet-go/parquet-go/format"

	"github.com/runink/runink/sdk/frame"
)

// A row group ends at groupRows, as DuckDB's do, or with the row after which it has groupBytes as columns of
// package frame. A slice of 64 MiB holds one row group beside the memory of its steps.
const (
	groupRows  = 122_880
	groupBytes = 8 << 20
)

// columnBytes is one column of some rows, in the parts that it has in package frame.
type columnBytes struct {
	nulls []byte // a byte for each row; empty if the column has no nulls by its type
	fixed []byte // the values, or the lengths of texts
	rest  []byte // the texts, or the second part of values that have two
}

// split finds the columns of a body.
func split(dst []columnBytes, body []byte, rows int, fields []field) error {
	c := frame.NewCols(body, uint32(rows))
	for i := range fields {
		l, col := &fields[i], &dst[i]
		if l.field.Nullable {
			col.nulls = c.Fixed(1)
		}
		if l.isText() {
			col.fixed, col.rest = c.Strings()
		} else {
			col.fixed, col.rest = c.Fixed(l.fixed), c.Fixed(l.rest)
		}
	}
	return c.Close()
}

// textLen is the length of the text of a row. What a frame holds in the place of a null does not count.
func (c *columnBytes) textLen(row int) int {
	if len(c.nulls) > 0 && c.nulls[row] != 0 {
		return 0
	}
	return frame.Len(c.fixed, row)
}

// take moves the first rows of from to the end of c.
func (c *columnBytes) take(from *columnBytes, rows int, l *framed) {
	if l.isText() {
		c.takeTexts(from, rows)
	} else {
		move(&c.rest, &from.rest, rows*l.rest)
	}
	move(&c.fixed, &from.fixed, rows*l.fixed)
	if l.field.Nullable {
		move(&c.nulls, &from.nulls, rows)
	}
}

// takeTexts moves the texts of the first rows that are not null.
func (c *columnBytes) takeTexts(from *columnBytes, rows int) {
	if rows*4 == len(from.fixed) && !hasNull(from.nulls) {
		move(&c.rest, &from.rest, len(from.rest))
		return
	}
	run := 0
	for k := range rows {
		n := frame.Len(from.fixed, k)
		if n == from.textLen(k) {
			run += n
			continue
		}
		move(&c.rest, &from.rest, run)
		from.rest, run = from.rest[n:], 0
	}
	move(&c.rest, &from.rest, run)
}

func move(to, from *[]byte, n int) { *to, *from = append(*to, (*from)[:n]...), (*from)[n:] }

func hasNull(nulls []byte) bool { return bytes.Count(nulls, []byte{0}) < len(nulls) }

func size(columns []columnBytes) (n int) {
	for _, c := range columns {
		n += len(c.nulls) + len(c.fixed) + len(c.rest)
	}
	return n
}

// rowGroup holds rows until they are encoded, and then their pages. It is used again for later rows.
type rowGroup struct {
	columns []columnBytes
	rows    int
	bytes   int // of columns

	pages  []byte
	chunks []pqformat.ColumnChunk // their offsets count from the start of pages
	done   chan error
}

func newRowGroup(columns int) *rowGroup {
	return &rowGroup{columns: make([]columnBytes, columns), done: make(chan error, 1)}
}

func (g *rowGroup) full() bool { return g.rows >= groupRows || g.bytes >= groupBytes }

// take moves as many of the rows into the group as it has room for, and returns how many.
func (g *rowGroup) take(from []columnBytes, rows int, fields []field) int {
	rows = min(rows, groupRows-g.rows)
	if g.bytes+size(from) >= groupBytes {
		rows = g.room(from, rows, fields)
	}
	for i := range fields {
		g.columns[i].take(&from[i], rows, &fields[i].framed)
	}
	g.rows, g.bytes = g.rows+rows, size(g.columns)
	return rows
}

// room returns how many of the rows it takes to reach groupBytes, or all.
func (g *rowGroup) room(from []columnBytes, rows int, fields []field) int {
	each := 0
	var texts []*columnBytes
	for i := range fields {
		l := &fields[i]
		if each += l.fixed + l.rest; l.field.Nullable {
			each++
		}
		if l.isText() {
			texts = append(texts, &from[i])
		}
	}
	n := 0
	for bytes := g.bytes; n < rows && bytes < groupBytes; n++ {
		bytes += each
		for _, c := range texts {
			bytes += c.textLen(n)
		}
	}
	return n
}

// encode makes the pages.
func (g *rowGroup) encode(fields []field) error {
	e, err := takeEncoder()
	if err != nil {
		return err
	}
	defer e.release()
	for i := range fields {
		if err := g.encodeField(e, &fields[i], &g.columns[i]); err != nil {
			return fmt.Errorf("column %s: %w", fields[i].field.Name, err)
		}
	}
	return nil
}

func (g *rowGroup) encodeField(e *encoder, f *field, col *columnBytes) (err error) {
	if f.isNested() {
		e.shredder.begin(f)
		err = e.shredder.rows(col, g.rows)
	}
	for i := 0; i < len(f.leaves) && err == nil; i++ {
		if f.isNested() {
			err = e.cells.loadShred(&f.leaves[i], &e.shredder.shreds[i])
		} else {
			err = e.cells.load(&f.leaves[i], col, g.rows)
		}
		if err == nil {
			g.chunks = append(g.chunks, pqformat.ColumnChunk{})
			g.pages, err = e.appendChunk(g.pages, &g.chunks[len(g.chunks)-1].MetaData, &f.leaves[i], g.rows)
		}
	}
	return err
}

// reset empties the group. Each column keeps the room of its largest rows, so the buffers are dropped when
// their sum has grown far beyond one row group.
func (g *rowGroup) reset() {
	room := 0
	for i, c := range g.columns {
		room += cap(c.nulls) + cap(c.fixed) + cap(c.rest)
		g.columns[i] = columnBytes{c.nulls[:0], c.fixed[:0], c.rest[:0]}
	}
	g.rows, g.bytes, g.pages, g.chunks = 0, 0, g.pages[:0], g.chunks[:0]
	if room > groupBytes*3/2 {
		clear(g.columns)
	}
}
