package arrow

import (
	"cmp"
	"errors"
	"io"
	"math"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/ipc"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format/columns"
	"github.com/runink/runink/pipeline/vector"
	"github.com/runink/runink/sdk/frame"
)

// Encoder writes the engine's batches to an IPC stream, one record batch for each.
type Encoder struct {
	fields  []plan.Field
	schema  *arrow.Schema
	out     *ipc.Writer
	buffers []columnBuffers
}

// columnBuffers is the memory of one column, which the next batch reuses.
type columnBuffers struct {
	valid, values []byte
	offsets       []int32
}

// StepFields returns the fields as an external step exchanges them. Without plan.External.LogicalTypes, only binary
// columns are converted from the text that holds them.
func StepFields(fields []plan.Field, logicalTypes bool) []plan.Field {
	out := columns.AsHeld(fields)
	for i, f := range fields {
		if logicalTypes {
			out[i] = f.WithoutLayout()
		} else if isBinary(&f) {
			out[i] = f
		}
	}
	return out
}

// AnswerFields is like StepFields, for the columns that a step returns. An enum is returned as text. So is a plan.Binary
// string without logicalTypes, because bytes would be read as hexadecimal digits.
func AnswerFields(fields []plan.Field, logicalTypes bool) []plan.Field {
	out := StepFields(fields, logicalTypes)
	for i, f := range out {
		if logicalTypes {
			f.ReadAsBytes()
		} else if f.FixedLength() > 0 {
			f.Stored = plan.Bytes
		}
		s := mapScalars(f.Shape(), func(f *plan.Field) {
			if f.IsEnum() || f.Stored == plan.Binary {
				f.Stored = ""
			}
		})
		out[i].Stored = cmp.Or(s.Stored, s.StoredAs(f.Type))
	}
	return out
}

// NewEncoder returns an Encoder that writes the schema, with the given metadata, before the first batch. Without
// logicalTypes, JSON columns have no extension type, and bytes no fixed length.
func NewEncoder(w io.Writer, fields []plan.Field, logicalTypes bool, metadata map[string]string) *Encoder {
	arrowFields := fieldsOf(fields)
	for i, f := range fields {
		if isBinary(&f) && !logicalTypes {
			arrowFields[i].Type = arrow.BinaryTypes.Binary
		}
		if f.Type == "json" && !logicalTypes {
			arrowFields[i].Metadata = arrow.MetadataFrom(map[string]string{"runink.type": "json"})
		}
	}
	schema := arrow.NewSchema(arrowFields, new(arrow.MetadataFrom(metadata)))
	return &Encoder{fields: fields, schema: schema, out: ipc.NewWriter(w, ipc.WithSchema(schema)), buffers: make([]columnBuffers, len(fields))}
}

// copiesWhole reports whether a field's vectors are copied as a whole. All their values fit the Arrow type.
func copiesWhole(f *plan.Field) bool {
	return f.Stored == "" && slices.Contains([]string{"int", "uint", "float", "bool", "string"}, columns.FormOf(f.Type).Family)
}

// CheckBatch returns an error for each row that an Encoder cannot write exactly, or nil if there is no such row.
func CheckBatch(fields []plan.Field, b *vector.Batch) ([]error, error) {
	var checked []plan.Field
	used := make([]bool, len(fields))
	for i := range fields {
		if !copiesWhole(&fields[i]) {
			checked, used[i] = append(checked, fields[i]), true
		}
	}
	if checked == nil {
		return nil, nil
	}
	return columns.CheckArrays(vector.NewCodec(fields, used).Append(nil, b), b.Len, checked, pack)
}

// Write writes a batch that has passed CheckBatch. An empty batch needs no columns.
func (e *Encoder) Write(b *vector.Batch) (err error) {
	arrays := make([]arrow.Array, len(e.fields))
	for i := range arrays {
		switch {
		case b.Len == 0:
			arrays[i] = array.NewBuilder(memory.DefaultAllocator, e.schema.Field(i).Type).NewArray()
		case b.Cols[i].TextSize(nil) > math.MaxInt32:
			err = errors.New("a column of the batch exceeds 2 GiB")
		case copiesWhole(&e.fields[i]):
			arrays[i] = e.copyVector(i, b.Cols[i])
		default:
			arrays[i], err = e.buildArray(i, b.Cols[i])
		}
		if err != nil {
			return err
		}
	}
	return e.out.Write(array.NewRecordBatch(e.schema, arrays, int64(b.Len)))
}

// Close ends the stream.
func (e *Encoder) Close() error { return e.out.Close() }

func (e *Encoder) copyVector(column int, v *vector.Vector) arrow.Array {
	c, buffers, nulls := &e.buffers[column], []*memory.Buffer{nil}, 0
	if slices.Contains(v.Null, true) {
		c.valid = packBits(c.valid, v.Null, true)
		buffers[0], nulls = memory.NewBufferBytes(c.valid), array.UnknownNullCount
	}
	switch typ := e.fields[column].Type; typ {
	case "bool":
		c.values = packBits(c.values, v.N, 0)
	case "string":
		c.values, c.offsets = c.values[:0], vector.Sized(c.offsets, v.Len()+1)
		for i := range v.N {
			c.values = append(c.values, v.Bytes(i)...)
			c.offsets[i+1] = int32(len(c.values))
		}
		buffers = append(buffers, memory.NewBufferBytes(vector.Cast[byte](c.offsets)))
	default:
		c.values = vector.AppendColumn(c.values[:0], v, vector.TypeOf(typ))
	}
	return array.MakeFromData(array.NewData(e.schema.Field(column).Type, v.Len(), append(buffers, memory.NewBufferBytes(c.values)), nil, nulls, 0))
}

// packBits returns a bitmap of the values that differ from unset.
func packBits[T comparable](dst []byte, values []T, unset T) []byte {
	dst = vector.Grown(dst[:0], (len(values)+7)/8)
	for i, x := range values {
		dst[i/8] |= byte(vector.Bit(x != unset)) << (i % 8)
	}
	return dst
}

// buildArray converts values in the same way as the writer of files.
func (e *Encoder) buildArray(column int, v *vector.Vector) (arrow.Array, error) {
	c := &e.buffers[column]
	f := e.fields[column]
	f.Nullable = true
	c.values = vector.NewCodec([]plan.Field{f}, nil).Append(c.values[:0], &vector.Batch{Cols: []*vector.Vector{v}, Len: v.Len()})
	b := array.NewBuilder(memory.DefaultAllocator, e.schema.Field(column).Type)
	b.Reserve(v.Len())
	add, err := columnAppender(b, frame.NewCols(c.values, uint32(v.Len())), &f)
	if err != nil {
		return nil, err
	}
	for row := range v.Len() {
		add(row)
	}
	return b.NewArray(), nil
}
