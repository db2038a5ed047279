package rewriter

import (
	"errors"
	"io"
	"maps"
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/format/records"
	"github.com/runink/runink/pipeline/vector"
)

// maxBatchValues limits how many values of a columnar file are decoded in memory at a time.
const maxBatchValues = 1 << 17

// columnRecord is a row of a columnar file.
type columnRecord struct {
	rows *vector.Batch
	row  int
	// output shares its columns with rows, except that each masked column has a new vector.
	output vector.Batch
	json   *records.Writer // formats a value the same way as the other formats do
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
	v := r.output.Cols[i]
	v.Null[r.row] = false
	v.SetString(r.row, text)
}

// columnCopier copies one columnar file.
type columnCopier struct {
	*copier
	codec  vector.Codec
	record columnRecord
	out    format.ColumnWriter
}

func (c *copier) copyColumnar(f format.Columnar, in *io.SectionReader, out io.Writer) (err error) {
	cc := &columnCopier{copier: c}
	source, inFields := &format.Source{}, slices.Clone(c.Fields)
	for i := range inFields {
		field := &inFields[i]
		field.Rules, field.Default, field.Epoch = nil, nil, "" // these apply to the run's input files, not to its output
		source.Columns = append(source.Columns, format.Column{Name: field.Name, Text: field.Type == "string", Null: field.Nullable, Optional: field.Optional, Field: *field})
	}
	outFields, options := slices.Clone(inFields), c.Sink.FileOptions().TableOptions
	options.Types = maps.Clone(options.Types)
	for _, i := range c.masked {
		outFields[i] = plan.Field{Name: inFields[i].Name, Type: "string", Nullable: inFields[i].Nullable}
		delete(options.Types, inFields[i].Name)
	}
	for _, i := range c.nulled {
		if f := &outFields[i]; plan.TypeHasNames(f.Stored + options.Types[f.Name]) {
			f.Stored = ""
			delete(options.Types, f.Name)
		}
	}
	cc.record.json, cc.codec = records.NewWriter(inFields), vector.NewCodec(outFields, nil)
	if cc.out, err = f.ForSink(options).Create(out, options.StoredFields(outFields)); err != nil {
		return err
	}
	sizes := c.Sizes
	if sizes == nil {
		sizes = []int64{in.Size()}
	}
	var offset int64
	for _, size := range sizes {
		if err := cc.copyRows(f, source, io.NewSectionReader(in, offset, size)); err != nil {
			return err
		}
		offset += size
	}
	return cc.out.Close()
}

func (c *columnCopier) copyRows(f format.Columnar, source *format.Source, in *io.SectionReader) (err error) {
	file, err := f.Open(source, in, in.Size())
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	for !c.limitReached() {
		part, err := file.Next()
		if errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			return err
		}
		if err := c.copyPart(part); err != nil {
			return err
		}
	}
	return nil
}

func setNulls(v *vector.Vector, kind vector.Kind, rows int) {
	v.Reset(kind, rows)
	for row := range rows {
		v.SetNull(row)
	}
}

func (c *columnCopier) copyPart(p format.ColumnPart) error {
	defer p.Close()
	step := max(maxBatchValues/len(c.Fields), 1)
	for from := 0; from < p.Rows() && !c.limitReached(); from += step {
		r := &c.record
		r.rows = &vector.Batch{}
		rejects, err := p.Fill(r.rows, from, min(from+step, p.Rows()))
		if err != nil {
			return err
		}
		if len(rejects) > 0 {
			return c.schemaMismatch()
		}
		r.output.ResetFrom(r.rows, len(r.rows.Cols))
		copy(r.output.Cols, r.rows.Cols)
		for _, i := range c.masked {
			setNulls(r.output.Own(i), vector.Text, r.rows.Len)
		}
		for _, i := range c.nulled {
			setNulls(r.output.Own(i), vector.TypeOf(c.Fields[i].Type).Kind, r.rows.Len)
		}
		var keptRows []int32
		for r.row = 0; r.row < r.rows.Len && !c.limitReached(); r.row++ {
			if keep, err := c.filterRecord(r); err != nil {
				return err
			} else if keep {
				keptRows = append(keptRows, int32(r.row))
			}
		}
		if len(keptRows) == 0 {
			continue
		}
		if err := c.out.Write(c.codec.Append(nil, new(vector.Batch).Keep(&r.output, keptRows, nil)), len(keptRows)); err != nil {
			return err
		}
	}
	return nil
}
