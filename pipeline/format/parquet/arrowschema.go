package parquet

import (
	"encoding/base64"
	"slices"
	"time"

	"github.com/parquet-go/parquet-go/encoding"
	pqformat "github.com/parquet-go/parquet-go/format"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format/arrow"
	"github.com/runink/runink/pipeline/format/columns"
)

// arrowKey is the file metadata key that holds an Arrow schema. Parquet has no duration type and no time zone names.
// pyarrow, pandas and Polars therefore write a duration as an integer and a timestamp in UTC, and record the
// original type in the Arrow schema.
const arrowKey = "ARROW:schema"

// arrowKinds holds the kinds that the Arrow schema declares for a file's timestamp and duration columns, by column
// name.
type arrowKinds map[string]columns.Kind

func arrowKindsOf(f *metadata) (arrowKinds, error) {
	if f.arrowSchema == nil {
		return nil, nil
	}
	message, err := base64.StdEncoding.AppendDecode(nil, f.arrowSchema)
	if err != nil {
		return nil, err
	}
	return arrow.DecodeSchema(message)
}

// refine returns the kind of a column, updated with the duration unit or time zone from the Arrow schema.
func (a arrowKinds) refine(name string, k kind) kind {
	arrowKind := a[name]
	arrowField, parquetField := arrowKind.Field(name), k.Field(name)
	switch s := arrowField.Storage(); {
	case arrowKind.Type == "duration" && k.Type == "int64":
		return kind{Kind: arrowKind, load: func(v encoding.Values, _ int) columns.Values { return toDurations(slices.Clone(asUint64s(v)), s.Unit) }}
	case arrowKind.Type == "time" && k.Type == "time" && k.UnitsPerSecond > 1 && parquetField.Storage().Zone == "" && s.Zone != plan.Local:
		k.Kind = columns.TimeKind(parquetField.Storage().Unit, s.Zone)
	}
	return k
}

// toDurations converts counts of unit to durations, in place.
func toDurations(n []uint64, unit time.Duration) columns.Values {
	for i, x := range n {
		n[i] = columns.Nanoseconds(int64(x), unit)
	}
	return columns.Values{N: n}
}

// arrowMetadata returns the key-value metadata for a file. It includes an Arrow schema only if a column needs one.
func arrowMetadata(fields []field) ([]pqformat.KeyValue, error) {
	var shapes []plan.Shape
	needed := false
	for _, f := range fields {
		shapes = append(shapes, f.shape)
		for _, l := range f.leaves {
			s := l.storage
			needed = needed || l.field.Type == "duration" && s.Unit != 0 && !s.IsClock() || l.field.Type == "time" && s.Zone != "" && s.Zone != plan.Local
		}
	}
	if !needed {
		return nil, nil
	}
	message, err := arrow.EncodeSchema(shapes)
	return []pqformat.KeyValue{{Key: arrowKey, Value: base64.StdEncoding.EncodeToString(message)}}, err
}
