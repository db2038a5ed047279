package arrow

import (
	"bytes"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/ipc"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format/columns"
)

// A Parquet file can hold a schema of Arrow, which says what Parquet has no type for: durations, and the names of zones.

// EncodeSchema returns the message that begins a stream of the fields. Its lists have no nulls, as those of the Parquet writer.
func EncodeSchema(fields []plan.Field) ([]byte, error) {
	of := schemaOf(fields).Fields()
	for i := range of {
		if list, ok := of[i].Type.(*arrow.ListType); ok {
			of[i].Type = arrow.ListOfField(arrow.Field{Name: "element", Type: list.Elem()})
		}
	}
	var b bytes.Buffer
	if err := ipc.NewWriter(&b, ipc.WithSchema(arrow.NewSchema(of, nil))).Close(); err != nil {
		return nil, err
	}
	return bytes.TrimSuffix(b.Bytes(), []byte(StreamMagic+"\x00\x00\x00\x00")), nil // the end of the stream
}

// DecodeSchema returns the kinds of the times and durations that such a message has, by their names.
func DecodeSchema(message []byte) (kinds map[string]columns.Kind, err error) {
	defer whole("its schema", &err)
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
