package arrow

import (
	"cmp"
	"fmt"
	"math"
	"math/big"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/expr/ops"
	"github.com/runink/runink/pipeline/format/columns"
)

// cells reads the values of an array.
type cells struct {
	columns.Kind // as a column. Type is empty where there are nulls only
	null         func(i int) bool
	// One of these is set: value appends a value to those of a column, nested one to its JSON.
	value  func(i int, v *columns.Values)
	nested func(i int, dst []byte) ([]byte, byte)
}

// kindOf returns what a field is to a pipeline. An extension of Arrow that the library does not know is in the field's
// metadata.
func kindOf(f arrow.Field) (columns.Kind, error) {
	c, err := cellsOf(f, array.MakeArrayOfNull(memory.DefaultAllocator, f.Type, 0))
	if err != nil {
		return columns.Kind{}, err
	}
	return c.Kind, nil
}

// Extensions, by https://arrow.apache.org/docs/format/CanonicalExtensions.html
const (
	extension     = "ARROW:extension:name"
	extensionData = "ARROW:extension:metadata"
	uuidType      = "arrow.uuid"
	jsonType      = "arrow.json"
)

// cellsOf is for the column of a field.
func cellsOf(f arrow.Field, a arrow.Array) (*cells, error) {
	c, err := read(a)
	if err != nil {
		return nil, err
	}
	name, _ := f.Metadata.GetValue(extension)
	switch b, fixed := a.(*array.FixedSizeBinary); {
	case name == uuidType && fixed && b.DataType().(*arrow.FixedSizeBinaryType).ByteWidth == 16:
		c = text(a, func(i int, dst []byte) []byte { return columns.AppendUUID(dst, b.Value(i)) })
		c.Stored = plan.UUID
	case name == jsonType && c.Type == "string":
		c.Kind = columns.KindOf("json")
	}
	return c, nil
}

// numbers are arrays of integers.
type numbers[T any] interface {
	arrow.Array
	Value(i int) T
}

func integer[T int8 | int16 | int32 | int64 | uint8 | uint16 | uint32 | uint64](typ string, a numbers[T]) *cells {
	return number(typ, a, func(i int) uint64 { return uint64(a.Value(i)) })
}

func number(typ string, a arrow.Array, value func(i int) uint64) *cells {
	return &cells{Kind: columns.KindOf(typ), null: a.IsNull, value: func(i int, v *columns.Values) { v.N = append(v.N, value(i)) }}
}

func text(a arrow.Array, write func(i int, dst []byte) []byte) *cells {
	return &cells{Kind: columns.KindOf("string"), null: a.IsNull, value: func(i int, v *columns.Values) {
		v.Data = write(i, v.Data)
		v.AppendText()
	}}
}

func texts(a numbers[string]) *cells {
	return text(a, func(i int, dst []byte) []byte { return append(dst, a.Value(i)...) })
}

// raw writes bytes as PostgreSQL does.
func raw(a numbers[[]byte]) *cells {
	c := text(a, func(i int, dst []byte) []byte { return columns.AppendHex(dst, a.Value(i)) })
	c.Stored = plan.Bytes
	if t, fixed := a.DataType().(*arrow.FixedSizeBinaryType); fixed {
		c.Stored = plan.FixedBytes(t.ByteWidth)
	}
	return c
}

func times(a *array.Timestamp) *cells {
	t := a.DataType().(*arrow.TimestampType)
	c := number("time", a, func(i int) uint64 { return uint64(a.Value(i)) })
	c.Kind = columns.TimeKind(t.Unit.Multiplier(), cmp.Or(t.TimeZone, plan.Local))
	return c
}

func days(a arrow.Array, value func(i int) uint64) *cells {
	c := number("time", a, func(i int) uint64 { return value(i) * 86400 })
	c.Second, c.Layout = 1, time.DateOnly
	return c
}

func durations(a arrow.Array, zone string, value func(i int) int64) *cells {
	unit := a.DataType().(arrow.TemporalWithUnit).TimeUnit().Multiplier()
	c := number("duration", a, func(i int) uint64 { return columns.Nanoseconds(value(i), unit) })
	c.Kind = columns.DurationKind(unit, zone)
	return c
}

func decimals(a arrow.Array, value func(i int) *big.Int) *cells {
	t := a.DataType().(arrow.DecimalType)
	digits, scale := int(t.GetPrecision()), int(t.GetScale())
	zeros := max(-scale, 0) // the last digits are zeros, which the file does not have
	c := &cells{Kind: columns.DecimalKind(max(digits+zeros, scale), scale+zeros), null: a.IsNull}
	c.value = func(i int, v *columns.Values) {
		n := value(i)
		if c.Type == "string" {
			v.AppendDigits(n, scale)
			return
		}
		if zeros > 0 {
			n.Mul(n, ops.Power(zeros))
		}
		if w, ok := plan.WideOf(n); !ok || !v.AppendDecimal(w, c.Form) {
			panic("a decimal has more digits than its column says")
		}
	}
	return c
}

// read is the table of types.
func read(a arrow.Array) (*cells, error) {
	switch a := a.(type) {
	case *array.Null:
		return &cells{null: func(int) bool { return true }}, nil
	case *array.Boolean:
		return number("bool", a, func(i int) uint64 {
			if a.Value(i) {
				return 1
			}
			return 0
		}), nil
	case *array.Int8:
		return integer("int8", a), nil
	case *array.Int16:
		return integer("int16", a), nil
	case *array.Int32:
		return integer("int32", a), nil
	case *array.Int64:
		return integer("int64", a), nil
	case *array.Uint8:
		return integer("uint8", a), nil
	case *array.Uint16:
		return integer("uint16", a), nil
	case *array.Uint32:
		return integer("uint32", a), nil
	case *array.Uint64:
		return integer("uint64", a), nil
	case *array.Float16:
		return number("float32", a, func(i int) uint64 { return math.Float64bits(float64(a.Value(i).Float32())) }), nil
	case *array.Float32:
		return number("float32", a, func(i int) uint64 { return math.Float64bits(float64(a.Value(i))) }), nil
	case *array.Float64:
		return number("float64", a, func(i int) uint64 { return math.Float64bits(a.Value(i)) }), nil
	case *array.Decimal32:
		return decimals(a, func(i int) *big.Int { return big.NewInt(int64(a.Value(i))) }), nil
	case *array.Decimal64:
		return decimals(a, func(i int) *big.Int { return big.NewInt(int64(a.Value(i))) }), nil
	case *array.Decimal128:
		return decimals(a, func(i int) *big.Int { return a.Value(i).BigInt() }), nil
	case *array.Decimal256:
		return decimals(a, func(i int) *big.Int { return a.Value(i).BigInt() }), nil
	case *array.String:
		return texts(a), nil
	case *array.LargeString:
		return texts(a), nil
	case *array.StringView:
		return texts(a), nil
	case *array.Binary:
		return raw(a), nil
	case *array.LargeBinary:
		return raw(a), nil
	case *array.BinaryView:
		return raw(a), nil
	case *array.FixedSizeBinary:
		return raw(a), nil
	case *array.Date32:
		return days(a, func(i int) uint64 { return uint64(int64(a.Value(i))) }), nil
	case *array.Date64:
		return days(a, func(i int) uint64 { return uint64(int64(a.Value(i)) / 86_400_000) }), nil
	case *array.Timestamp:
		return times(a), nil
	case *array.Time32:
		return durations(a, plan.Clock, func(i int) int64 { return int64(a.Value(i)) }), nil
	case *array.Time64:
		return durations(a, plan.Clock, func(i int) int64 { return int64(a.Value(i)) }), nil
	case *array.Duration:
		return durations(a, "", func(i int) int64 { return int64(a.Value(i)) }), nil
	}
	return readOther(a)
}

// readOther reads arrays whose values are made of several.
func readOther(a arrow.Array) (*cells, error) {
	switch a := a.(type) {
	case *array.MonthInterval:
		return text(a, func(i int, dst []byte) []byte { return columns.AppendInterval(dst, int64(a.Value(i)), 0, 0) }), nil
	case *array.DayTimeInterval:
		return text(a, func(i int, dst []byte) []byte {
			return columns.AppendInterval(dst, 0, int64(a.Value(i).Days), float64(a.Value(i).Milliseconds)/1e3)
		}), nil
	case *array.MonthDayNanoInterval:
		return text(a, func(i int, dst []byte) []byte {
			x := a.Value(i)
			return columns.AppendInterval(dst, int64(x.Months), int64(x.Days), float64(x.Nanoseconds)/1e9)
		}), nil
	case *array.Dictionary:
		return through(a, a.Dictionary(), a.GetValueIndex)
	case *array.RunEndEncoded:
		return through(a, a.Values(), a.GetPhysicalIndex)
	case array.ExtensionArray:
		return read(a.Storage())
	case *array.Struct:
		return object(a)
	case *array.Map:
		return mapping(a)
	case array.ListLike:
		return list(a)
	case array.Union:
		return union(a)
	}
	return nil, fmt.Errorf("has the type %s", a.DataType())
}

// through reads values that stand elsewhere.
func through(a, values arrow.Array, at func(i int) int) (*cells, error) {
	of, err := read(values)
	if err != nil {
		return nil, err
	}
	c := &cells{Kind: of.Kind, null: func(i int) bool { return a.IsNull(i) || of.null(at(i)) }}
	if of.value != nil {
		c.value = func(i int, v *columns.Values) { of.value(at(i), v) }
	}
	if of.nested != nil {
		c.nested = func(i int, dst []byte) ([]byte, byte) { return of.nested(at(i), dst) }
	}
	return c, nil
}
