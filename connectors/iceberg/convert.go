package iceberg

import (
	"fmt"
	"math/big"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/format"
)

// storedType is the Iceberg type that best fits a Parquet column, and how the column stores it.
type storedType struct {
	dataType
	physical parquet.Kind
	unsigned bool
	tick     time.Duration // the unit of a date, time or timestamp
}

func logicalTypeOf(c *parquet.Column) format.LogicalTypeValue {
	if l := c.Type().LogicalType(); l != nil {
		return l.Value
	}
	return nil
}

var physicalTypes = [...]string{
	parquet.Boolean: "boolean", parquet.Int32: "int", parquet.Int64: "long", parquet.Int96: "timestamptz",
	parquet.Float: "float", parquet.Double: "double", parquet.ByteArray: "binary", parquet.FixedLenByteArray: "fixed",
}

func storedTypeOf(c *parquet.Column) (s storedType, err error) {
	s.physical = c.Type().Kind()
	name := "unknown"
	switch l := logicalTypeOf(c).(type) {
	case nil:
		if name = physicalTypes[s.physical]; name == "fixed" {
			name = fmt.Sprintf("fixed[%d]", c.Type().Length())
		}
	case *format.StringType, *format.EnumType, *format.JsonType:
		name = "string"
	case *format.UUIDType:
		name = "uuid"
	case *format.IntType:
		name, s.unsigned = physicalTypes[s.physical], !l.IsSigned && l.BitWidth >= 32
		if s.unsigned {
			name = map[string]string{"int": "long", "long": "decimal(20,0)"}[name]
		}
	case *format.DecimalType:
		name = fmt.Sprintf("decimal(%d,%d)", l.Precision, l.Scale)
	case *format.DateType:
		name, s.tick = "date", day
	case *format.TimeType:
		name, s.tick = "time", durationOf(l.Unit)
	case *format.TimestampType:
		name, s.tick = "timestamp", durationOf(l.Unit)
		if l.IsAdjustedToUTC {
			name += "tz"
		}
		if s.tick == time.Nanosecond {
			name += "_ns"
		}
	}
	s.dataType, err = parseType(name)
	return s, err
}

func durationOf(u format.TimeUnit) time.Duration {
	switch u.Value.(type) {
	case *format.MilliSeconds:
		return time.Millisecond
	case *format.MicroSeconds:
		return time.Microsecond
	}
	return time.Nanosecond
}

// membersOf returns the kind of a nested column and its parts, without the repeated group of a list or map.
func membersOf(c *parquet.Column) (kind string, members []*parquet.Column) {
	members = c.Columns()
	switch {
	case len(members) != 1 || !members[0].Repeated():
		return "struct", members
	case len(members[0].Columns()) == 2:
		return "map", members[0].Columns()
	}
	return "list", members[0].Columns()
}

// fieldsOf returns optional fields without IDs for the columns of a sink's rows.
func fieldsOf(columns []*parquet.Column, formatVersion int) (fields []field, err error) {
	for _, c := range columns {
		f := field{Name: c.Name()}
		if c.Leaf() {
			var s storedType
			s, err = storedTypeOf(c)
			f.Type = s.dataType
		} else {
			kind, members := membersOf(c)
			f.Type.kind = kind
			f.Type.fields, err = fieldsOf(members, formatVersion)
		}
		if err != nil {
			return nil, err
		}
		if formatVersion < 3 {
			f.Type.kind = strings.TrimSuffix(f.Type.kind, "_ns")
		}
		fields = append(fields, f)
	}
	return fields, nil
}

// converter converts a value that is not null.
type converter func(parquet.Value) (parquet.Value, error)

func unchanged(v parquet.Value) (parquet.Value, error) { return v, nil }

func widenDigits(v parquet.Value) (parquet.Value, error) {
	x, err := strconv.ParseFloat(strconv.FormatFloat(floatOf(v), 'g', -1, 32), 64)
	return parquet.DoubleValue(x), err
}

// converterFor returns nil if the types are incompatible.
func converterFor(from storedType, to *dataType) converter {
	isBytes := func(t *dataType) bool { return t.kind == "binary" || t.kind == "fixed" || t.kind == "uuid" }
	switch {
	case to.scalar().node == nil:
		return nil
	case from.isNumber() && to.isNumber():
		return numberConverter(from, to)
	case from.physical == parquet.Int96 && to.isTimestamp():
		return to.fromInt96
	case from.tick > 0 && to.unit() > 0 && (from.kind == "time") == (to.kind == "time"):
		return func(v parquet.Value) (parquet.Value, error) {
			if isInfinite(integerOf(v), from.tick) {
				return v, errInfinite
			}
			return to.fromTime(integerOf(v), from.tick)
		}
	case from.String() == to.String() || from.kind == "string" && to.kind == "binary":
		return unchanged
	case from.kind == "string":
		return func(v parquet.Value) (parquet.Value, error) { return to.fromText(string(v.ByteArray())) }
	case isBytes(&from.dataType) && isBytes(to):
		return func(v parquet.Value) (parquet.Value, error) { return to.fromBinary(v.ByteArray()) }
	case (from.kind == "uuid" || from.kind == "time" && from.tick == time.Microsecond) && to.kind == "string":
		return func(v parquet.Value) (parquet.Value, error) { return to.fromText(*from.toText(v)) }
	case from.kind == "binary" && to.kind == "string":
		return func(v parquet.Value) (parquet.Value, error) {
			if !utf8.Valid(v.ByteArray()) {
				return v, errDoesNotFit
			}
			return v, nil
		}
	}
	return nil
}

func numberConverter(from storedType, to *dataType) converter {
	sameLayout := from.kind == to.kind && from.scale == to.scale && from.precision <= to.precision && to.precision <= 18
	if sameLayout && !from.unsigned && from.physical == to.scalar().node.Type().Kind() {
		return unchanged
	}
	return func(v parquet.Value) (parquet.Value, error) {
		switch {
		case from.isFloat() && to.isFloat():
			return to.fromFloat(floatOf(v))
		case from.isFloat():
			return to.fromText(strconv.FormatFloat(floatOf(v), 'f', -1, 8*len(v.Bytes())))
		case from.unsigned && from.physical == parquet.Int32:
			v = parquet.Int64Value(int64(v.Uint32()))
		case from.unsigned:
			return to.fromRational(new(big.Rat).SetUint64(v.Uint64()))
		}
		switch {
		case from.isInteger() && to.isInteger():
			return to.fromInteger(integerOf(v))
		case from.scale == to.scale && !to.isFloat():
			return to.fromUnscaled(unscaledOf(v))
		}
		return to.fromRational(new(big.Rat).SetFrac(unscaledOf(v), powersOfTen[from.scale]))
	}
}

// fromInt96 converts a timestamp that consists of the nanoseconds of the day and the Julian day.
func (t *dataType) fromInt96(v parquet.Value) (parquet.Value, error) {
	const julianEpoch = 2440588
	x := v.Int96()
	midnight, err := t.fromTime(int64(int32(x[2]))-julianEpoch, day)
	if err != nil {
		return v, err
	}
	rest, err := t.fromTime(int64(x[1])<<32|int64(x[0]), time.Nanosecond)
	sum := midnight.Int64() + rest.Int64()
	if sum < midnight.Int64() {
		return v, errDoesNotFit
	}
	return parquet.Int64Value(sum), err
}
