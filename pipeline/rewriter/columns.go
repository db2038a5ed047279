package rewriter

import (
	"errors"
	"io"
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/format/records"
	"github.com/runink/runink/pipeline/vector"
)

// heldValues bounds how many values of a file of columns are rows in memory at once.
const heldValues = 1 << 17

// columnRecord is a row of a file of columns.
type columnRecord struct {
	rows *vector.Batch
	row  int
	// changed has a column for each that is masked, with a row for each of rows.
	changed vector.Batch
	json    *records.Writer // it writes a value as other formats have it
}

func (r *columnRecord) text(i int) (string, bool, error) {
	if r.rows.Cols[i].IsNull(r.row) {
		return textOf(nil)
	}
	value, err := r.json.AppendValue(nil, i, r.rows.Cols[i], r.row)
	if err != nil {
		return "", false, err
	}
	if string(value) == "null" {
		value = nil
	}
	return textOf(value)
}

func (r *columnRecord) set(i int, text string) {
	v := r.changed.Cols[i]
	v.Null[r.row] = false
	v.SetString(r.row, text)
}

// columnCopy is the copy of one file of columns.
type columnCopy struct {
	*copying
	codec  vector.Codec
	record columnRecord
	out    format.ColumnWriter
}

func (c *copying) columns(f format.Columnar, in *io.SectionReader, out io.Writer) (err error) {
	cc := &columnCopy{copying: c}
	source, read := &format.Source{}, slices.Clone(c.Fields)
	for i := range read {
		field := &read[i]
		field.Rules, field.Default, field.Epoch = nil, nil, "" // they are about the files that the run has read
		source.Columns = append(source.Columns, format.Column{Name: field.Name, Text: field.Type == "string", Null: field.Nullable, Field: *field})
	}
	written := slices.Clone(read)
	for _, i := range c.masked {
		written[i] = plan.Field{Name: read[i].Name, Type: "string", Nullable: read[i].Nullable}
	}
	cc.record.json, cc.codec = records.NewWriter(read), vector.NewCodec(written, nil)
	file, err := f.Open(source, in, in.Size())
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	if cc.out, err = f.Create(out, written); err != nil {
		return err
	}
	for !c.enough() {
		part, err := file.Next()
		if errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			return err
		}
		if err := cc.part(part); err != nil {
			return err
		}
	}
	return cc.out.Close()
}

func (c *columnCopy) part(p format.ColumnPart) error {
	defer p.Close()
	step := max(heldValues/len(c.Fields), 1)
	for from := 0; from < p.Rows() && !c.enough(); from += step {
		r := &c.record
		r.rows = &vector.Batch{}
		rejects, err := p.Fill(r.rows, from, min(from+step, p.Rows()))
		if err != nil {
			return err
		}
		if len(rejects) > 0 {
			return c.misfit()
		}
		r.changed.Like(r.rows, len(r.rows.Cols))
		copy(r.changed.Cols, r.rows.Cols)
		for _, i := range c.masked {
			v := r.changed.Own(i)
			v.Reset(vector.Text, r.rows.Len)
			for row := range r.rows.Len {
				v.SetNull(row)
			}
		}
		var kept []int32
		for r.row = 0; r.row < r.rows.Len && !c.enough(); r.row++ {
			if keep, err := c.judge(r); err != nil {
				return err
			} else if keep {
				kept = append(kept, int32(r.row))
			}
		}
		if len(kept) == 0 {
			continue
		}
		if err := c.out.Write(c.codec.Append(nil, new(vector.Batch).Keep(&r.changed, kept, nil)), len(kept)); err != nil {
			return err
		}
	}
	return nil
}
