package arrow

import (
	"io"
	"math"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/decimal128"
	"github.com/apache/arrow-go/v18/arrow/ipc"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/format/columns"
	"github.com/runink/runink/sdk/frame"
)

// batchSize is the number of rows in each record batch except the last. pandas uses the same size.
const batchSize = 64 << 10

// fileWriter writes a file or a stream. The record batches do not depend on how the rows are divided between calls
// to Write.
type fileWriter struct {
	fields []plan.Field
	batch  *array.RecordBuilder
	rows   int
	out    interface {
		Write(arrow.RecordBatch) error
		Close() error
	}
}

// written returns the fields as the file stores them.
func (f Format) written(fields []plan.Field) []plan.Field {
	if f.sink.LogicalTypes {
		return fields
	}
	return columns.AsHeld(fields)
}

func (f Format) schemaOf(given []plan.Field) *arrow.Schema {
	written := f.written(given)
	fields := fieldsOf(written)
	for i := range fields {
		value := given[i].Shape()
		if _, isList := plan.Element(given[i].Type); isList {
			value = value.Of[0]
		}
		if isBinary(&value.Field) && !f.sink.LogicalTypes { // A client can then convert the strings to bytes.
			addMetadata(&fields[i], "runink.stored", value.Stored)
		}
		if shape := columns.LostShape(&given[i], &written[i], f.sink); shape != "" {
			addMetadata(&fields[i], columns.ShapeKey, shape)
		}
	}
	return arrow.NewSchema(fields, new(arrow.NewMetadata(columns.OmittedShapes(given, f.sink))))
}

// Create implements format.Columnar.
func (f Format) Create(w io.Writer, fields []plan.Field) (format.ColumnWriter, error) {
	schema := f.schemaOf(fields)
	out := &fileWriter{fields: f.written(fields), batch: array.NewRecordBuilder(memory.DefaultAllocator, schema)}
	if f.Stream {
		out.out = ipc.NewWriter(w, ipc.WithSchema(schema))
		return out, nil
	}
	file, err := ipc.NewFileWriter(w, ipc.WithSchema(schema))
	out.out = file
	return out, writeError(err)
}

// writeError wraps an error from the output file and preserves its kind.
func writeError(err error) error {
	return errs.Wrap("write Arrow file", err)
}

// Write implements format.ColumnWriter.
func (w *fileWriter) Write(body []byte, rows int) error {
	c := frame.NewCols(body, uint32(rows))
	appenders := make([]func(k int), len(w.fields))
	for i := range w.fields {
		f := &w.fields[i]
		var err error
		if appenders[i], err = columnAppender(w.batch.Field(i), c, f); err != nil {
			return errs.E(errs.Internal, "write Arrow file", "column %s: %w", f.Name, err)
		}
	}
	if err := c.Close(); err != nil {
		return errs.E(errs.Internal, "write Arrow file", "%w", err)
	}
	for from := 0; from < rows; {
		to := min(rows, from+batchSize-w.rows)
		for _, value := range appenders {
			for k := from; k < to; k++ {
				value(k)
			}
		}
		w.rows += to - from
		from = to
		if w.rows == batchSize {
			if err := w.Flush(); err != nil {
				return err
			}
		}
	}
	return nil
}

// columnAppender decodes the next column of c, and returns a function that appends its row k to b.
func columnAppender(b array.Builder, c *frame.Cols, f *plan.Field) (func(k int), error) {
	a, err := columns.DecodeArray(c, f, pack)
	if err != nil {
		return nil, err
	}
	return appender(b, a)
}

func appender(b array.Builder, a *columns.Array) (func(k int), error) {
	value, err := valueAppender(b, a)
	return func(k int) {
		if a.IsNull(k) {
			b.AppendNull()
		} else {
			value(k)
		}
	}, err
}

func valueAppender(builder array.Builder, a *columns.Array) (func(k int), error) {
	switch b := builder.(type) {
	case *array.ListBuilder:
		return partsAppender(a, b.Append, b.ValueBuilder())
	case *array.MapBuilder:
		return partsAppender(a, b.Append, b.KeyBuilder(), b.ItemBuilder())
	case *array.StructBuilder:
		members := make([]array.Builder, b.NumField())
		for i := range members {
			members[i] = b.FieldBuilder(i)
		}
		return partsAppender(a, b.Append, members...)
	case *array.BinaryDictionaryBuilder:
		return enumAppender(b, a)
	}
	return scalarAppender(builder, &a.Field, a.Values), nil
}

func partsAppender(a *columns.Array, begin func(valid bool), builders ...array.Builder) (_ func(k int), err error) {
	parts := make([]func(int), len(builders))
	for i, b := range builders {
		if parts[i], err = appender(b, a.Parts[i]); err != nil {
			return nil, err
		}
	}
	return func(k int) {
		begin(true)
		from, to := k, k+1
		if a.Type != plan.Struct {
			from, to = a.Starts[k], a.Starts[k+1]
		}
		for _, part := range parts {
			for slot := from; slot < to; slot++ {
				part(slot)
			}
		}
	}, nil
}

// enumAppender puts all labels in the dictionary, because it gives their order.
func enumAppender(b *array.BinaryDictionaryBuilder, a *columns.Array) (func(k int), error) {
	labels := array.NewStringBuilder(memory.DefaultAllocator)
	indexes := map[string][]int{}
	for _, label := range a.Labels() {
		if indexes[label] == nil {
			indexes[label] = []int{labels.Len()}
			labels.Append(label)
		}
	}
	add := func(k int) { b.AppendIndices(indexes[string(a.Values.Text(int32(k)))], nil) }
	return add, b.InsertStringDictValues(labels.NewStringArray())
}

func scalarAppender(builder array.Builder, f *plan.Field, v *columns.Values) func(k int) {
	unit := unitOf(f).Multiplier()
	switch b := builder.(type) {
	case *array.BooleanBuilder:
		return func(k int) { b.Append(v.N[k] != 0) }
	case *array.Int8Builder:
		return func(k int) { b.Append(int8(v.N[k])) }
	case *array.Int16Builder:
		return func(k int) { b.Append(int16(v.N[k])) }
	case *array.Int32Builder:
		return func(k int) { b.Append(int32(v.N[k])) }
	case *array.Int64Builder:
		return func(k int) { b.Append(int64(v.N[k])) }
	case *array.Uint8Builder:
		return func(k int) { b.Append(uint8(v.N[k])) }
	case *array.Uint16Builder:
		return func(k int) { b.Append(uint16(v.N[k])) }
	case *array.Uint32Builder:
		return func(k int) { b.Append(uint32(v.N[k])) }
	case *array.Uint64Builder:
		return func(k int) { b.Append(v.N[k]) }
	case *array.Float32Builder:
		return func(k int) { b.Append(float32(math.Float64frombits(v.N[k]))) }
	case *array.Float64Builder:
		return func(k int) { b.Append(math.Float64frombits(v.N[k])) }
	case *array.Decimal128Builder:
		return func(k int) { b.Append(decimal128.New(columns.TwosComplementHigh(v.Wide(k)), v.N[k])) }
	case *array.Date32Builder:
		return func(k int) { b.Append(arrow.Date32(v.Day(k))) }
	case *array.TimestampBuilder:
		return func(k int) { b.Append(arrow.Timestamp(v.Time(k, unit))) }
	case *array.DurationBuilder:
		return func(k int) { b.Append(arrow.Duration(v.Duration(k, unit))) }
	case *array.Time32Builder:
		return func(k int) { b.Append(arrow.Time32(v.Duration(k, unit))) }
	case *array.Time64Builder:
		return func(k int) { b.Append(arrow.Time64(v.Duration(k, unit))) }
	case *array.BinaryBuilder:
		return func(k int) { b.Append(v.Text(int32(k))) }
	case *array.FixedSizeBinaryBuilder:
		return func(k int) { b.Append(v.Text(int32(k))) }
	case *array.MonthDayNanoIntervalBuilder:
		return func(k int) {
			packed := v.Text(int32(k))
			b.Append(arrow.MonthDayNanoInterval{Months: int32(frame.U32(packed, 0)), Days: int32(frame.U32(packed, 1)), Nanoseconds: int64(frame.U64(packed, 1))})
		}
	}
	b := builder.(*array.StringBuilder)
	if f.Type == "json" {
		return func(k int) { b.BinaryBuilder.Append(v.JSON(k)) }
	}
	return func(k int) { b.BinaryBuilder.Append(v.Text(int32(k))) }
}

// Flush implements format.ColumnWriter.
func (w *fileWriter) Flush() error {
	if w.rows == 0 {
		return nil
	}
	w.rows = 0
	batch := w.batch.NewRecordBatch()
	defer batch.Release()
	return writeError(w.out.Write(batch))
}

// Close implements format.ColumnWriter.
func (w *fileWriter) Close() error {
	if err := w.Flush(); err != nil {
		return err
	}
	w.batch.Release()
	return writeError(w.out.Close())
}

// CheckRows implements format.Columnar.
func (f Format) CheckRows(body []byte, rows int, fields []plan.Field) ([]error, error) {
	return columns.CheckArrays(body, rows, f.written(fields), pack)
}
