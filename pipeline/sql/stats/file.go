package stats

import (
	"errors"
	"io"
	"os"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/connect"
	"github.com/runink/runink/pipeline/engine/files"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/format/formats"
	"github.com/runink/runink/pipeline/planner"
	"github.com/runink/runink/pipeline/vector"
	"github.com/runink/runink/sdk/connector"
)

// A sample has about sampleRows rows. In a columnar file, they come from the first maxParts parts of one row group,
// because pages must be decompressed whole. In a text file, they are the first rows.
//
// A condition is tested on all rows of those parts if the file has no other row group. Such small tables are often
// sorted, so a few runs of adjacent rows would miss its matches or have too many.
const (
	sampleRows = 4096
	maxParts   = 32
)

// errOnlyFooter means that a file's statistics are available, but not its rows.
var errOnlyFooter = errors.New("only the footer was sampled")

// file is one file of a source.
type file struct {
	source *Source
	path   string
	opened *format.Source      // see columnSource
	listed *connector.DataFile // set for a table
	kept   *connect.KeptFile   // set for another source of a connector
}

func (f *file) format() *format.Def { return formats.Find(f.source.plan.Blocks[0].Format) }

// withFile calls use with the open file. It does not open a pipe, whose rows the run would then miss.
func (f *file) withFile(use func(in io.ReaderAt, size int64) error) error {
	if f.kept != nil {
		return use(f.kept.Data, f.kept.Size)
	}
	info, err := os.Stat(f.path)
	if err != nil {
		return err
	}
	if !info.Mode().IsRegular() {
		return errors.ErrUnsupported
	}
	in, err := os.Open(f.path)
	if err != nil {
		return err
	}
	return errors.Join(use(in, info.Size()), in.Close())
}

func (f *file) countRows() (rows float64, err error) {
	err = f.withFile(func(in io.ReaderAt, size int64) error {
		if columnar := f.format().Columns; columnar != nil {
			t, err := columnar.Inspect(in, size, format.SchemaOnly)
			if err == nil {
				rows = float64(t.Total)
			}
			return err
		}
		return f.readText(make([]bool, len(f.source.fields)), func(b *vector.Batch, bytes int) {
			rows = float64(b.Len) * max(float64(size)/float64(max(bytes, 1)), 1)
		})
	})
	return rows, err
}

// readText passes the first rows of a text file, and their size, to visit.
func (f *file) readText(used []bool, visit func(b *vector.Batch, bytes int)) (err error) {
	s := f.source
	var from files.Source = &files.FileSource{Path: f.path, Dir: s.dir}
	if f.kept != nil {
		from = keptSource{f.kept}
	}
	in, err := files.NewInput(files.InputConfig{
		Slice: &planner.Slice{Plan: s.plan, Slice: new(plan.Slice)}, Block: &planner.Block{Block: &s.plan.Blocks[0], Fields: s.fields, Use: used},
		Source: from, Format: f.format(), Workers: 1, Names: &files.NameTable{}, Layouts: &files.LayoutTable{},
	})
	if err != nil {
		return err
	}
	r, err := in.Read(s.ctx, files.SingleParts)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, r.Close()) }()
	chunk, err := r.Next(s.ctx)
	if err != nil {
		return ignoreEOF(err)
	}
	d := chunk.Text.NewDecoder()
	if bytes := d.Decode(*chunk.Data, chunk.Base, sampleRows); d.Rows.Len > 0 {
		visit(&d.Rows, bytes)
	}
	chunk.Discard()
	return chunk.Release()
}

func ignoreEOF(err error) error {
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

// columnSource returns the description with which a columnar file is opened. Only one reader may use it at a time.
func (f *file) columnSource() *format.Source {
	if f.opened != nil {
		return f.opened
	}
	s := f.source
	src := format.SourceOf(s.plan, &s.plan.Blocks[0])
	switch {
	case f.listed != nil:
		f.opened = src.ForTableFile(s.listing.Table, f.listed)
	case f.kept != nil:
		f.opened = src.ForFile(f.path)
	default:
		f.opened = src.ForFile(files.RelativeTo(s.dir, f.path))
	}
	f.opened.Footer = &format.Footer{}
	return f.opened
}

// readColumns calls use with a reader of a columnar file, which omits the row groups for which skip returns true.
func (f *file) readColumns(used []bool, skip func(*vector.Bounds) bool, use func(format.ColumnReader) error) error {
	columnar, src := f.format().Columns, f.columnSource()
	for i := range src.Columns {
		src.Columns[i].Unused = !used[i]
	}
	return f.withFile(func(in io.ReaderAt, size int64) error {
		r, err := columnar.Open(src, in, size)
		if err != nil {
			return err
		}
		if skipper, ok := columnar.(format.RowGroupSkipper); ok {
			skipper.Skip(r, skip)
		}
		return errors.Join(ignoreEOF(use(r)), r.Close())
	})
}

// eachRowGroup visits the statistics of the file's row groups, as far as it has any.
func (f *file) eachRowGroup(used []bool, visit func(*vector.Bounds)) error {
	if _, ok := f.format().Columns.(format.RowGroupSkipper); !ok {
		return nil
	}
	return f.readColumns(used, func(b *vector.Bounds) bool { visit(b); return true }, func(r format.ColumnReader) error {
		part, err := r.Next()
		if err == nil {
			part.Close()
		}
		return err
	})
}

// sample visits some rows from the row groups that are not excluded, and returns those groups' share of the file's rows.
// excludes may be nil. rowsIfSmall replaces sampleRows for a file with one row group.
func (f *file) sample(used []bool, excludes func(*vector.Bounds) bool, rowsIfSmall int, visit func(*vector.Batch)) (share float64, _ error) {
	if f.format().Columns == nil {
		return 1, f.withFile(func(io.ReaderAt, int64) error {
			return f.readText(used, func(b *vector.Batch, _ int) { visit(b) })
		})
	}
	var (
		candidates    []int
		groups        int
		all, excluded float64
	)
	err := f.eachRowGroup(used, func(b *vector.Bounds) {
		if excludes != nil && excludes(b) {
			excluded += float64(b.Rows)
		} else {
			candidates = append(candidates, groups)
		}
		groups, all = groups+1, all+float64(b.Rows)
	})
	if err != nil || groups > 0 && len(candidates) == 0 {
		return 0, err
	}
	if f.kept != nil && f.kept.MiddleOmitted {
		return 1 - excluded/max(all, 1), errOnlyFooter
	}
	toSkip := 0
	if groups > 0 {
		toSkip = candidates[len(candidates)/2]
	}
	skip := func(*vector.Bounds) bool { toSkip--; return toSkip >= 0 }
	rows := sampleRows
	if groups == 1 {
		rows = rowsIfSmall
	}
	return 1 - excluded/max(all, 1), f.readColumns(used, skip, func(r format.ColumnReader) error { return sampleRowGroup(r, rows, visit) })
}

func sampleRowGroup(r format.ColumnReader, rows int, visit func(*vector.Batch)) error {
	var b vector.Batch
	for i, parts := 0, 1; i < parts; i++ {
		part, err := r.Next()
		if err != nil {
			return err
		}
		if i == 0 {
			parts = min(part.PartsSharingPages()+1, maxParts)
		}
		rejects, err := part.Fill(&b, 0, min(part.Rows(), rows/parts))
		if err == nil && len(rejects) == 0 && b.Len > 0 {
			visit(&b)
		}
		part.Close()
		if err != nil {
			return err
		}
	}
	return nil
}
