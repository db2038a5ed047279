// Package stored maps logical types to the fields of a plan, and their values to vectors.
//
// A UUID, an enum, an interval and a binary value are held as text, a time of day as a duration, and a nested value as
// JSON text. Frames and checkpoints have these encodings, so they must not change.
package stored

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types"
)

// scalarFields returns the fields of the types without parameters.
var scalarFields = sync.OnceValue(func() map[types.Type]plan.Field {
	fields := map[types.Type]plan.Field{
		types.Boolean:  {Type: "bool"},
		types.Float32:  {Type: "float32"},
		types.Float64:  {Type: "float64"},
		types.Text:     {Type: "string"},
		types.Binary:   {Type: "string", Stored: plan.Bytes},
		types.UUID:     {Type: "string", Stored: plan.UUID},
		types.Interval: {Type: "string", Stored: plan.Interval},
		types.JSON:     {Type: "json"},
		types.Date:     {Type: "time", Layout: time.DateOnly},
		types.Time:     {Type: "duration", Stored: plan.Storage{Unit: time.Microsecond, Zone: plan.Clock}.Stored("duration")},
	}
	for _, bits := range []uint8{8, 16, 32, 64} {
		fields[types.Int(bits)] = plan.Field{Type: fmt.Sprint("int", bits)}
		fields[types.Uint(bits)] = plan.Field{Type: fmt.Sprint("uint", bits)}
	}
	return fields
})

// timestampUnits holds the units for the scales 0, 3, 6 and 9.
var timestampUnits = []time.Duration{time.Second, time.Millisecond, time.Microsecond, time.Nanosecond}

var nestedKinds = map[types.Kind]string{types.ListKind: plan.List, types.StructKind: plan.Struct, types.MapKind: plan.Map}

// Shape returns how a type is stored. A timestamp's scale is rounded up to 0, 3, 6 or 9 digits.
func Shape(t types.Type) plan.Shape {
	t = t.Concrete()
	s := plan.Shape{Field: scalarFields()[t]}
	switch {
	case t.Kind == types.EnumKind:
		var labels []string
		for _, m := range t.Parts {
			labels = append(labels, m.Name)
		}
		s.Field = plan.Field{Type: "string", Stored: plan.Enum(labels)}
	case t == types.Int(128):
		s.Field = plan.Field{Type: plan.WideDecimal(0), Stored: plan.Int128}
	case t == types.Duration:
		s.Type = "duration"
	case t.Kind == types.DecimalKind:
		s.Field = plan.DecimalField(int(t.Digits), int(t.Scale))
	case t.Kind == types.TimestampKind:
		storage := plan.Storage{Unit: timestampUnits[(t.Scale+2)/3]}
		if !t.Zoned {
			storage.Zone = plan.Local
		}
		s.Field = plan.Field{Type: "time", Stored: storage.Stored("time")}
	case t.IsNested():
		s.Type = nestedKinds[t.Kind]
		for _, m := range t.Parts {
			part := Shape(m.Type)
			part.Name = m.Name
			s.Of = append(s.Of, part)
		}
	}
	return s
}

// TypeOf is the inverse of Shape. A duration that is no time of day is an interval.
func TypeOf(s plan.Shape) types.Type {
	switch s.Type {
	case plan.List:
		return types.List(TypeOf(s.Of[0]))
	case plan.Map:
		return types.Map(TypeOf(s.Of[0]), TypeOf(s.Of[1]))
	case plan.Struct:
		var members []types.Member
		for _, m := range s.Of {
			members = append(members, types.Member{Name: m.Name, Type: TypeOf(m)})
		}
		return types.Struct(members...)
	}
	return scalarType(s.Field)
}

func scalarType(f plan.Field) types.Type {
	if f.Stored == plan.Int128 {
		return types.Int(128)
	}
	if scale, ok := plan.Scale(f.Type); ok {
		return types.Decimal(f.Digits(), scale)
	}
	switch storage := f.Storage(); {
	case f.IsDateOnly():
		return types.Date
	case f.Type == "time":
		scale := 3 * slices.Index(timestampUnits, storage.Unit)
		return types.Type{Kind: types.TimestampKind, Scale: uint8(scale), Zoned: !f.IsZoneless()}
	case f.IsEnum():
		return types.Enum(f.Labels()...)
	case storage.IsClock():
		return types.Time
	case f.Type == "duration":
		return types.Interval
	case f.FixedLength() > 0:
		return types.Binary
	}
	for t, known := range scalarFields() {
		if (known.Type == f.Type || known.Type == f.Type+"64") && known.Stored == f.Stored {
			return t
		}
	}
	return types.Text
}
