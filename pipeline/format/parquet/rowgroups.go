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
		dst[i] = nextColumn(c, &fields[i].frameLayout)
	}
	return c.Close()
}

func nextColumn(c *frame.Cols, l *frameLayout) (col columnBytes) {
	if l.field.Nullable {
		col.nulls = c.Fixed(1)
	}
	if l.isText() {
		col.fixed, col.extra = c.Strings()
	} else {
		col.fixed, col.extra = c.Fixed(l.fixedWidth), c.Fixed(l.extraWidth)
	}
	return col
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

// skip removes the first rows of c.
func (c *columnBytes) skip(rows int, l *frameLayout) {
	extra := rows * l.extraWidth
	for k := 0; k < rows && l.isText(); k++ {
		extra += frame.Len(c.fixed, k)
	}
	c.nulls, c.fixed, c.extra = c.nulls[min(rows, len(c.nulls)):], c.fixed[rows*l.fixedWidth:], c.extra[extra:]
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

// span is the rows [from, to) of a frame body.
type span struct {
	columns  frame.Cols // those that have not been encoded yet
	from, to int
}

// rowGroup refers to rows until they are encoded, and then holds their pages. It is reused for later rows.
type rowGroup struct {
	spans    []span
	rows     int
	bytes    int      // frame-encoded size of the rows
	releases []func() // are called once the group and all earlier ones are encoded

	pages  []byte
	chunks []pqformat.ColumnChunk // offsets are relative to the start of pages
	done   *parallel.Future
}

// idleGroups holds the groups of flushed files. A task that writes many files would otherwise grow new buffers for each.
var idleGroups sync.Pool

func newRowGroup() *rowGroup {
	if g, ok := idleGroups.Get().(*rowGroup); ok {
		return g
	}
	return &rowGroup{}
}

func (g *rowGroup) full() bool { return g.rows >= groupRows || g.bytes >= groupBytes }

// hasRoomFor reports whether all rows of a frame body belong to the group.
func (g *rowGroup) hasRoomFor(body []byte, rows int) bool {
	return g.rows+rows <= groupRows && g.bytes+len(body) <= groupBytes
}

// add adds the rows [from, to) of a frame body with the given number of rows. They take size bytes of it.
func (g *rowGroup) add(body []byte, rows, from, to, size int) {
	g.spans = append(g.spans, span{*frame.NewCols(body, uint32(rows)), from, to})
	g.rows, g.bytes = g.rows+to-from, g.bytes+size
}

// rowsThatFit returns the end and the size of those of the rows [from, rows) of src that belong to the group.
func (g *rowGroup) rowsThatFit(src []columnBytes, from, rows int, fields []field) (to, size int) {
	rowSize := 0
	var lengths [][]byte
	for i := range fields {
		l := &fields[i]
		rowSize += l.fixedWidth + l.extraWidth
		if l.field.Nullable {
			rowSize++
		}
		if l.isText() {
			lengths = append(lengths, src[i].fixed)
		}
	}
	for to = from; to < min(rows, from+groupRows-g.rows) && g.bytes+size < groupBytes; to++ {
		size += rowSize
		for _, column := range lengths {
			size += frame.Len(column, to)
		}
	}
	return to, size
}

// encode encodes the buffered rows as pages.
func (g *rowGroup) encode(fields []field) error {
	e, err := takeEncoder()
	if err != nil {
		return err
	}
	defer e.release()
	for i := range fields {
		err := g.gather(&e.column, &fields[i].frameLayout)
		if err == nil {
			err = g.encodeField(e, &fields[i], &e.column)
		}
		if err != nil {
			return fmt.Errorf("column %s: %w", fields[i].field.Name, err)
		}
	}
	for i := range g.spans {
		if err := g.spans[i].columns.Close(); err != nil {
			return err
		}
	}
	return nil
}

// gather sets dst to the next column of all spans.
func (g *rowGroup) gather(dst *columnBytes, l *frameLayout) error {
	*dst = columnBytes{dst.nulls[:0], dst.fixed[:0], dst.extra[:0]}
	for i := range g.spans {
		s := &g.spans[i]
		col := nextColumn(&s.columns, l)
		if err := s.columns.Err(); err != nil {
			return err
		}
		col.skip(s.from, l)
		dst.take(&col, s.to-s.from, l)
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

// reset empties the group, and releases its rows.
func (g *rowGroup) reset() {
	for _, release := range g.releases {
		release()
	}
	clear(g.spans)
	clear(g.releases)
	g.spans, g.releases = g.spans[:0], g.releases[:0]
	g.rows, g.bytes, g.pages, g.chunks = 0, 0, g.pages[:0], g.chunks[:0]
}
