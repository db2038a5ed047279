package iceberg

import (
	"context"
	"encoding/binary"
	"io"
	"slices"
	"strings"

	"github.com/apache/iceberg-go"
	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/encoding/thrift"
	"github.com/parquet-go/parquet-go/format"
)

// The engine sends a sink's rows as Parquet. If the table would store them in the same way, that file becomes a data
// file. Only its footer changes, to get the field IDs.
// Encoding the rows again would double the CPU time of the benchmark scale/etl/deduplicate.

// adopt returns nil if the rows of content need to be converted or divided.
func (t *table) adopt(ctx context.Context, fields []field, content *io.SectionReader) ([]iceberg.DataFile, error) {
	settings := &t.settings.data
	if t.spec(t.DefaultSpecID).NumFields() > 0 || !settings.isDefault() || content.Size() > int64(t.settings.fileBytes) {
		return nil, nil
	}
	file, err := openParquet(content)
	if err != nil {
		return nil, err
	}
	meta, stored := *file.Metadata(), file.Root().Columns()
	if len(stored) != len(fields) || meta.NumRows == 0 || !strings.HasPrefix(meta.CreatedBy, "runink") { // Other writers' bounds may ignore NaN.
		return nil, nil
	}
	columns := make([]columnWriter, len(fields))
	meta.Schema, meta.KeyValueMetadata = slices.Clone(meta.Schema), nil
	for i, f := range fields {
		columns[i] = columnWriter{field: f, hasStats: true}
		if !columns[i].measureStored(stored[i], meta.RowGroups) {
			return nil, nil
		}
		meta.Schema[1+i].FieldID = int32(f.ID)
	}
	data, err := withFooter(content, &meta)
	if err != nil {
		return nil, err
	}
	entry, err := t.upload(ctx, newFile{content: iceberg.EntryContentData, format: iceberg.ParquetFile, spec: t.DefaultSpecID, rows: meta.NumRows, data: data})
	if err != nil {
		return nil, err
	}
	settings.describe(entry, columns, &meta)
	return []iceberg.DataFile{entry.Build()}, nil
}

// isStoredAs reports whether a column has the name and the representation that the field has in a data file.
func (f *field) isStoredAs(c *parquet.Column) bool {
	if f.Name != c.Name() || !c.Leaf() || c.Repeated() || f.Required && c.Optional() || f.Type.nested() || f.Type.scalar().node == nil {
		return false
	}
	got, want := c.Type(), f.Type.scalar().node.Type()
	isSameSize := got.Kind() == want.Kind() && (got.Kind() != parquet.FixedLenByteArray || got.Length() == want.Length())
	return isSameSize && annotationOf(got) == annotationOf(want)
}

// annotationOf returns a logical type as text, or "" if it adds nothing to the physical type.
func annotationOf(t parquet.Type) string {
	l := t.LogicalType()
	if l == nil {
		return ""
	}
	if integer, ok := l.Value.(*format.IntType); ok && integer.IsSigned && integer.BitWidth >= 32 {
		return ""
	}
	return l.String()
}

// measureStored takes the statistics of a column from its footer. It reports false unless they show that all values
// are valid as they are.
func (c *columnWriter) measureStored(stored *parquet.Column, groups []format.RowGroup) bool {
	if !c.isStoredAs(stored) {
		return false
	}
	from, err := storedTypeOf(stored)
	convert := converterFor(from, &c.Type)
	if err != nil || convert == nil {
		return false
	}
	for _, group := range groups {
		stats := &group.Columns[stored.Index()].MetaData.Statistics
		c.nulls += stats.NullCount
		if stats.NullCount == group.NumRows {
			continue
		}
		for _, bound := range [][]byte{stats.MinValue, stats.MaxValue} {
			if bound == nil { // The group has a NaN.
				return false
			}
			v := from.physical.Value(bound)
			if _, err := convert(v); err != nil {
				return false
			}
			c.pending = append(c.pending, v)
		}
	}
	c.measure()
	return true
}

// withFooter returns a Parquet file with other metadata.
func withFooter(content *io.SectionReader, meta *format.FileMetaData) ([]byte, error) {
	footer, err := thrift.Marshal(new(thrift.CompactProtocol), meta)
	if err != nil {
		return nil, err
	}
	data := make([]byte, content.Size(), content.Size()+int64(len(footer)))
	if _, err := content.ReadAt(data, 0); err != nil {
		return nil, err
	}
	const magic = "PAR1"
	end := len(data) - len(magic) - 4
	data = append(data[:end-int(binary.LittleEndian.Uint32(data[end:]))], footer...)
	return append(binary.LittleEndian.AppendUint32(data, uint32(len(footer))), magic...), nil
}
