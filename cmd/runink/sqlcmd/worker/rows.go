package worker

import (
	"encoding/binary"
	"io"
	"strconv"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/expr/stored"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/format/arrow"
	"github.com/runink/runink/pipeline/sql/pgcatalog"
	"github.com/runink/runink/pipeline/vector"
	"github.com/runink/runink/sdk/frame"
)

// rowFormat writes messages of KindRow. It takes the place of Arrow, for which the compiler keeps all types.
type rowFormat struct {
	arrow.Format
	types []types.Type
}

// ForSink implements format.Columnar.
func (f rowFormat) ForSink(plan.TableOptions) format.Columnar { return f }

// CheckRows implements format.Columnar. Every value has a text.
func (rowFormat) CheckRows([]byte, int, []plan.Field) ([]error, error) { return nil, nil }

// Create implements format.Columnar.
func (f rowFormat) Create(w io.Writer, fields []plan.Field) (format.ColumnWriter, error) {
	return &rowWriter{out: w, types: f.types, codec: vector.NewCodec(fields, nil)}, nil
}

type rowWriter struct {
	out   io.Writer
	types []types.Type
	codec vector.Codec

	batch    vector.Batch
	messages []byte
}

// Write implements format.ColumnWriter.
func (w *rowWriter) Write(columns []byte, rows int) error {
	cols := frame.NewCols(columns, uint32(rows))
	w.codec.Read(cols, &w.batch, len(w.types))
	if err := cols.Close(); err != nil {
		return err
	}
	w.messages = w.messages[:0]
	for row := range rows {
		if err := w.appendRow(row); err != nil {
			return err
		}
	}
	_, err := w.out.Write(w.messages)
	return err
}

func (w *rowWriter) appendRow(row int) error {
	const null = 1<<32 - 1
	start := len(w.messages)
	m := binary.BigEndian.AppendUint16(beginMessage(w.messages, KindRow), uint16(len(w.types)))
	for i, t := range w.types {
		value, err := stored.Get(t, w.batch.Cols[i], row)
		if err != nil {
			return err
		}
		if m = binary.BigEndian.AppendUint32(m, null); value == nil {
			continue
		}
		valueStart := len(m)
		m = appendText(m, t, value)
		binary.BigEndian.PutUint32(m[valueStart-lengthSize:], uint32(len(m)-valueStart))
	}
	endMessage(m[start:])
	w.messages = m
	return nil
}

func appendText(dst []byte, t types.Type, value types.Value) []byte {
	if n, ok := value.(int64); ok && t.Kind == types.IntegerKind {
		return strconv.AppendInt(dst, n, 10)
	}
	if pgcatalog.IsSentAsJSON(t) {
		return t.AppendJSON(dst, value, types.Type.FormatPostgresJSON)
	}
	return append(dst, t.FormatPostgres(value)...)
}

// Flush implements format.ColumnWriter.
func (*rowWriter) Flush() error { return nil }

// Close implements format.ColumnWriter.
func (*rowWriter) Close() error { return nil }
