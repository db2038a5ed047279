package parquet

import (
	"math"
	"slices"

	"github.com/parquet-go/parquet-go"
	pqformat "github.com/parquet-go/parquet-go/format"

	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/format/columns"
	"github.com/runink/runink/pipeline/vector"
)

// Skip implements format.RowGroupSkipper.
func (Format) Skip(file format.ColumnReader, canSkip func(*vector.Bounds) bool) {
	file.(*reader).canSkip = canSkip
}

// shouldSkip reports whether the statistics of a row group show that none of its rows are needed. A group in which a
// row might be rejected is always read, so that skipping does not hide the rejection.
func (r *reader) shouldSkip(g *groupMetadata) bool {
	if r.canSkip == nil {
		return false
	}
	b := &vector.Bounds{Rows: g.rows, Cols: make([]*vector.Vector, len(r.columns)), Nulls: make([]bool, len(r.columns))}
	for i, c := range r.columns {
		if c.Unused {
			continue
		}
		var stats chunkMetadata
		if c.leaf >= 0 {
			stats = g.chunks[c.leaf]
		}
		b.Nulls[i] = c.leaf < 0 && c.kind.constant == nil || c.nullable && stats.hasNulls()
		if c.MayReject(b.Nulls[i]) {
			return false
		}
		if c.leaf >= 0 && c.AsStored(b.Nulls[i]) {
			b.Cols[i] = c.bounds(&stats)
		}
		if b.Cols[i] != nil && stats.bloomOffset > 0 {
			b.Sets = vector.Grown(b.Sets, len(r.columns))
			b.Sets[i] = r.bloomFilter(c, stats.bloomOffset)
		}
		b.Nulls[i] = c.Field.Nullable && (b.Nulls[i] || b.Cols[i] == nil)
	}
	return r.canSkip(b)
}

// bounds returns the column's minimum and maximum as a two-row vector for vector.Bounds, or nil if they are missing
// or unusable.
func (c *column) bounds(s *chunkMetadata) *vector.Vector {
	var offsets []uint32
	switch physical, width := c.typ.Kind(), c.typ.Length()/8; {
	case s.minimum == nil || s.maximum == nil || c.kind.load == nil || c.Form.Family == "duration":
		return nil
	case physical == parquet.ByteArray && c.typ.LogicalType() != nil && hasType[*pqformat.StringType](c.typ.LogicalType().Value):
		offsets = []uint32{0, uint32(len(s.minimum)), uint32(len(s.minimum) + len(s.maximum))}
	case c.Form.Width() == 0 || len(s.minimum) != width || len(s.maximum) != width:
		return nil
	case !slices.Contains([]parquet.Kind{parquet.Int32, parquet.Int64, parquet.Float, parquet.Double}, physical):
		return nil
	}
	values := c.kind.load(c.typ.NewValues(slices.Concat(s.minimum, s.maximum), offsets), 2)
	if values.Len() != 2 {
		return nil
	}
	rows := columns.Rows{Columns: []*columns.Column{c.Column}, Pages: [][]*columns.Page{{{To: 2, Values: &values}}}}
	var b vector.Batch
	if rejects, err := rows.Fill(&b, 0, 2); err != nil || len(rejects) > 0 { // for example, a string that was truncated in the middle of a character
		return nil
	}
	v := b.Loaded(0, &vector.Vector{})
	if v.Kind == vector.Float && math.IsNaN(v.Float(1)) || vector.CompareValues(v, 0, v, 1, false) > 0 {
		return nil
	}
	return v
}
