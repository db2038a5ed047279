package arrow

import (
	"fmt"
	"io"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/ipc"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format/columns"
	"github.com/runink/runink/pipeline/vector"
	"github.com/runink/runink/sdk"
)

// Decoder reads an IPC stream into the engine's batches, one for each record batch. Unlike the reader of files, it
// converts no types and ignores no columns.
type Decoder struct{ reader }

// NewDecoder reads the schema of a stream. The stream must have the fields that are not Optional, in any order, with
// the types that an Encoder would write. Other encodings of these types, such as dictionaries, are accepted.
func NewDecoder(r io.Reader, fields []plan.Field) (d *Decoder, err error) {
	defer recoverCorrupt("schema", &err)
	d = &Decoder{}
	if d.batches, err = ipc.NewReader(r, ipc.WithAllocator(&allocator{}), ipc.WithBodySizeLimit(maxBuffer)); err != nil {
		return nil, err
	}
	schema, src := d.batches.Schema(), columns.SourceOf(fields)
	for _, f := range schema.Fields() {
		if plan.FieldIndex(fields, f.Name) < 0 || len(schema.FieldIndices(f.Name)) > 1 {
			return nil, fmt.Errorf("unexpected column %q", f.Name)
		}
	}
	for i, f := range fields {
		if !f.Nullable && f.Default == nil {
			src.Columns[i].MissingRule = "required"
		}
		c, err := columns.New(src, i)
		if err != nil {
			return nil, err
		}
		d.columns, d.index = append(d.columns, c), append(d.index, -1)
		if found := schema.FieldIndices(f.Name); len(found) > 0 {
			d.index[i], err = found[0], bindExactly(c, schema.Field(found[0]))
		} else if !f.Optional {
			err = fmt.Errorf("column %q is missing", f.Name)
		}
		if err != nil {
			return nil, err
		}
	}
	return d, nil
}

func bindExactly(c *columns.Column, actual arrow.Field) error {
	expected := fieldOf(c.Field.Shape(), c.Name, "item")
	if c.Field.Stored == "" { // JSON needs no extension type.
		actual.Metadata, expected.Metadata = arrow.Metadata{}, arrow.Metadata{}
	}
	want, err := kindOf(expected)
	if err != nil {
		return err
	}
	if got, err := kindOf(actual); err != nil || got != want {
		return fmt.Errorf("column %q has type %s instead of %s", c.Name, actual.Type, expected.Type)
	}
	return c.Bind(op, c.Name, want)
}

// Has reports whether the stream has the field with the given index.
func (d *Decoder) Has(field int) bool { return d.index[field] >= 0 }

// Read decodes the next record batch into b, which stays valid after further calls. It returns the rows with an
// invalid or missing value; their offset is their index in b. At the end of the stream it returns io.EOF.
func (d *Decoder) Read(b *vector.Batch) (_ []sdk.Reject, err error) {
	defer recoverCorrupt("record batch", &err)
	batch, err := d.batches.Read()
	if err != nil {
		return nil, err
	}
	rows, err := d.load(batch, 0, int(batch.NumRows()), 0)
	if err != nil {
		return nil, err
	}
	return rows.Fill(b, 0, int(batch.NumRows()))
}
