package parquet

import (
	"encoding/binary"
	"errors"
	"math"
	"slices"

	"github.com/parquet-go/parquet-go/encoding/thrift"
	pqformat "github.com/parquet-go/parquet-go/format"
)

// footer collects the end of a file, which says what is in it. It holds the row groups encoded, because as
// structs they take five times the memory, and a large file has thousands.
type footer struct {
	groups []byte
	count  int
	rows   int64
}

// add takes a row group that begins at an offset of the file.
func (f *footer) add(chunks []pqformat.ColumnChunk, rows int, offset int64) error {
	g := pqformat.RowGroup{Columns: chunks, NumRows: int64(rows), FileOffset: offset, Ordinal: int16(min(f.count, math.MaxInt16))}
	for i := range chunks {
		m := &chunks[i].MetaData
		if m.DataPageOffset += offset; slices.Contains(m.Encoding, pqformat.RLEDictionary) {
			m.DictionaryPageOffset += offset
		}
		g.TotalByteSize += m.TotalUncompressedSize
		g.TotalCompressedSize += m.TotalCompressedSize
	}
	b, err := thrift.Marshal(&thrift.CompactProtocol{}, &g)
	f.groups, f.count, f.rows = append(f.groups, b...), f.count+1, f.rows+int64(rows)
	return err
}

// The fields of FileMetaData before and behind its row groups, which are field 4. The compact protocol of Thrift
// writes the number of a field as the distance to the field before, so those behind count from 4.
// https://github.com/apache/thrift/blob/master/doc/specs/thrift-compact-protocol.md
type (
	beforeGroups struct {
		Version int32                    `thrift:"1,required"`
		Schema  []pqformat.SchemaElement `thrift:"2,required"`
		Rows    int64                    `thrift:"3,required"`
	}
	behindGroups struct {
		Metadata  []pqformat.KeyValue    `thrift:"1,optional"`
		CreatedBy string                 `thrift:"2,optional"`
		Orders    []pqformat.ColumnOrder `thrift:"3,optional"`
	}
)

// encode returns the last bytes of the file.
func (f *footer) encode(fields []field) ([]byte, error) {
	before := beforeGroups{Version: 2, Rows: f.rows, Schema: []pqformat.SchemaElement{{Name: "row", NumChildren: thrift.New(int32(len(fields)))}}}
	metadata, err := arrowMetadata(fields)
	if err != nil {
		return nil, err
	}
	behind := behindGroups{Metadata: metadata, CreatedBy: "runink"}
	for _, f := range fields {
		before.Schema = append(before.Schema, f.schema...)
		for range f.leaves {
			behind.Orders = append(behind.Orders, pqformat.ColumnOrder{Value: &pqformat.TypeDefinedOrder{}})
		}
	}
	out, errBefore := thrift.Marshal(&thrift.CompactProtocol{}, &before)
	end, errBehind := thrift.Marshal(&thrift.CompactProtocol{}, &behind)
	if err := errors.Join(errBefore, errBehind); err != nil {
		return nil, err
	}
	out[len(out)-1] = 1<<4 | byte(thrift.LIST) // the next field, in the place of the struct's end
	if out = append(out, byte(min(f.count, 15))<<4|byte(thrift.STRUCT)); f.count >= 15 {
		out = binary.AppendUvarint(out, uint64(f.count))
	}
	out = slices.Concat(out, f.groups, end)
	return append(binary.LittleEndian.AppendUint32(out, uint32(len(out))), Magic...), nil
}
