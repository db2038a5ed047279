package arrow

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/format/columns"
	"github.com/runink/runink/sdk/frame"
)

func fieldsOf(fields []plan.Field) []arrow.Field {
	out := make([]arrow.Field, len(fields))
	for i, f := range fields {
		out[i] = fieldOf(f.Shape(), f.Name, "item")
		out[i].Nullable = f.Nullable
	}
	return out
}

// fieldOf returns the nullable Arrow field for a shape. The elements of its lists get the name element.
func fieldOf(s plan.Shape, name, element string) arrow.Field {
	f := arrow.Field{Name: name, Nullable: true}
	switch s.Type {
	case plan.List:
		f.Type = arrow.ListOfField(fieldOf(s.Of[0], element, element))
	case plan.Map:
		key := fieldOf(s.Of[0], "key", element)
		key.Nullable = false
		f.Type = arrow.MapOfFields(key, fieldOf(s.Of[1], "value", element))
	case plan.Struct:
		var members []arrow.Field
		for _, m := range s.Of {
			members = append(members, fieldOf(m, m.Name, element))
		}
		f.Type = arrow.StructOf(members...)
	default:
		f.Type = typeOf(&s.Field)
	}
	if s.Type == "json" {
		f.Metadata = extension(jsonType)
	} else if s.Stored == plan.UUID {
		f.Metadata = extension(uuidType)
	}
	return f
}

func extension(name string) arrow.Metadata {
	return arrow.NewMetadata([]string{extensionNameKey, extensionMetadataKey}, []string{name, ""})
}

func addMetadata(f *arrow.Field, key, value string) {
	f.Metadata = arrow.NewMetadata(append(f.Metadata.Keys(), key), append(f.Metadata.Values(), value))
}

// mapScalars returns the shape with each scalar changed.
func mapScalars(s plan.Shape, change func(*plan.Field)) plan.Shape {
	out := plan.Shape{Field: s.Field}
	for _, part := range s.Of {
		out.Of = append(out.Of, mapScalars(part, change))
	}
	if out.Of == nil {
		change(&out.Field)
	}
	return out
}

func isBinary(f *plan.Field) bool {
	return f.Stored == plan.Binary || strings.HasPrefix(f.Stored, plan.Bytes)
}

// typeOf returns the Arrow type that holds a scalar.
func typeOf(f *plan.Field) arrow.DataType {
	form := columns.FormOf(f.Type)
	switch form.Family {
	case "bool":
		return arrow.FixedWidthTypes.Boolean
	case "int":
		return map[int]arrow.DataType{
			8: arrow.PrimitiveTypes.Int8, 16: arrow.PrimitiveTypes.Int16, 32: arrow.PrimitiveTypes.Int32, 64: arrow.PrimitiveTypes.Int64,
		}[form.Bits]
	case "uint":
		return map[int]arrow.DataType{
			8: arrow.PrimitiveTypes.Uint8, 16: arrow.PrimitiveTypes.Uint16, 32: arrow.PrimitiveTypes.Uint32, 64: arrow.PrimitiveTypes.Uint64,
		}[form.Bits]
	case "float":
		if form.Bits == 32 {
			return arrow.PrimitiveTypes.Float32
		}
		return arrow.PrimitiveTypes.Float64
	case "decimal":
		return &arrow.Decimal128Type{Precision: int32(f.Digits()), Scale: int32(form.Scale)}
	case "time":
		if columns.IsDate(f) {
			return arrow.FixedWidthTypes.Date32
		}
		if zone := f.Storage().Zone; zone != plan.Local {
			return &arrow.TimestampType{Unit: unitOf(f), TimeZone: cmp.Or(zone, "UTC")}
		}
		return &arrow.TimestampType{Unit: unitOf(f)}
	case "duration":
		switch unit := unitOf(f); {
		case !f.Storage().IsClock():
			return &arrow.DurationType{Unit: unit}
		case unit == arrow.Second || unit == arrow.Millisecond:
			return &arrow.Time32Type{Unit: unit}
		}
		return &arrow.Time64Type{Unit: unitOf(f)}
	}
	switch {
	case f.Stored == "":
		return arrow.BinaryTypes.String
	case f.Stored == plan.UUID:
		return &arrow.FixedSizeBinaryType{ByteWidth: 16}
	case f.Stored == plan.Interval:
		return arrow.FixedWidthTypes.MonthDayNanoInterval
	case f.IsEnum():
		return &arrow.DictionaryType{IndexType: arrow.PrimitiveTypes.Int32, ValueType: arrow.BinaryTypes.String, Ordered: true}
	case f.FixedLength() > 0:
		return &arrow.FixedSizeBinaryType{ByteWidth: f.FixedLength()}
	}
	return arrow.BinaryTypes.Binary
}

func unitOf(f *plan.Field) arrow.TimeUnit {
	for _, unit := range arrow.TimeUnitValues {
		if unit.Multiplier() == f.Storage().Unit {
			return unit
		}
	}
	return arrow.Nanosecond
}

// pack implements columns.Packer.
func pack(dst, text []byte, f *plan.Field) ([]byte, error) {
	if f.Stored == plan.Interval {
		return packInterval(dst, string(text))
	}
	if f.IsEnum() && !hasLabel(f, string(text)) {
		return dst, errors.New("the value is not a label of the output column's enum")
	}
	return columns.AppendStored(dst, text, f)
}

// hasLabel searches the text of plan.Enum, which is much faster than decoding it.
func hasLabel(f *plan.Field, label string) bool {
	word := "|" + url.QueryEscape(label)
	return strings.HasSuffix(f.Stored, word) || strings.Contains(f.Stored, word+"|")
}

// packInterval appends months, days and nanoseconds. It first tries the text of appendInterval, which can be more precise
// than a types.Span.
func packInterval(dst []byte, text string) ([]byte, error) {
	var months, days int32
	var seconds string
	_, scanErr := fmt.Sscanf(text, "P%dM%dDT%s", &months, &days, &seconds)
	rest, err := time.ParseDuration(strings.ToLower(seconds))
	if scanErr != nil || err != nil {
		v, err := types.Interval.Parse(text)
		if err != nil {
			return dst, errors.New("the value is not an interval such as P1M2DT3.5S")
		}
		span := v.(types.Span)
		months, days = span.Months, span.Days
		rest = time.Duration(span.Micros) * time.Microsecond
		if rest.Microseconds() != span.Micros {
			return dst, errors.New("the hours of the interval exceed 292 years, which is Arrow's limit")
		}
	}
	return frame.AppendU64(frame.AppendU32(frame.AppendU32(dst, uint32(months)), uint32(days)), uint64(rest)), nil
}
