package parquet

import (
	"errors"
	"fmt"
	"io"
	"math"

	"github.com/klauspost/compress/zstd"
	"github.com/parquet-go/parquet-go"
	pqformat "github.com/parquet-go/parquet-go/format"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/format/columns"
	"github.com/runink/runink/pipeline/vector"
)

// Rows of a part: as many as have about partSize bytes in the file, within bounds.
const (
	partSize  = 256 << 10
	leastRows = 64
	mostRows  = 4096
)

// reader is a file that is read.
type reader struct {
	storage *storage
	file    *parquet.File
	columns []*column         // of the source, in its order
	fields  []*columns.Column // the same
	notes   []string
	size    int // rows of a part

	from, to int64 // where the row groups begin that are read; to is 0 if all are

	useless func(*vector.Bounds) bool // nil: no group is

	first int64 // number of the next row
	group int   // the row group that is given out
	open  *group
}

// group is a row group that is given out.
type group struct {
	chunks []*chunk // by column of the source; nil where the file has none
	rows   int
	at     int // rows given out
}

// Open implements format.Columnar.
func (Format) Open(src *format.Source, in io.ReaderAt, size int64) (format.ColumnReader, error) {
	f, err := open(in, size)
	if err != nil {
		return nil, err
	}
	r := &reader{storage: &storage{in: in}, file: f}
	if r.storage.zstd, err = zstd.NewReader(nil, zstd.WithDecoderConcurrency(0), zstd.WithDecoderMaxMemory(maxPage)); err != nil {
		return nil, errs.E(errs.Internal, op, "%w", err)
	}
	leaves := f.Root().Columns()
	names := make([]string, len(leaves))
	for i, c := range leaves {
		names[i] = c.Name()
	}
	index, notes, err := src.Bind(op, names)
	if err != nil {
		return nil, err
	}
	r.notes = notes
	var bytes, rows int64
	for i := range src.Columns {
		c, err := newColumn(src, i)
		if err != nil {
			return nil, err
		}
		if index[i] >= 0 {
			if err := c.from(f, leaves[index[i]]); err != nil {
				return nil, err
			}
			for _, g := range f.Metadata().RowGroups {
				bytes += g.Columns[c.leaf].MetaData.TotalUncompressedSize
			}
		}
		r.columns, r.fields = append(r.columns, c), append(r.fields, c.Column)
	}
	for _, g := range f.RowGroups() {
		rows += g.NumRows()
	}
	r.size = int(min(max(partSize*rows/max(bytes, 1), leastRows), mostRows))
	return r, nil
}

// open reads the end of a file, which says what is in it.
func open(in io.ReaderAt, size int64) (f *parquet.File, err error) {
	defer func() {
		if p := recover(); p != nil { // the library met what no writer makes
			err = damaged("its end", fmt.Errorf("%v", p))
		}
	}()
	magic := make([]byte, len(Magic))
	if n, err := in.ReadAt(magic, 0); err != nil && !errors.Is(err, io.EOF) {
		return nil, errs.E(errs.Unavailable, op, "%w", err)
	} else if string(magic[:n]) != Magic {
		return nil, errs.E(errs.Invalid, op, "the file is no Parquet file").
			WithHint("if it holds text, say so: format=csv or format=jsonl on @source")
	}
	if size >= 12 {
		if _, err := in.ReadAt(magic, size-int64(len(magic))); err != nil && !errors.Is(err, io.EOF) {
			return nil, errs.E(errs.Unavailable, op, "%w", err)
		}
	}
	if size < 12 || string(magic) != Magic {
		return nil, damaged("its end", io.ErrUnexpectedEOF)
	}
	f, err = parquet.OpenFile(in, size, parquet.SkipPageIndex(true), parquet.SkipBloomFilters(true), parquet.ReadBufferSize(64<<10))
	if err != nil {
		return nil, damaged("its end", err)
	}
	return f, nil
}

// Notes implements format.ColumnReader.
func (r *reader) Notes() []string { return r.notes }

// Only implements format.Divided: row groups are whole.
func (r *reader) Only(from, to int64) { r.from, r.to = from, to }

// SeekRow implements format.Seeker: it goes to the start of the row's group.
func (r *reader) SeekRow(row int64) error {
	r.first, r.group, r.open = 0, 0, nil
	for _, g := range r.file.RowGroups() {
		if r.first+g.NumRows() > row {
			break
		}
		r.first, r.group = r.first+g.NumRows(), r.group+1
	}
	return nil
}

// LeavesUnusedColumns implements format.Sparse.
func (*reader) LeavesUnusedColumns() {}

// begins is the place of a row group's first byte. Not all writers say it.
func begins(g *pqformat.RowGroup) int64 {
	at := int64(math.MaxInt64)
	for i := range g.Columns {
		m := &g.Columns[i].MetaData
		at = min(at, m.DataPageOffset)
		if m.DictionaryPageOffset > 0 {
			at = min(at, m.DictionaryPageOffset)
		}
	}
	return at
}

// Next implements format.ColumnReader.
func (r *reader) Next() (format.ColumnPart, error) {
	for r.open == nil || r.open.at == r.open.rows {
		if r.group == len(r.file.RowGroups()) {
			return nil, io.EOF
		}
		g := r.file.RowGroups()[r.group]
		meta := &r.file.Metadata().RowGroups[r.group]
		if at := begins(meta); r.to > 0 && (at < r.from || at >= r.to) || r.skips(meta) {
			r.first += g.NumRows()
			r.group++
			continue
		}
		r.open = r.begin(g)
		r.group++
	}
	g := r.open
	p := &part{r: r, g: g, from: g.at, to: min(g.at+r.size, g.rows), first: r.first}
	r.first += int64(p.to - p.from)
	g.at = p.to
	return p.columns(), nil
}

func (r *reader) begin(rg parquet.RowGroup) *group {
	g := &group{rows: int(rg.NumRows()), chunks: make([]*chunk, len(r.columns))}
	meta := r.file.Metadata().RowGroups[r.group].Columns
	for i, c := range r.columns {
		if c.Unused {
			continue
		}
		if c.kind.shape != nil {
			g.chunks[i] = r.nestedChunk(c, meta, g.rows)
		} else if c.leaf >= 0 {
			of, values := c.kind.lists, g.rows
			if of != nil {
				of, values = &lists{listed: of.listed, of: of.of}, int(meta[c.leaf].MetaData.NumValues)
			}
			g.chunks[i] = &chunk{
				lists: of,
				name:  c.Name, kind: &c.kind, typ: c.typ, optional: c.some, size: r.size, rows: g.rows,
				stored: r.storage.column(&meta[c.leaf].MetaData, values),
			}
		}
	}
	return g
}

// Close implements format.ColumnReader.
func (r *reader) Close() error {
	r.storage.zstd.Close()
	return nil
}
