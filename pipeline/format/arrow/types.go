package arrow

import (
	"cmp"
	"fmt"
	"math"
	"math/big"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/format/columns"
)

// arrayReader reads the values of an Arrow array.
type arrayReader struct {
	columns.Kind // the column type; Type is empty for an array of the null type
	isNull       func(i int) bool
	// Exactly one of these is set. value appends a scalar value to v, and nested appends a nested value to dst as
	// JSON.
	value  func(i int, v *columns.Values)
	nested func(i int, dst []byte) ([]byte, byte)
}

// kindOf returns the pipeline type of an Arrow field. Extension types that the library does not know are identified
// by the field's metadata.
func kindOf(f arrow.Field) (columns.Kind, error) {
	c, err := newFieldReader(f, array.MakeArrayOfNull(memory.DefaultAllocator, f.Type, 0))
	if err != nil {
		return columns.Kind{}, err
	}
	return c.Kind, nil
}

// Extension type names and metadata keys. See https://arrow.apache.org/docs/format/CanonicalExtensions.html
const (
	extensionNameKey     = "ARROW:extension:name"
	extensionMetadataKey = "ARROW:extension:metadata"
	uuidType             = "arrow.uuid"
	jsonType             = "arrow.json"
)

// newFieldReader is like newArrayReader, but also applies the extension type in the field's metadata.
func newFieldReader(f arrow.Field, a arrow.Array) (*arrayReader, error) {
	c, err := newArrayReader(a)
	if err != nil {
		return nil, err
	}
	name, _ := f.Metadata.GetValue(extensionNameKey)
	switch b, fixed := a.(*array.FixedSizeBinary); {
	case name == uuidType && fixed && b.DataType().(*arrow.FixedSizeBinaryType).ByteWidth == 16:
		c = textReader(a, func(i int, dst []byte) []byte { return columns.AppendUUID(dst, b.Value(i)) })
		c.Stored = plan.UUID
	case name == jsonType && c.Type == "string":
		c.Kind = columns.KindOf("json")
	}
	return c, nil
}

// valueArray is an array with elements of type T.
type valueArray[T any] interface {
	arrow.Array
	Value(i int) T
}

func integerReader[T int8 | int16 | int32 | int64 | uint8 | uint16 | uint32 | uint64](typ string, a valueArray[T]) *arrayReader {
	return numberReader(typ, a, func(i int) uint64 { return uint64(a.Value(i)) })
}

func numberReader(typ string, a arrow.Array, value func(i int) uint64) *arrayReader {
	return &arrayReader{Kind: columns.KindOf(typ), isNull: a.IsNull, value: func(i int, v *columns.Values) { v.N = append(v.N, value(i)) }}
}

func textReader(a arrow.Array, write func(i int, dst []byte) []byte) *arrayReader {
	return &arrayReader{Kind: columns.KindOf("string"), isNull: a.IsNull, value: func(i int, v *columns.Values) {
		v.Data = write(i, v.Data)
		v.AppendText()
	}}
}

func stringReader(a valueArray[string]) *arrayReader {
	return textReader(a, func(i int, dst []byte) []byte { return append(dst, a.Value(i)...) })
}

// bytesReader reads binary values as hexadecimal strings in PostgreSQL's format.
func bytesReader(a valueArray[[]byte]) *arrayReader {
	c := textReader(a, func(i int, dst []byte) []byte { return columns.AppendHex(dst, a.Value(i)) })
	c.Stored = plan.Bytes
	if t, fixed := a.DataType().(*arrow.FixedSizeBinaryType); fixed {
		c.Stored = plan.FixedBytes(t.ByteWidth)
	}
	return c
}

func timestampReader(a *array.Timestamp) *arrayReader {
	t := a.DataType().(*arrow.TimestampType)
	c := numberReader("time", a, func(i int) uint64 {
		if t.Unit == arrow.Second {
			return uint64(columns.SecondsOfTimestamp(int64(a.Value(i))))
		}
		return uint64(a.Value(i))
	})
	c.Kind = columns.TimeKind(t.Unit.Multiplier(), cmp.Or(t.TimeZone, plan.Local))
	return c
}

func dateReader(a arrow.Array, value func(i int) uint64) *arrayReader {
	c := numberReader("time", a, func(i int) uint64 { return uint64(columns.SecondsOfDay(int64(value(i)))) })
	c.UnitsPerSecond, c.Layout = 1, time.DateOnly
	return c
}

func durationReader(a arrow.Array, zone string, value func(i int) int64) *arrayReader {
	unit := a.DataType().(arrow.TemporalWithUnit).TimeUnit().Multiplier()
	c := numberReader("duration", a, func(i int) uint64 { return columns.Nanoseconds(value(i), unit) })
	c.Kind = columns.DurationKind(unit, zone)
	return c
}

func decimalReader(a arrow.Array, value func(i int) *big.Int) *arrayReader {
	t := a.DataType().(arrow.DecimalType)
	digits, scale := int(t.GetPrecision()), int(t.GetScale())
	zeros := max(-scale, 0) // a negative scale implies trailing zeros that the file does not store
	c := &arrayReader{Kind: columns.DecimalKind(max(digits+zeros, scale), scale+zeros), isNull: a.IsNull}
	c.value = func(i int, v *columns.Values) {
		n := value(i)
		if c.Type == "string" {
			v.AppendDigits(n, scale)
			return
		}
		if zeros > 0 {
			n.Mul(n, types.Power(zeros))
		}
		if w, ok := plan.WideOf(n); !ok || !v.AppendDecimal(w, c.Form) {
			panic("decimal exceeds the precision of its column")
		}
	}
	return c
}

// newArrayReader returns a reader for a. It defines the mapping from Arrow types to pipeline types.
func newArrayReader(a arrow.Array) (*arrayReader, error) {
	switch a := a.(type) {
	case *array.Null:
		return &arrayReader{isNull: func(int) bool { return true }}, nil
	case *array.Boolean:
		return numberReader("bool", a, func(i int) uint64 {
			if a.Value(i) {
				return 1
			}
			return 0
		}), nil
	case *array.Int8:
		return integerReader("int8", a), nil
	case *array.Int16:
		return integerReader("int16", a), nil
	case *array.Int32:
		return integerReader("int32", a), nil
	case *array.Int64:
		return integerReader("int64", a), nil
	case *array.Uint8:
		return integerReader("uint8", a), nil
	case *array.Uint16:
		return integerReader("uint16", a), nil
	case *array.Uint32:
		return integerReader("uint32", a), nil
	case *array.Uint64:
		return integerReader("uint64", a), nil
	case *array.Float16:
		return numberReader("float32", a, func(i int) uint64 { return math.Float64bits(float64(a.Value(i).Float32())) }), nil
	case *array.Float32:
		return numberReader("float32", a, func(i int) uint64 { return math.Float64bits(float64(a.Value(i))) }), nil
	case *array.Float64:
		return numberReader("float64", a, func(i int) uint64 { return math.Float64bits(a.Value(i)) }), nil
	case *array.Decimal32:
		return decimalReader(a, func(i int) *big.Int { return big.NewInt(int64(a.Value(i))) }), nil
	case *array.Decimal64:
		return decimalReader(a, func(i int) *big.Int { return big.NewInt(int64(a.Value(i))) }), nil
	case *array.Decimal128:
		return decimalReader(a, func(i int) *big.Int { return a.Value(i).BigInt() }), nil
	case *array.Decimal256:
		return decimalReader(a, func(i int) *big.Int { return a.Value(i).BigInt() }), nil
	case *array.String:
		return stringReader(a), nil
	case *array.LargeString:
		return stringReader(a), nil
	case *array.StringView:
		return stringReader(a), nil
	case *array.Binary:
		return bytesReader(a), nil
	case *array.LargeBinary:
		return bytesReader(a), nil
	case *array.BinaryView:
		return bytesReader(a), nil
	case *array.FixedSizeBinary:
		return bytesReader(a), nil
	case *array.Date32:
		return dateReader(a, func(i int) uint64 { return uint64(int64(a.Value(i))) }), nil
	case *array.Date64:
		return dateReader(a, func(i int) uint64 { return uint64(int64(a.Value(i)) / 86_400_000) }), nil
	case *array.Timestamp:
		return timestampReader(a), nil
	case *array.Time32:
		return durationReader(a, plan.Clock, func(i int) int64 { return int64(a.Value(i)) }), nil
	case *array.Time64:
		return durationReader(a, plan.Clock, func(i int) int64 { return int64(a.Value(i)) }), nil
	case *array.Duration:
		return durationReader(a, "", func(i int) int64 { return int64(a.Value(i)) }), nil
	}
	return newCompositeReader(a)
}

// newCompositeReader returns a reader for an array of intervals, encoded values or nested values.
func newCompositeReader(a arrow.Array) (*arrayReader, error) {
	switch a := a.(type) {
	case *array.MonthInterval:
		return textReader(a, func(i int, dst []byte) []byte { return columns.AppendInterval(dst, int64(a.Value(i)), 0, 0) }), nil
	case *array.DayTimeInterval:
		return textReader(a, func(i int, dst []byte) []byte {
			return columns.AppendInterval(dst, 0, int64(a.Value(i).Days), float64(a.Value(i).Milliseconds)/1e3)
		}), nil
	case *array.MonthDayNanoInterval:
		return textReader(a, func(i int, dst []byte) []byte {
			return appendInterval(dst, a.Value(i))
		}), nil
	case *array.Dictionary:
		return indirectReader(a, a.Dictionary(), a.GetValueIndex)
	case *array.RunEndEncoded:
		return indirectReader(a, a.Values(), a.GetPhysicalIndex)
	case array.ExtensionArray:
		return newArrayReader(a.Storage())
	case *array.Struct:
		return structReader(a)
	case *array.Map:
		return mapReader(a)
	case array.ListLike:
		return listReader(a)
	case array.Union:
		return unionReader(a)
	}
	return nil, fmt.Errorf("has type %s", a.DataType())
}

// appendInterval is like columns.AppendInterval, for more digits than a float has.
func appendInterval(dst []byte, x arrow.MonthDayNanoInterval) []byte {
	seconds := strings.TrimRight(big.NewRat(x.Nanoseconds, 1e9).FloatString(9), "0")
	return fmt.Appendf(dst, "P%dM%dDT%sS", x.Months, x.Days, strings.TrimSuffix(seconds, "."))
}

// indirectReader reads a dictionary-encoded or run-end-encoded array. valueIndex maps an index of a to an index of
// values.
func indirectReader(a, values arrow.Array, valueIndex func(i int) int) (*arrayReader, error) {
	inner, err := newArrayReader(values)
	if err != nil {
		return nil, err
	}
	c := &arrayReader{Kind: inner.Kind, isNull: func(i int) bool { return a.IsNull(i) || inner.isNull(valueIndex(i)) }}
	if inner.value != nil {
		c.value = func(i int, v *columns.Values) { inner.value(valueIndex(i), v) }
	}
	if inner.nested != nil {
		c.nested = func(i int, dst []byte) ([]byte, byte) { return inner.nested(valueIndex(i), dst) }
	}
	return c, nil
}
