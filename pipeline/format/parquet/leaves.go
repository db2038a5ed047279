package parquet

import (
	"time"

	"github.com/parquet-go/parquet-go/deprecated"
	"github.com/parquet-go/parquet-go/encoding/thrift"
	pqformat "github.com/parquet-go/parquet-go/format"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format/columns"
)

// leaf says how a field is written.
type leaf struct {
	field   plan.Field
	form    columns.Form
	storage plan.Storage // of a time or a duration
	// fixed and rest are the bytes that a row has in those parts of columnBytes, beside its text.
	fixed, rest int

	element  pqformat.SchemaElement // of the values, which in a list are its elements
	unsigned bool                   // the values are integers without a sign
}

func leafOf(f *plan.Field) leaf {
	l := leaf{field: *f, form: columns.FormOf(f.Type), storage: storageOf(f)}
	l.fixed, l.unsigned = l.form.Width(), l.form.Family == "uint"
	switch {
	case l.isText():
		l.fixed = 4
	case l.form.Family == "time":
		l.rest = 4
	}
	if l.isList() {
		l.element = elementOf(&plan.Field{Name: "element", Type: l.form.Elem})
	} else {
		l.element = elementOf(f)
	}
	return l
}

// storageOf is how a time or a duration is written. Parquet has no seconds, but a plain duration is a number in any unit.
func storageOf(f *plan.Field) plan.Storage {
	if s := f.Storage(); f.Type == "duration" && !s.IsClock() {
		return s
	}
	return columns.WithoutSeconds(f)
}

// isText reports whether frames hold the field as texts, which they do with lists, too.
func (l *leaf) isText() bool { return l.form.Width() == 0 }

func (l *leaf) isList() bool { return l.form.Family == "list" }

func (l *leaf) physical() pqformat.Type { return l.element.Type.V }

// defined is the level of definition of a value that is there.
func (l *leaf) defined() (level byte) {
	if l.field.Nullable {
		level++
	}
	if l.isList() {
		level++
	}
	return level
}

// schema returns the parts of the file's schema that the field has, the outermost first.
// https://github.com/apache/parquet-format/blob/master/LogicalTypes.md#lists
func (l *leaf) schema() []pqformat.SchemaElement {
	if !l.isList() {
		return []pqformat.SchemaElement{l.element}
	}
	one := thrift.New[int32](1)
	return []pqformat.SchemaElement{
		{
			Name: l.field.Name, RepetitionType: repetition(&l.field), NumChildren: one,
			ConvertedType: thrift.New(deprecated.List), LogicalType: pqformat.LogicalType{Value: &pqformat.ListType{}},
		},
		{Name: "list", RepetitionType: thrift.New(pqformat.Repeated), NumChildren: one},
		l.element,
	}
}

func repetition(f *plan.Field) thrift.Null[pqformat.FieldRepetitionType] {
	if f.Nullable {
		return thrift.New(pqformat.Optional)
	}
	return thrift.New(pqformat.Required)
}

// elementOf is the table of types that are written. Each has its converted type as well, for old readers.
// Parquet has no type for a duration: it is a number where it has a unit (see arrowKey), else text as in CSV.
func elementOf(f *plan.Field) pqformat.SchemaElement {
	e := pqformat.SchemaElement{Name: f.Name, RepetitionType: repetition(f)}
	as := func(physical pqformat.Type, logical pqformat.LogicalTypeValue, converted deprecated.ConvertedType) {
		e.Type, e.LogicalType.Value, e.ConvertedType = thrift.New(physical), logical, thrift.New(converted)
	}
	switch form, s := columns.FormOf(f.Type), storageOf(f); {
	case form.Family == "int" || form.Family == "uint":
		physical, converted := pqformat.Int32, deprecated.Uint8
		if form.Bits == 64 {
			physical = pqformat.Int64
		}
		if form.Family == "int" {
			converted = deprecated.Int8
		}
		for bits := 8; bits < form.Bits; bits *= 2 { // the constants are in the order of the widths
			converted++
		}
		as(physical, &pqformat.IntType{BitWidth: int8(form.Bits), IsSigned: form.Family == "int"}, converted)
	case f.Type == "float32":
		e.Type = thrift.New(pqformat.Float)
	case f.Type == "float64":
		e.Type = thrift.New(pqformat.Double)
	case f.Type == "bool":
		e.Type = thrift.New(pqformat.Boolean)
	case form.Family == "decimal":
		e.Scale, e.Precision = thrift.New(int32(form.Scale)), thrift.New[int32](plan.MaxDigits)
		as(pqformat.Int64, &pqformat.DecimalType{Scale: e.Scale.V, Precision: e.Precision.V}, deprecated.Decimal)
	case columns.IsDate(f):
		as(pqformat.Int32, &pqformat.DateType{}, deprecated.Date)
	case f.Type == "time" || s.IsClock():
		timeElement(&e, s)
	case s.Unit != 0:
		e.Type = thrift.New(pqformat.Int64)
	case f.Type == "json":
		as(pqformat.ByteArray, &pqformat.JsonType{}, deprecated.Json)
	default:
		as(pqformat.ByteArray, &pqformat.StringType{}, deprecated.UTF8)
	}
	return e
}

// timeElement sets the types of a time or a time of day. Nanoseconds have no converted type.
func timeElement(e *pqformat.SchemaElement, s plan.Storage) {
	unit, ofTime, ofClock := pqformat.TimeUnit{Value: &pqformat.NanoSeconds{}}, deprecated.TimestampMicros, deprecated.TimeMicros
	switch s.Unit {
	case time.Millisecond:
		unit.Value, ofTime, ofClock = &pqformat.MilliSeconds{}, deprecated.TimestampMillis, deprecated.TimeMillis
	case time.Microsecond:
		unit.Value = &pqformat.MicroSeconds{}
	}
	e.Type, e.ConvertedType = thrift.New(pqformat.Int64), thrift.New(ofTime)
	e.LogicalType.Value = &pqformat.TimestampType{IsAdjustedToUTC: s.Zone != plan.Local, Unit: unit}
	if s.IsClock() {
		e.ConvertedType, e.LogicalType.Value = thrift.New(ofClock), &pqformat.TimeType{IsAdjustedToUTC: s.Zone == plan.ClockUTC, Unit: unit}
		if s.Unit == time.Millisecond {
			e.Type = thrift.New(pqformat.Int32)
		}
	}
	if s.Unit == time.Nanosecond {
		e.ConvertedType.Reset()
	}
}
