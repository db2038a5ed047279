package columns

import (
	"errors"
	"io"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/vector"
	"github.com/runink/runink/sdk"
)

// Part is a part of a file whose values are loaded on first use. It implements format.ColumnPart.
type Part struct {
	FirstRow     int64 // number of the part's first row in the file
	Count        int
	SharingPages int // number of following parts that share pages with this one
	Load         func() (*Rows, error)
	Free         func() // releases what Load allocated; may be nil

	rows *Rows
}

var _ format.ColumnPart = (*Part)(nil)

// StartRow implements format.ColumnPart.
func (p *Part) StartRow() int64 { return p.FirstRow }

// Rows implements format.ColumnPart.
func (p *Part) Rows() int { return p.Count }

func (p *Part) load() (err error) {
	if p.rows == nil {
		p.rows, err = p.Load()
	}
	return err
}

// PartsSharingPages implements format.ColumnPart.
func (p *Part) PartsSharingPages() int { return p.SharingPages }

// Fill implements format.ColumnPart.
func (p *Part) Fill(b *vector.Batch, from, to int) ([]sdk.Reject, error) {
	if err := p.load(); err != nil {
		return nil, err
	}
	return p.rows.Fill(b, from, to)
}

// AppendJSON implements format.ColumnPart.
func (p *Part) AppendJSON(dst []byte, row int) []byte { return p.rows.AppendJSON(dst, row) }

// Close implements format.ColumnPart.
func (p *Part) Close() {
	if p.Free != nil {
		p.Free()
	}
	p.rows = nil
}

// Each calls f for each row at the start of a file, up to the given number of rows. The format's reader must return
// parts of type *Part. f receives the loaded part and the row's number, counted in the same way as Page.From and
// Page.To.
func Each(c format.Columnar, fields []plan.Field, in io.ReaderAt, size int64, rows int, f func(r *Rows, row int)) error {
	return EachOf(c, SourceOf(fields), in, size, rows, f)
}

// SourceOf returns a source that reads the fields, without options.
func SourceOf(fields []plan.Field) *format.Source {
	src := &format.Source{}
	for _, f := range fields {
		src.Columns = append(src.Columns, format.Column{Name: f.Name, Field: f})
	}
	return src
}

// EachOf is like Each, for any source.
func EachOf(c format.Columnar, src *format.Source, in io.ReaderAt, size int64, rows int, f func(r *Rows, row int)) error {
	file, err := c.Open(src, in, size)
	if err != nil {
		return err
	}
	for rows > 0 {
		part, err := file.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return errors.Join(err, file.Close())
		}
		p := part.(*Part)
		if err := p.load(); err != nil {
			return errors.Join(err, file.Close())
		}
		for row := 0; row < p.Count && rows > 0; row++ {
			f(p.rows, p.rows.From+row)
			rows--
		}
		p.Close()
	}
	return file.Close()
}

// First returns the first rows of a file, in the form of format.Table.Rows.
func First(c format.Columnar, fields []plan.Field, in io.ReaderAt, size int64, rows int) (first [][]*string, err error) {
	err = Each(c, fields, in, size, rows, func(r *Rows, row int) {
		first = append(first, r.Cells(row))
	})
	return first, err
}

// Cells returns a row in the form of format.Table.Rows.
func (p *Rows) Cells(row int) []*string {
	cells := make([]*string, len(p.Columns))
	for i, c := range p.Columns {
		if s, ok := c.Text(p.Pages[i], row); ok {
			cells[i] = &s
		}
	}
	return cells
}
