package parquet

import (
	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/deprecated"
	"github.com/parquet-go/parquet-go/encoding"
	pqformat "github.com/parquet-go/parquet-go/format"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format/columns"
)

// leafKind is typeOf for values that may be bytes, which a pipeline has as hexadecimal text. hex is as for kindOf.
func leafKind(c *parquet.Column, hex bool) (kind, error) {
	t := c.Type()
	switch old := t.ConvertedType(); {
	case old != nil && *old == deprecated.Interval:
		return storedAs(plan.Interval, written(12, columns.AppendPackedInterval)), nil
	case isFixedBytes(c):
		return storedAs(plan.FixedBytes(t.Length()), written(max(t.Length(), 1), columns.AppendHex)), nil
	case isEncoded(c), hex && isUnsaid(c):
		return storedAs(plan.Bytes, hexTexts), nil
	}
	return typeOf(c)
}

func logicalOf(c *parquet.Column) pqformat.LogicalTypeValue {
	if l := c.Type().LogicalType(); l != nil {
		return l.Value
	}
	return nil
}

// isUnsaid reports whether a column has bytes that may be text: old programs do not say so.
func isUnsaid(c *parquet.Column) bool {
	return c.Type().Kind() == parquet.ByteArray && logicalOf(c) == nil
}

func isFixedBytes(c *parquet.Column) bool {
	return c.Type().Kind() == parquet.FixedLenByteArray && logicalOf(c) == nil
}

// isEncoded reports whether a column has documents or shapes in a binary form of their own.
func isEncoded(c *parquet.Column) bool {
	switch logicalOf(c).(type) {
	case *pqformat.BsonType, *pqformat.GeometryType, *pqformat.GeographyType:
		return true
	}
	return false
}

func hexTexts(v encoding.Values, _ int) columns.Values {
	data, ends := v.Data()
	out := columns.Values{Ends: []uint32{0}, Plain: true}
	for i := 1; i < len(ends); i++ {
		out.Data = columns.AppendHex(out.Data, data[ends[i-1]:ends[i]])
		out.AppendText()
	}
	return out
}
