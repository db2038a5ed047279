package stored

import (
	"errors"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/vector"
	"github.com/runink/runink/sdk"
)

var errInfinite = errors.New("an infinite date or timestamp has no equivalent here; replace it first, as in CASE WHEN isfinite(x) THEN x END")

// InfinityFinder finds the rows that a step or a sink without infinite times must reject.
type InfinityFinder []timeColumn

type timeColumn struct {
	index int
	name  string
	typ   types.Type
}

// NewInfinityFinder returns a finder for the fields that have times, at any depth, and that applies selects.
func NewInfinityFinder(fields []plan.Field, applies func(plan.Field) bool) (f InfinityFinder) {
	for i, field := range fields {
		if t := TypeOf(field.Shape()); t.Contains(types.DateKind, types.TimestampKind) && applies(field) {
			f = append(f, timeColumn{i, field.Name, t})
		}
	}
	return f
}

// Find returns an error for each row that has an infinite time, or nil if there is no such row.
func (f InfinityFinder) Find(b *vector.Batch) (failures []error) {
	for _, c := range f {
		v := b.Cols[c.index]
		for row, word := range v.N {
			if v.Kind == vector.Time && !types.AreInfinite(word) || !c.isInfinite(v, row) {
				continue
			}
			if failures == nil {
				failures = make([]error, b.Len)
			}
			failures[row] = &sdk.RowError{Field: c.name, Err: errInfinite}
		}
	}
	return failures
}

func (c timeColumn) isInfinite(v *vector.Vector, row int) bool {
	if v.IsNull(row) || v.Kind == vector.Text && !strings.Contains(v.String(row), "infinity") {
		return false
	}
	value, err := Get(c.typ, v, row)
	return err == nil && types.HasInfinity(value) // The receiver reports a value of another type.
}
