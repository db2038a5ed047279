package records

import (
	"github.com/runink/runink/internal/types/text"
	"github.com/runink/runink/pipeline/format/csv"
	"github.com/runink/runink/pipeline/format/jsonl"
	"github.com/runink/runink/pipeline/vector"
)

// A float that an external system declares has plan.Field.NullElements. Its text may then be NaN or an infinity.

func (f *field) floatFromCSV(sc *csv.Scanner, b []byte, v *float64) bool {
	if f.NullElements {
		if x, err := text.FloatOrNonFinite(b, 8*f.typ.Width); err == nil {
			*v = x
			return true
		}
	}
	return csv.Float(sc, b, v, 8*f.typ.Width)
}

func (f *field) floatFromJSON(sc *jsonl.Scanner, v *float64) bool {
	switch {
	case f.NullElements && sc.NonFinite(v):
		return true
	case f.NullElements && f.typ.Width == 4: // The source of a stream may have widened the column.
		return sc.Float32(v)
	}
	return sc.Float64(v, 8*f.typ.Width)
}

// writesByName reports whether a value is written as text.NonFinite names it.
func (f *field) writesByName(v *vector.Vector, row int) bool {
	return f.class == float && f.NullElements && text.NonFinite(v.Float(row)) != ""
}
