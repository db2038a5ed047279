package parquet

import (
	"cmp"
	"io"
	"math"
	"slices"

	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/format/columns"
	"github.com/runink/runink/pipeline/vector"
)

// The number of rows in a part is chosen so that they take about partSize bytes in the file. It is clamped to the
// range from minPartRows to maxPartRows.
const (
	partSize    = 256 << 10
	minPartRows = 64
	maxPartRows = 4096
)

// reader reads one Parquet file.
type reader struct {
	storage  *storage
	file     *metadata
	columns  []*column         // the source's columns, in source order
	fields   []*columns.Column // the columns.Column of each element of columns
	used     []int             // the columns that are used and in the file
	late     format.Late
	notes    []string
	partRows int // rows per part

	rangeStart, rangeEnd int64 // only row groups that start in this byte range are read; all row groups are read if rangeEnd is 0

	planner  format.RangePlanner // nil for a local file, and after the first part
	isRemote bool

	canSkip func(*vector.Bounds) bool // reports whether a row group can be skipped; if nil, no row group is skipped

	nextRow   int64 // number of the next row
	nextGroup int   // index of the next row group to open
	current   *openGroup
}

// openGroup is a row group that is being split into parts.
type openGroup struct {
	chunks  []*chunk // by source column; nil if the file does not have the column
	rows    int
	nextRow int // number of rows already returned in parts
}

// Open implements format.Columnar.
func (Format) Open(src *format.Source, in io.ReaderAt, size int64) (format.ColumnReader, error) {
	f, err := format.ParseFooter(src.Footer, func() (*metadata, error) { return open(in, size) })
	if err != nil {
		return nil, err
	}
	r := &reader{storage: &storage{in: in}, file: f, late: src.Late}
	r.planner, r.isRemote = in.(format.RangePlanner)
	index, notes, err := bindNames(src, f)
	if err != nil {
		return nil, err
	}
	r.notes = notes
	for i := range src.Columns {
		c, err := newColumn(src, i)
		if err != nil {
			return nil, err
		}
		switch {
		case index[i] < 0:
		case src.Table != nil:
			err = c.bindField(src, f, &src.Table.Fields[index[i]])
		default:
			err = c.bind(f, f.root.Columns()[index[i]])
		}
		if err != nil {
			return nil, err
		}
		if c.leaf >= 0 && !c.Unused {
			r.used = append(r.used, i)
		}
		r.columns, r.fields = append(r.columns, c), append(r.fields, c.Column)
	}
	r.partRows = r.rowsPerPart(src.LargeParts)
	return r, nil
}

// bindNames finds the source's columns among those of its table, or else of the file.
func bindNames(src *format.Source, f *metadata) (index []int, notes []string, err error) {
	if src.Table != nil {
		return src.BindTable(src.Table)
	}
	leaves := f.root.Columns()
	names := make([]string, len(leaves))
	for i, c := range leaves {
		names[i] = c.Name()
	}
	return src.Bind(op, names)
}

func (r *reader) rowsPerPart(large bool) int {
	var bytes, rows int64
	groups := r.file.groups
	for _, c := range r.columns {
		leaves := c.usedLeaves()
		if !large && c.leaf >= 0 {
			leaves = []int{c.leaf}
		}
		for i := range groups {
			for _, leaf := range leaves {
				bytes += groups[i].chunks[leaf].uncompressed
			}
		}
	}
	for i := range groups {
		rows += groups[i].rows
	}
	return int(min(max(partSize*rows/max(bytes, 1), minPartRows), maxPartRows))
}

// Notes implements format.ColumnReader.
func (r *reader) Notes() []string { return r.notes }

// SetByteRange implements format.Splittable. Row groups are never split.
func (r *reader) SetByteRange(from, to int64) { r.rangeStart, r.rangeEnd = from, to }

// SeekRow implements format.Seeker. It moves to the start of the row group that contains row.
func (r *reader) SeekRow(row int64) error {
	r.nextRow, r.nextGroup, r.current = 0, 0, nil
	for _, g := range r.file.groups {
		if r.nextRow+g.rows > row {
			break
		}
		r.nextRow, r.nextGroup = r.nextRow+g.rows, r.nextGroup+1
	}
	return nil
}

// NextRow implements format.RowCounter.
func (r *reader) NextRow() int64 { return r.nextRow }

// SkipsUnusedColumns implements format.ColumnPruner.
func (*reader) SkipsUnusedColumns() {}

// groupOffset returns the file offset of a row group's first byte. It is computed from the page offsets, because not
// all writers record it.
func groupOffset(g *groupMetadata) int64 {
	offset := int64(math.MaxInt64)
	for i := range g.chunks {
		offset = min(offset, g.chunks[i].place.From)
	}
	return offset
}

func (r *reader) inRange(g *groupMetadata) bool {
	if r.rangeEnd == 0 {
		return true
	}
	offset := groupOffset(g)
	return offset >= r.rangeStart && offset < r.rangeEnd
}

// usedRanges returns the column chunks that the reader needs, unless it skips their row groups.
func (r *reader) usedRanges() (merged []format.ByteRange) {
	var leaves []int
	for _, c := range r.columns {
		leaves = append(leaves, c.usedLeaves()...)
	}
	var chunks []format.ByteRange
	groups := r.file.groups
	for i := range groups {
		if !r.inRange(&groups[i]) {
			continue
		}
		for _, leaf := range leaves {
			chunks = append(chunks, groups[i].chunks[leaf].place)
		}
	}
	slices.SortFunc(chunks, func(a, b format.ByteRange) int { return cmp.Compare(a.From, b.From) })
	for _, c := range chunks {
		if last := len(merged) - 1; last >= 0 && c.From <= merged[last].To {
			merged[last].To = max(merged[last].To, c.To)
		} else if c.From < c.To {
			merged = append(merged, c)
		}
	}
	return merged
}

// Next implements format.ColumnReader.
func (r *reader) Next() (format.ColumnPart, error) {
	if r.planner != nil {
		r.storage.in, r.planner = r.planner.Expect(r.usedRanges()), nil
	}
	for r.current == nil || r.current.nextRow == r.current.rows {
		if r.nextGroup == len(r.file.groups) {
			return nil, io.EOF
		}
		g := &r.file.groups[r.nextGroup]
		if !r.inRange(g) || r.shouldSkip(g) {
			r.nextRow += g.rows
			r.nextGroup++
			continue
		}
		r.current = r.beginGroup(g)
		r.nextGroup++
	}
	g := r.current
	p := &part{r: r, g: g, from: g.nextRow, to: min(g.nextRow+r.partRows, g.rows), firstRow: r.nextRow}
	r.nextRow += int64(p.to - p.from)
	g.nextRow = p.to
	return p.columns(), nil
}

func (r *reader) beginGroup(rg *groupMetadata) *openGroup {
	g := &openGroup{rows: int(rg.rows), chunks: make([]*chunk, len(r.columns))}
	meta := rg.chunks
	for _, i := range r.used {
		c, m := r.columns[i], &meta[r.columns[i].leaf]
		g.chunks[i] = &chunk{
			name: c.Name, kind: &c.kind, typ: c.typ, optional: c.nullable, partRows: r.partRows, rows: g.rows, pages: r.storage.newPageReader(m, g.rows),
			late: (r.late == format.LateAll || r.late == format.LateFixed && c.Form.Width() > 0) && !c.MayReject(c.nullable && m.hasNulls()),
		}
		if c.kind.shape != nil {
			g.chunks[i].nested = r.newAssembler(c, meta)
		}
	}
	return g
}

// Close implements format.ColumnReader.
func (r *reader) Close() error { return nil }
