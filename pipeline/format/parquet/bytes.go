package parquet

import (
	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/deprecated"
	"github.com/parquet-go/parquet-go/encoding"
	pqformat "github.com/parquet-go/parquet-go/format"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format/columns"
)

// leafKind is like scalarKind, but also handles binary values, which a pipeline represents as hexadecimal strings.
// The hex parameter has the same meaning as in columnKind.
func leafKind(c *parquet.Column, hex bool) (kind, error) {
	t := c.Type()
	switch converted := t.ConvertedType(); {
	case converted != nil && *converted == deprecated.Interval:
		return binaryStringKind(plan.Interval, formatFixed(12, columns.SignedIntervals.AppendText)), nil
	case isFixedBytes(c):
		return binaryStringKind(plan.FixedBytes(t.Length()), formatFixed(max(t.Length(), 1), columns.AppendHex)), nil
	case isEncoded(c), hex && isUnannotatedBytes(c):
		return binaryStringKind(plan.Bytes, loadHex), nil
	}
	return scalarKind(c)
}

func logicalOf(c *parquet.Column) pqformat.LogicalTypeValue {
	if l := c.Type().LogicalType(); l != nil {
		return l.Value
	}
	return nil
}

// isUnannotatedBytes reports whether c is a byte array column without a logical type. Such a column may hold text,
// because old writers do not annotate strings.
func isUnannotatedBytes(c *parquet.Column) bool {
	return c.Type().Kind() == parquet.ByteArray && logicalOf(c) == nil
}

func isFixedBytes(c *parquet.Column) bool {
	return c.Type().Kind() == parquet.FixedLenByteArray && logicalOf(c) == nil
}

// isEncoded reports whether c holds BSON documents or geometries, which have their own binary encodings.
func isEncoded(c *parquet.Column) bool {
	switch logicalOf(c).(type) {
	case *pqformat.BsonType, *pqformat.GeometryType, *pqformat.GeographyType:
		return true
	}
	return false
}

func loadHex(v encoding.Values, _ int) columns.Values {
	data, offsets := v.Data()
	out := columns.Values{Offsets: []uint32{0}, ValidUTF8: true}
	for i := 1; i < len(offsets); i++ {
		out.Data = columns.AppendHex(out.Data, data[offsets[i-1]:offsets[i]])
		out.AppendText()
	}
	return out
}
