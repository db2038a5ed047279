package parquet

import (
	"bytes"
	"fmt"
	"sync"

	pqformat "github.com/parquet-go/parquet-go/format"

	"github.com/runink/runink/pipeline/parallel"
	"github.com/runink/runink/sdk/frame"
)

// A row group ends after groupRows rows, as in DuckDB, or when its frame-encoded size reaches groupBytes. groupBytes
// is small enough that a slice with 64 MiB of memory can hold one row group in addition to the data of its steps.
const (
	groupRows  = 122_880
	groupBytes = 8 << 20
)

// columnBytes holds one column of a range of rows, in the layout of package frame.
type columnBytes struct {
	nulls []byte // one byte per row; empty if the column is not nullable
	fixed []byte // the values, or the string lengths
	extra []byte // the string data, or the second part of two-part values (timestamps and wide decimals)
}

// splitColumns splits a frame body into its columns.
func splitColumns(dst []columnBytes, body []byte, rows int, fields []field) error {
	c := frame.NewCols(body, uint32(rows))
	for i := range fields {
		l, col := &fields[i], &dst[i]
		if l.field.Nullable {
			col.nulls = c.Fixed(1)
		}
		if l.isText() {
			col.fixed, col.extra = c.Strings()
		} else {
			col.fixed, col.extra = c.Fixed(l.fixedWidth), c.Fixed(l.extraWidth)
		}
	}
	return c.Close()
}

// textLen returns the length of a row's string. It returns 0 for a null, whatever the frame stores in its place.
func (c *columnBytes) textLen(row int) int {
	if len(c.nulls) > 0 && c.nulls[row] != 0 {
		return 0
	}
	return frame.Len(c.fixed, row)
}

// take moves the first rows of src to the end of c.
func (c *columnBytes) take(src *columnBytes, rows int, l *frameLayout) {
	if l.isText() {
		c.takeTexts(src, rows)
	} else {
		move(&c.extra, &src.extra, rows*l.extraWidth)
	}
	move(&c.fixed, &src.fixed, rows*l.fixedWidth)
	if l.field.Nullable {
		move(&c.nulls, &src.nulls, rows)
	}
}

// takeTexts moves the string data of the first rows, skipping nulls.
func (c *columnBytes) takeTexts(src *columnBytes, rows int) {
	if rows*4 == len(src.fixed) && !hasNull(src.nulls) {
		move(&c.extra, &src.extra, len(src.extra))
		return
	}
	run := 0
	for k := range rows {
		n := frame.Len(src.fixed, k)
		if n == src.textLen(k) {
			run += n
			continue
		}
		move(&c.extra, &src.extra, run)
		src.extra, run = src.extra[n:], 0
	}
	move(&c.extra, &src.extra, run)
}

func move(dst, src *[]byte, n int) { *dst, *src = append(*dst, (*src)[:n]...), (*src)[n:] }

func hasNull(nulls []byte) bool { return bytes.Count(nulls, []byte{0}) < len(nulls) }

func totalSize(columns []columnBytes) (n int) {
	for _, c := range columns {
		n += len(c.nulls) + len(c.fixed) + len(c.extra)
	}
	return n
}

// rowGroup buffers rows until they are encoded, and then holds their pages. It is reused for later rows.
type rowGroup struct {
	columns []columnBytes
	rows    int
	bytes   int // total size of columns

	pages  []byte
	chunks []pqformat.ColumnChunk // offsets are relative to the start of pages
	done   *parallel.Future
}

// idleGroups holds the groups of flushed files. A task that writes many files would otherwise grow new buffers for each.
var idleGroups sync.Pool

func newRowGroup(columns int) *rowGroup {
	if g, ok := idleGroups.Get().(*rowGroup); ok && len(g.columns) == columns {
		return g
	}
	return &rowGroup{columns: make([]columnBytes, columns)}
}

func (g *rowGroup) full() bool { return g.rows >= groupRows || g.bytes >= groupBytes }

// take moves as many rows into the group as fit, and returns their number.
func (g *rowGroup) take(src []columnBytes, rows int, fields []field) int {
	rows = min(rows, groupRows-g.rows)
	if g.bytes+totalSize(src) >= groupBytes {
		rows = g.rowsUntilFull(src, rows, fields)
	}
	for i := range fields {
		g.columns[i].take(&src[i], rows, &fields[i].frameLayout)
	}
	g.rows, g.bytes = g.rows+rows, totalSize(g.columns)
	return rows
}

// rowsUntilFull returns how many of the rows are needed to reach groupBytes, or rows if they do not reach it.
func (g *rowGroup) rowsUntilFull(src []columnBytes, rows int, fields []field) int {
	rowSize := 0
	var texts []*columnBytes
	for i := range fields {
		l := &fields[i]
		rowSize += l.fixedWidth + l.extraWidth
		if l.field.Nullable {
			rowSize++
		}
		if l.isText() {
			texts = append(texts, &src[i])
		}
	}
	n := 0
	for bytes := g.bytes; n < rows && bytes < groupBytes; n++ {
		bytes += rowSize
		for _, c := range texts {
			bytes += c.textLen(n)
		}
	}
	return n
}

// encode encodes the buffered rows as pages.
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
		e.shredder.reset(f)
		err = e.shredder.addRows(col, g.rows)
	}
	for i := 0; i < len(f.leaves) && err == nil; i++ {
		if f.isNested() {
			err = e.data.loadShredded(&f.leaves[i], &e.shredder.shredded[i])
		} else {
			err = e.data.load(&f.leaves[i], col, g.rows)
		}
		if err == nil {
			g.chunks = append(g.chunks, pqformat.ColumnChunk{})
			g.pages, err = e.appendChunk(g.pages, &g.chunks[len(g.chunks)-1].MetaData, &f.leaves[i], g.rows)
		}
	}
	return err
}

// reset empties the group. The column buffers are reused, and each keeps the largest capacity that it has ever
// needed. Their total can therefore grow beyond one row group, so reset frees them when it exceeds 1.5 times
// groupBytes.
func (g *rowGroup) reset() {
	capacity := 0
	for i, c := range g.columns {
		capacity += cap(c.nulls) + cap(c.fixed) + cap(c.extra)
		g.columns[i] = columnBytes{c.nulls[:0], c.fixed[:0], c.extra[:0]}
	}
	g.rows, g.bytes, g.pages, g.chunks = 0, 0, g.pages[:0], g.chunks[:0]
	if capacity > groupBytes*3/2 {
		clear(g.columns)
	}
}
