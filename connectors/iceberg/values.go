package iceberg

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"math"
	"math/big"
	"strconv"
	"strings"
	"time"

	"github.com/apache/iceberg-go"
	"github.com/google/uuid"
	"github.com/parquet-go/parquet-go"
)

// A scalar value is always held as a parquet.Value, in the physical type that the specification prescribes for its
// Iceberg type. Equal values therefore have equal bytes, whichever file they come from.

// scalarType is a type in the terms of the two libraries. It is zero for an unsupported type.
type scalarType struct {
	library iceberg.Type
	node    parquet.Node
}

var scalarTypes = map[string]scalarType{
	"boolean":        {iceberg.BooleanType{}, parquet.Leaf(parquet.BooleanType)},
	"int":            {iceberg.Int32Type{}, parquet.Leaf(parquet.Int32Type)},
	"long":           {iceberg.Int64Type{}, parquet.Leaf(parquet.Int64Type)},
	"float":          {iceberg.Float32Type{}, parquet.Leaf(parquet.FloatType)},
	"double":         {iceberg.Float64Type{}, parquet.Leaf(parquet.DoubleType)},
	"date":           {iceberg.DateType{}, parquet.Date()},
	"time":           {iceberg.TimeType{}, parquet.TimeAdjusted(parquet.Microsecond, false)},
	"timestamp":      {iceberg.TimestampType{}, parquet.TimestampAdjusted(parquet.Microsecond, false)},
	"timestamptz":    {iceberg.TimestampTzType{}, parquet.TimestampAdjusted(parquet.Microsecond, true)},
	"timestamp_ns":   {iceberg.TimestampNsType{}, parquet.TimestampAdjusted(parquet.Nanosecond, false)},
	"timestamptz_ns": {iceberg.TimestampTzNsType{}, parquet.TimestampAdjusted(parquet.Nanosecond, true)},
	"string":         {iceberg.StringType{}, parquet.String()},
	"uuid":           {iceberg.UUIDType{}, parquet.UUID()},
	"binary":         {iceberg.BinaryType{}, parquet.Leaf(parquet.ByteArrayType)},
}

func (t *dataType) scalar() scalarType {
	switch t.kind {
	case "fixed":
		return scalarType{iceberg.FixedTypeOf(t.length), parquet.Leaf(parquet.FixedLenByteArrayType(t.length))}
	case "decimal":
		physical := parquet.Int32Type
		if t.precision > 18 {
			physical = parquet.FixedLenByteArrayType(t.decimalBytes())
		} else if t.precision > 9 {
			physical = parquet.Int64Type
		}
		return scalarType{iceberg.DecimalTypeOf(t.precision, t.scale), parquet.Decimal(t.scale, t.precision, physical)}
	}
	return scalarTypes[t.kind]
}

func (t *dataType) isFloat() bool     { return t.kind == "float" || t.kind == "double" }
func (t *dataType) isInteger() bool   { return t.kind == "int" || t.kind == "long" }
func (t *dataType) isNumber() bool    { return t.isInteger() || t.isFloat() || t.kind == "decimal" }
func (t *dataType) isTimestamp() bool { return strings.HasPrefix(t.kind, "timestamp") }

const day = 24 * time.Hour

// unit returns the unit of a date, time or timestamp, and 0 for other types.
func (t *dataType) unit() time.Duration {
	switch t.kind {
	case "date":
		return day
	case "time", "timestamp", "timestamptz":
		return time.Microsecond
	case "timestamp_ns", "timestamptz_ns":
		return time.Nanosecond
	}
	return 0
}

// errDoesNotFit does not quote the value, because everyone who can view a run sees its error.
var errDoesNotFit = errors.New("the value does not fit")

var errInfinite = fmt.Errorf("%w, because Iceberg has no infinite dates or timestamps", errDoesNotFit)

// isInfinite reports whether the engine's Parquet files mean an infinity by n units. The extremes in nanoseconds are
// also ordinary times.
func isInfinite(n int64, unit time.Duration) bool {
	if unit == day {
		return max(n, -n) == math.MaxInt32
	}
	return max(n, -n) == math.MaxInt64 && unit != time.Nanosecond
}

var powersOfTen = func() (p [39]*big.Int) {
	p[0] = big.NewInt(1)
	for i := 1; i < len(p); i++ {
		p[i] = new(big.Int).Mul(p[i-1], big.NewInt(10))
	}
	return p
}()

func (t *dataType) decimalBytes() int { return powersOfTen[t.precision].BitLen()/8 + 1 }

func integerOf(v parquet.Value) int64 {
	if v.Kind() == parquet.Int32 {
		return int64(v.Int32())
	}
	return v.Int64()
}

func floatOf(v parquet.Value) float64 {
	if v.Kind() == parquet.Float {
		return float64(v.Float())
	}
	return v.Double()
}

func hasBytes(v parquet.Value) bool {
	return v.Kind() == parquet.ByteArray || v.Kind() == parquet.FixedLenByteArray
}

// unscaledOf returns an integer, or the digits of a decimal of any physical type.
func unscaledOf(v parquet.Value) *big.Int {
	if !hasBytes(v) {
		return big.NewInt(integerOf(v))
	}
	b := v.ByteArray()
	n := new(big.Int).SetBytes(b)
	if len(b) > 0 && b[0] >= 0x80 {
		n.Sub(n, new(big.Int).Lsh(big.NewInt(1), uint(8*len(b))))
	}
	return n
}

// fromInteger returns an integer, date, time or timestamp.
func (t *dataType) fromInteger(n int64) (parquet.Value, error) {
	switch {
	case t.kind != "int" && t.kind != "date":
		return parquet.Int64Value(n), nil
	case n != int64(int32(n)):
		return parquet.Value{}, errDoesNotFit
	}
	return parquet.Int32Value(int32(n)), nil
}

func (t *dataType) fromFloat(x float64) (parquet.Value, error) {
	switch {
	case t.kind == "double":
		return parquet.DoubleValue(x), nil
	case math.IsInf(float64(float32(x)), 0) && !math.IsInf(x, 0):
		return parquet.Value{}, errDoesNotFit
	}
	return parquet.FloatValue(float32(x)), nil
}

// fromUnscaled is the inverse of unscaledOf. It may modify n.
func (t *dataType) fromUnscaled(n *big.Int) (parquet.Value, error) {
	switch {
	case t.isInteger() && n.IsInt64():
		return t.fromInteger(n.Int64())
	case n.CmpAbs(powersOfTen[t.precision]) >= 0:
		return parquet.Value{}, errDoesNotFit
	case t.precision <= 9:
		return parquet.Int32Value(int32(n.Int64())), nil
	case t.precision <= 18:
		return parquet.Int64Value(n.Int64()), nil
	}
	b := make([]byte, t.decimalBytes())
	if n.Sign() < 0 {
		n.Add(n, new(big.Int).Lsh(big.NewInt(1), uint(8*len(b))))
	}
	return parquet.FixedLenByteArrayValue(n.FillBytes(b)), nil
}

// fromRational returns a number, which is rounded only if the type is a float. It may modify r.
func (t *dataType) fromRational(r *big.Rat) (parquet.Value, error) {
	if t.isFloat() {
		x, _ := r.Float64()
		return t.fromFloat(x)
	}
	if !r.Mul(r, new(big.Rat).SetInt(powersOfTen[t.scale])).IsInt() {
		return parquet.Value{}, errDoesNotFit
	}
	return t.fromUnscaled(r.Num())
}

// fromTime converts a count of units to a date, time or timestamp, without rounding.
func (t *dataType) fromTime(n int64, unit time.Duration) (parquet.Value, error) {
	if factor := int64(unit / t.unit()); factor > 0 && n*factor/factor == n {
		return t.fromInteger(n * factor)
	}
	if divisor := int64(t.unit() / unit); divisor > 0 && n%divisor == 0 {
		return t.fromInteger(n / divisor)
	}
	return parquet.Value{}, errDoesNotFit
}

// fromBinary decodes the binary single-value serialization. The value may date from before the type was promoted.
func (t *dataType) fromBinary(b []byte) (parquet.Value, error) {
	le, isInteger := binary.LittleEndian, t.isInteger() || t.unit() > 0
	switch {
	case t.kind == "string" || t.kind == "binary":
		return parquet.ByteArrayValue(b), nil
	case t.kind == "uuid" && len(b) == 16 || t.kind == "fixed" && len(b) == t.length:
		return parquet.FixedLenByteArrayValue(b), nil
	case t.kind == "decimal" && len(b) > 0:
		return t.fromUnscaled(unscaledOf(parquet.ByteArrayValue(b)))
	case t.kind == "boolean" && len(b) == 1:
		return parquet.BooleanValue(b[0] != 0), nil
	case t.isTimestamp() && len(b) == 4:
		return t.fromTime(int64(int32(le.Uint32(b))), day)
	case isInteger && len(b) == 4:
		return t.fromInteger(int64(int32(le.Uint32(b))))
	case isInteger && len(b) == 8:
		return t.fromInteger(int64(le.Uint64(b)))
	case t.isFloat() && len(b) == 4:
		return t.fromFloat(float64(math.Float32frombits(le.Uint32(b))))
	case t.isFloat() && len(b) == 8:
		return t.fromFloat(math.Float64frombits(le.Uint64(b)))
	}
	return parquet.Value{}, errDoesNotFit
}

// toBinary is the inverse of fromBinary. The result is a copy, and is never nil.
func (t *dataType) toBinary(v parquet.Value) []byte {
	b := v.AppendBytes([]byte{})
	if t.kind != "decimal" {
		return b
	}
	if !hasBytes(v) {
		b = binary.BigEndian.AppendUint64(nil, uint64(integerOf(v)))
	}
	for len(b) > 1 && int8(b[0]) == int8(b[1])>>7 {
		b = b[1:]
	}
	return b
}

func (t *dataType) fromLiteral(l iceberg.Literal) (parquet.Value, error) {
	b, err := l.MarshalBinary()
	if err != nil {
		return parquet.Value{}, err
	}
	return t.fromBinary(b)
}

// fromText parses a value in the form that connector.Field describes.
func (t *dataType) fromText(text string) (parquet.Value, error) {
	switch {
	case t.kind == "binary" || t.kind == "fixed":
		if b, err := hex.DecodeString(text); err == nil {
			return t.fromBinary(b)
		}
	case t.isNumber():
		x, err := strconv.ParseFloat(text, 64) // also rejects fractions and huge exponents, which big.Rat accepts
		if err != nil {
			break
		}
		if t.isFloat() {
			return t.fromFloat(x)
		}
		if r, ok := new(big.Rat).SetString(text); ok {
			return t.fromRational(r)
		}
	default:
		if l, err := iceberg.StringLiteral(text).To(t.scalar().library); err == nil {
			return t.fromLiteral(l)
		}
	}
	return parquet.Value{}, errDoesNotFit
}

// toText is the inverse of fromText. It returns nil for null.
func (t *dataType) toText(v parquet.Value) *string {
	const timestamp = "2006-01-02T15:04:05.999999999"
	if v.IsNull() {
		return nil
	}
	switch t.kind {
	case "float", "double":
		return new(strconv.FormatFloat(floatOf(v), 'g', -1, 64))
	case "decimal":
		return new(new(big.Rat).SetFrac(unscaledOf(v), powersOfTen[t.scale]).FloatString(t.scale))
	case "date":
		return new(time.Unix(integerOf(v)*int64(day/time.Second), 0).UTC().Format(time.DateOnly))
	case "time":
		return new(time.UnixMicro(v.Int64()).UTC().Format("15:04:05.999999"))
	case "timestamp", "timestamptz":
		return new(time.UnixMicro(v.Int64()).UTC().Format(timestamp))
	case "timestamp_ns", "timestamptz_ns":
		return new(time.Unix(0, v.Int64()).UTC().Format(timestamp))
	case "uuid":
		return new(uuid.UUID(v.ByteArray()).String())
	case "binary", "fixed":
		return new(hex.EncodeToString(v.ByteArray()))
	}
	return new(v.String())
}

// compare orders two values that are not null.
func (t *dataType) compare(a, b parquet.Value) int {
	switch a.Kind() {
	case parquet.Float, parquet.Double:
		return cmp.Compare(floatOf(a), floatOf(b))
	case parquet.ByteArray, parquet.FixedLenByteArray:
		x, y := a.ByteArray(), b.ByteArray()
		if t.kind == "decimal" && x[0] != y[0] {
			return cmp.Compare(int8(x[0]), int8(y[0]))
		}
		return bytes.Compare(x, y)
	}
	return cmp.Compare(integerOf(a), integerOf(b))
}

// appendValue appends a self-delimiting encoding of a value, without its levels.
func appendValue(dst []byte, v parquet.Value) []byte {
	dst = append(dst, byte(v.Kind()))
	switch {
	case v.IsNull():
		return dst
	case hasBytes(v):
		return append(binary.AppendVarint(dst, int64(len(v.ByteArray()))), v.ByteArray()...)
	case v.Kind() == parquet.Float || v.Kind() == parquet.Double:
		return binary.AppendVarint(dst, int64(math.Float64bits(floatOf(v))))
	}
	return binary.AppendVarint(dst, integerOf(v))
}

// cutValue decodes what appendValue wrote. The value refers to b.
func cutValue(b []byte) (v parquet.Value, rest []byte) {
	kind := parquet.Kind(b[0])
	if kind == parquet.NullValue().Kind() {
		return v, b[1:]
	}
	n, size := binary.Varint(b[1:])
	b = b[1+size:]
	switch kind {
	case parquet.Boolean:
		return parquet.BooleanValue(n != 0), b
	case parquet.Int32:
		return parquet.Int32Value(int32(n)), b
	case parquet.Int64:
		return parquet.Int64Value(n), b
	case parquet.Float:
		return parquet.FloatValue(float32(math.Float64frombits(uint64(n)))), b
	case parquet.Double:
		return parquet.DoubleValue(math.Float64frombits(uint64(n))), b
	case parquet.ByteArray:
		return parquet.ByteArrayValue(b[:n]), b[n:]
	}
	return parquet.FixedLenByteArrayValue(b[:n]), b[n:]
}
