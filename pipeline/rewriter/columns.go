package rewriter

import (
	"errors"
	"io"
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/engine/dynamic"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/format/jsonl"
	"github.com/runink/runink/sdk/frame"
)

// heldValues bounds how many values of a file of columns are rows in memory at once.
const heldValues = 1 << 17

// columnRecord is a row of a file of columns.
type columnRecord struct {
	row dynamic.Row
	// alone has, for each column, the type of rows with that column only. It writes a value as other formats have it.
	alone   []*engine.RowType[dynamic.Row]
	scanner *jsonl.Scanner
}

func (r *columnRecord) text(i int) (string, bool, error) {
	one := r.row[i : i+1]
	line, err := r.alone[i].ToJSON(nil, &one)
	if err != nil {
		return "", false, err
	}
	r.scanner.Reset(line, 0, nil)
	r.scanner.NextLine()
	r.scanner.NextKey()
	return textOf(r.scanner.Raw())
}

func (r *columnRecord) set(i int, text string) { r.row[i] = dynamic.Value{S: text} }

// columnCopy is the copy of one file of columns.
type columnCopy struct {
	*copying
	from, to *engine.RowType[dynamic.Row]
	record   columnRecord
	out      format.ColumnWriter
}

func (c *copying) columns(f format.Columnar, in *io.SectionReader, out io.Writer) (err error) {
	cc := &columnCopy{copying: c, record: columnRecord{scanner: jsonl.NewScanner(nil)}}
	source, read := &format.Source{}, slices.Clone(c.Fields)
	for i := range read {
		field := &read[i]
		field.Rules, field.Default, field.Epoch = nil, nil, "" // they are about the files that the run has read
		source.Columns = append(source.Columns, format.Column{Name: field.Name, Text: field.Type == "string", Null: field.Nullable, Field: *field})
		typ, err := dynamic.TypeOf(read[i : i+1])
		if err != nil {
			return err
		}
		cc.record.alone = append(cc.record.alone, typ)
	}
	written := slices.Clone(read)
	for _, i := range c.masked {
		written[i] = plan.Field{Name: read[i].Name, Type: "string", Nullable: read[i].Nullable}
	}
	if cc.from, err = dynamic.TypeOf(read); err != nil {
		return err
	}
	if cc.to, err = dynamic.TypeOf(written); err != nil {
		return err
	}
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
		rows := make([]dynamic.Row, min(step, p.Rows()-from))
		columns, rejects, err := p.Append(nil, from, from+len(rows))
		if err != nil {
			return err
		}
		cols := frame.NewCols(columns, uint32(len(rows)))
		if c.from.Rows(cols, rows); cols.Close() != nil || len(rejects) > 0 {
			return c.misfit()
		}
		kept := rows[:0]
		for _, c.record.row = range rows {
			if c.enough() {
				break
			}
			if keep, err := c.judge(&c.record); err != nil {
				return err
			} else if keep {
				kept = append(kept, c.record.row)
			}
		}
		if len(kept) == 0 {
			continue
		}
		if err := c.out.Write(c.to.Cols(nil, kept), len(kept)); err != nil {
			return err
		}
	}
	return nil
}
