package avro

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"io"
	"math"
	"math/big"
	"slices"
	"sync"
	"time"

	"github.com/klauspost/compress/flate"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	textual "github.com/runink/runink/internal/types/text"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/format/columns"
	"github.com/runink/runink/sdk/frame"
)

// blockBytes is the uncompressed size at which a block ends.
const blockBytes = 256 << 10

// fileWriter writes an Avro file. The output bytes depend only on the rows. Blocks are compressed with deflate, the
// only compression codec that every Avro reader must support.
type fileWriter struct {
	w          io.Writer
	fields     []plan.Field
	sync       []byte
	block      []byte
	rows       int
	compressed bytes.Buffer
}

// written returns the fields as the file stores them.
func (f Format) written(fields []plan.Field) []plan.Field {
	if !f.sink.LogicalTypes {
		return columns.AsHeld(fields)
	}
	fields = slices.Clone(fields)
	for i, field := range fields {
		if s := field.Shape(); len(s.Of) > 0 {
			fields[i].Stored = storable(s).StoredAs(field.Type)
		}
	}
	return fields
}

// pack implements columns.Packer.
func pack(dst, text []byte, f *plan.Field) ([]byte, error) {
	if f.Stored == plan.Interval {
		return columns.UnsignedIntervals.Pack(dst, text)
	}
	packed, err := columns.AppendStored(dst, text, f)
	if f.Stored == plan.UUID { // It was packed only to check it.
		return append(dst, text...), err
	}
	return packed, err
}

// recordsShapesKey marks a file in which a text column without a columns.ShapeKey is really text.
const recordsShapesKey = "runink.shapes"

// Create implements format.Columnar.
func (f Format) Create(w io.Writer, given []plan.Field) (format.ColumnWriter, error) {
	fields := f.written(given)
	schema, err := SchemaOf("row", fields)
	if err != nil {
		return nil, errs.E(errs.Internal, "write Avro file", "%w", err)
	}
	sum := sha256.Sum256(schema)
	out := &fileWriter{w: w, fields: fields, sync: sum[:syncSize]}
	metadata := []string{"avro.schema", string(schema), "avro.codec", "deflate", recordsShapesKey, "true"}
	for i := range fields {
		if shape := columns.LostShape(&given[i], &fields[i], f.sink); shape != "" {
			metadata = append(metadata, columns.ShapeKey+fields[i].Name, shape)
		}
	}
	keys, shapes := columns.OmittedShapes(fields, f.sink)
	for i, key := range keys {
		metadata = append(metadata, key, shapes[i])
	}
	head := binary.AppendVarint([]byte(Magic), int64(len(metadata)/2))
	for _, text := range metadata {
		head = appendBytes(head, text)
	}
	head = append(head, 0) // end of the metadata
	_, err = w.Write(append(head, out.sync...))
	return out, err
}

func appendBytes[T string | []byte](dst []byte, b T) []byte {
	return append(binary.AppendVarint(dst, int64(len(b))), b...)
}

// Write implements format.ColumnWriter.
func (w *fileWriter) Write(body []byte, rows int) error {
	c := frame.NewCols(body, uint32(rows))
	write := make([]slotEncoder, len(w.fields))
	for i := range w.fields {
		f := &w.fields[i]
		a, err := columns.DecodeArray(c, f, pack)
		if err != nil {
			return errs.E(errs.Internal, "write Avro file", "column %s: %w", f.Name, err)
		}
		write[i] = encoder(a, f.Nullable, f.NullElements || f.Stored != "")
	}
	if err := c.Close(); err != nil {
		return errs.E(errs.Internal, "write Avro file", "%w", err)
	}
	for k := range rows {
		for _, f := range write {
			w.block = f(w.block, k)
		}
		w.rows++
		if len(w.block) >= blockBytes {
			if err := w.Flush(); err != nil {
				return err
			}
		}
	}
	return nil
}

// slotEncoder appends the encoded value in slot k of an array.
type slotEncoder func(dst []byte, k int) []byte

func encoder(a *columns.Array, nullable, nullableParts bool) slotEncoder {
	value := leafEncoder(&a.Field, a.Values)
	if a.Parts != nil {
		value = partsEncoder(a, nullableParts)
	}
	if !nullable {
		return value
	}
	return func(dst []byte, k int) []byte {
		if a.IsNull(k) {
			return append(dst, 0) // union branch 0 is null
		}
		return value(binary.AppendVarint(dst, 1), k)
	}
}

// partsEncoder writes a record, or the entries of an array or a map as a single block.
func partsEncoder(a *columns.Array, nullable bool) slotEncoder {
	var parts []slotEncoder
	for i, p := range a.Parts {
		isKey := a.Type == plan.Map && i == 0
		parts = append(parts, encoder(p, nullable && !isKey, nullable))
	}
	all := func(dst []byte, k int) []byte {
		for _, part := range parts {
			dst = part(dst, k)
		}
		return dst
	}
	if a.Type == plan.Struct {
		return all
	}
	return func(dst []byte, k int) []byte {
		from, to := a.Starts[k], a.Starts[k+1]
		if from < to {
			dst = binary.AppendVarint(dst, int64(to-from))
		}
		for entry := from; entry < to; entry++ {
			dst = all(dst, entry)
		}
		return append(dst, 0)
	}
}

func leafEncoder(f *plan.Field, v *columns.Values) slotEncoder {
	form, stored := columns.FormOf(f.Type), columns.WithoutSeconds(f)
	long := func(dst []byte, k int) []byte { return binary.AppendVarint(dst, int64(v.N[k])) }
	switch form.Family {
	case "bool":
		return func(dst []byte, k int) []byte { return append(dst, byte(v.N[k])) }
	case "int":
		return long
	case "uint":
		if form.Bits < 64 {
			return long
		}
		return func(dst []byte, k int) []byte {
			return appendBytes(dst, twosComplement(new(big.Int).SetUint64(v.N[k])))
		}
	case "decimal":
		return func(dst []byte, k int) []byte { return appendBytes(dst, twosComplement(v.Wide(k).Big(new(big.Int)))) }
	case "float":
		if form.Bits == 32 {
			return func(dst []byte, k int) []byte {
				return binary.LittleEndian.AppendUint32(dst, math.Float32bits(float32(math.Float64frombits(v.N[k]))))
			}
		}
		return func(dst []byte, k int) []byte { return binary.LittleEndian.AppendUint64(dst, v.N[k]) }
	case "time":
		if columns.IsDate(f) {
			return func(dst []byte, k int) []byte { return binary.AppendVarint(dst, int64(v.Day(k))) }
		}
		return func(dst []byte, k int) []byte { return binary.AppendVarint(dst, v.Time(k, stored.Unit)) }
	case "duration":
		if isClock(stored) {
			return func(dst []byte, k int) []byte { return binary.AppendVarint(dst, v.Duration(k, stored.Unit)) }
		}
		return func(dst []byte, k int) []byte {
			return appendBytes(dst, textual.AppendDuration(nil, time.Duration(v.N[k]), f.Stored))
		}
	case "string":
		if f.Stored == plan.Interval {
			return func(dst []byte, k int) []byte { return append(dst, v.Text(int32(k))...) }
		}
	case "json":
		return func(dst []byte, k int) []byte { return appendBytes(dst, v.JSON(k)) }
	}
	return func(dst []byte, k int) []byte { return appendBytes(dst, v.Text(int32(k))) }
}

// twosComplement returns the big-endian two's complement encoding of n, in as few bytes as possible.
func twosComplement(n *big.Int) []byte {
	if n.Sign() >= 0 {
		if b := n.Bytes(); len(b) > 0 && b[0] < 0x80 {
			return b
		} else {
			return append([]byte{0}, b...)
		}
	}
	size := n.BitLen()/8 + 1
	return new(big.Int).Add(n, new(big.Int).Lsh(big.NewInt(1), uint(size)*8)).Bytes()
}

// deflaters holds idle compressors. Each takes far more memory than a small file, and a sink may write many files.
var deflaters = sync.Pool{New: func() any {
	w, _ := flate.NewWriter(nil, flate.BestSpeed) // fails only for an invalid level
	return w
}}

// Flush implements format.ColumnWriter.
func (w *fileWriter) Flush() error {
	if w.rows == 0 {
		return nil
	}
	w.compressed.Reset()
	deflate := deflaters.Get().(*flate.Writer)
	defer deflaters.Put(deflate)
	deflate.Reset(&w.compressed)
	if _, err := deflate.Write(w.block); err != nil {
		return errs.E(errs.Internal, "write Avro file", "%w", err)
	}
	if err := deflate.Close(); err != nil {
		return errs.E(errs.Internal, "write Avro file", "%w", err)
	}
	head := binary.AppendVarint(binary.AppendVarint(nil, int64(w.rows)), int64(w.compressed.Len()))
	w.block, w.rows = w.block[:0], 0
	_, err := w.w.Write(slices.Concat(head, w.compressed.Bytes(), w.sync))
	return err
}

// Close implements format.ColumnWriter.
func (w *fileWriter) Close() error { return w.Flush() }

// CheckRows implements format.Columnar.
func (f Format) CheckRows(body []byte, rows int, fields []plan.Field) ([]error, error) {
	return columns.CheckArrays(body, rows, f.written(fields), pack)
}
