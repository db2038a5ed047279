package parquet

import (
	"encoding/binary"
	"errors"
	"math"
	"slices"

	"github.com/parquet-go/parquet-go/encoding/thrift"
	pqformat "github.com/parquet-go/parquet-go/format"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format/columns"
)

// The names in created_by. The version tells readers that the file records its lost shapes, so later releases must keep it.
const (
	creator         = "runink version 0.5"
	releasedCreator = "runink"
)

// footer accumulates the file metadata that is written at the end of a file. It keeps the row group metadata in
// encoded form, because the structs take five times as much memory and a large file has thousands of row groups.
type footer struct {
	groups []byte
	count  int
	rows   int64
	sink   plan.TableOptions
}

// add records a row group that starts at the given file offset.
func (f *footer) add(chunks []pqformat.ColumnChunk, rows int, offset int64) error {
	g := pqformat.RowGroup{Columns: chunks, NumRows: int64(rows), FileOffset: offset, Ordinal: int16(min(f.count, math.MaxInt16))}
	for i := range chunks {
		m := &chunks[i].MetaData
		m.DataPageOffset += offset
		if slices.Contains(m.Encoding, pqformat.RLEDictionary) {
			m.DictionaryPageOffset += offset
		}
		g.TotalByteSize += m.TotalUncompressedSize
		g.TotalCompressedSize += m.TotalCompressedSize
	}
	b, err := thrift.Marshal(&thrift.CompactProtocol{}, &g)
	f.groups, f.count, f.rows = append(f.groups, b...), f.count+1, f.rows+int64(rows)
	return err
}

// The fields of FileMetaData before and after the row groups, which are field 4. Thrift's compact protocol encodes a
// field ID as the delta from the previous field, so the IDs in afterGroups are relative to 4.
// https://github.com/apache/thrift/blob/master/doc/specs/thrift-compact-protocol.md
type (
	beforeGroups struct {
		Version int32                    `thrift:"1,required"`
		Schema  []pqformat.SchemaElement `thrift:"2,required"`
		Rows    int64                    `thrift:"3,required"`
	}
	afterGroups struct {
		Metadata  []pqformat.KeyValue    `thrift:"1,optional"`
		CreatedBy string                 `thrift:"2,optional"`
		Orders    []pqformat.ColumnOrder `thrift:"3,optional"`
	}
)

// encode returns the file metadata, followed by its length and the magic bytes.
func (f *footer) encode(fields []field) ([]byte, error) {
	before := beforeGroups{Version: 2, Rows: f.rows, Schema: []pqformat.SchemaElement{{Name: "row", NumChildren: thrift.New(int32(len(fields)))}}}
	metadata, err := arrowMetadata(fields)
	if err != nil {
		return nil, err
	}
	var written []plan.Field
	for _, c := range fields {
		written = append(written, c.field)
		if shape := columns.LostShape(&c.field, &c.field, f.sink); shape != "" {
			metadata = append(metadata, pqformat.KeyValue{Key: columns.ShapeKey + c.field.Name, Value: shape})
		}
	}
	keys, shapes := columns.OmittedShapes(written, f.sink)
	for i, key := range keys {
		metadata = append(metadata, pqformat.KeyValue{Key: key, Value: shapes[i]})
	}
	after := afterGroups{Metadata: metadata, CreatedBy: creator}
	for _, f := range fields {
		before.Schema = append(before.Schema, f.schema...)
		for range f.leaves {
			after.Orders = append(after.Orders, pqformat.ColumnOrder{Value: &pqformat.TypeDefinedOrder{}})
		}
	}
	out, errBefore := thrift.Marshal(&thrift.CompactProtocol{}, &before)
	end, errAfter := thrift.Marshal(&thrift.CompactProtocol{}, &after)
	if err := errors.Join(errBefore, errAfter); err != nil {
		return nil, err
	}
	out[len(out)-1] = 1<<4 | byte(thrift.LIST) // replace the struct's stop byte with the header of the next field
	out = append(out, byte(min(f.count, 15))<<4|byte(thrift.STRUCT))
	if f.count >= 15 {
		out = binary.AppendUvarint(out, uint64(f.count))
	}
	out = slices.Concat(out, f.groups, end)
	return append(binary.LittleEndian.AppendUint32(out, uint32(len(out))), Magic...), nil
}
