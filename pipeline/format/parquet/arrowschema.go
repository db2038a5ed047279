package parquet

import (
	"encoding/base64"
	"slices"
	"time"

	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/encoding"
	pqformat "github.com/parquet-go/parquet-go/format"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format/arrow"
	"github.com/runink/runink/pipeline/format/columns"
)

// arrowKey is where the metadata of a file has a schema of Arrow. Parquet has no durations and no names of zones, so pyarrow,
// pandas and Polars write a duration as an integer and a time in UTC, and say the rest there.
const arrowKey = "ARROW:schema"

// arrowKinds is what the schema of Arrow says of a file's times and durations, by their names.
type arrowKinds map[string]columns.Kind

func arrowKindsOf(f *parquet.File) (arrowKinds, error) {
	text, ok := f.Lookup(arrowKey)
	if !ok {
		return nil, nil
	}
	message, err := base64.StdEncoding.DecodeString(text)
	if err != nil {
		return nil, err
	}
	return arrow.DecodeSchema(message)
}

// refine returns the kind of a column with what the schema of Arrow adds.
func (a arrowKinds) refine(name string, k kind) kind {
	said := a[name]
	told, own := said.Field(name), k.Field(name)
	switch s := told.Storage(); {
	case said.Type == "duration" && k.Type == "int64":
		return kind{Kind: said, load: func(v encoding.Values, _ int) columns.Values { return durations(slices.Clone(raw(v)), s.Unit) }}
	case said.Type == "time" && k.Type == "time" && k.Second > 1 && own.Storage().Zone == "" && s.Zone != plan.Local:
		k.Kind = columns.TimeKind(own.Storage().Unit, s.Zone)
	}
	return k
}

// durations turns numbers of a unit into durations.
func durations(n []uint64, unit time.Duration) columns.Values {
	for i, x := range n {
		n[i] = columns.Nanoseconds(int64(x), unit)
	}
	return columns.Values{N: n}
}

// arrowMetadata returns the metadata of a file, which has a schema of Arrow only where a column needs it.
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
