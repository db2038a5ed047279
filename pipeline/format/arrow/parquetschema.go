package arrow

import (
	"bytes"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/ipc"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format/columns"
)

// A Parquet file can embed an Arrow schema. That schema records durations and time zone names, which Parquet's own
// types cannot express.

// asInParquet changes a scalar to match how the Parquet writer stores it.
func asInParquet(f *plan.Field) {
	switch {
	case f.Stored == plan.Interval:
		f.Stored = plan.FixedBytes(12)
	case f.Storage().Int96:
		f.Stored = plan.Storage{Unit: time.Nanosecond, Zone: plan.Local}.Stored(f.Type)
	case f.IsEnum(), f.Type == "duration" && f.Stored == "":
		*f = plan.Field{Name: f.Name, Type: "string"}
	case f.Type == "time", f.Storage().IsClock():
		f.Stored = columns.WithoutSeconds(f).Stored(f.Type)
	}
}

// EncodeSchema returns the IPC schema message that describes the columns of a Parquet file.
func EncodeSchema(shapes []plan.Shape) ([]byte, error) {
	arrowFields := make([]arrow.Field, len(shapes))
	for i := range arrowFields {
		arrowFields[i] = fieldOf(mapScalars(shapes[i], asInParquet), shapes[i].Name, "element")
		arrowFields[i].Nullable = shapes[i].Nullable
	}
	var b bytes.Buffer
	if err := ipc.NewWriter(&b, ipc.WithSchema(arrow.NewSchema(arrowFields, nil))).Close(); err != nil {
		return nil, err
	}
	return bytes.TrimSuffix(b.Bytes(), []byte(StreamMagic+"\x00\x00\x00\x00")), nil // remove the end-of-stream marker
}

// DecodeSchema parses an IPC schema message and returns the kinds of its timestamp and duration columns, by column
// name.
func DecodeSchema(message []byte) (kinds map[string]columns.Kind, err error) {
	defer recoverCorrupt("schema", &err)
	_, r, err := open(bytes.NewReader(message), int64(len(message)))
	if err != nil {
		return nil, err
	}
	defer r.Release()
	kinds = map[string]columns.Kind{}
	for _, f := range r.Schema().Fields() {
		if id := f.Type.ID(); id == arrow.DURATION || id == arrow.TIMESTAMP {
			if kinds[f.Name], err = kindOf(f); err != nil {
				return nil, err
			}
		}
	}
	return kinds, nil
}
