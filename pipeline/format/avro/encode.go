package avro

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"math/big"
	"slices"
	"time"

	"github.com/hamba/avro/v2"

	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/internal/types/rawjson"
	values "github.com/runink/runink/internal/types/text"
	"github.com/runink/runink/pipeline/format/columns"
)

// forSchema returns an encoder for values of schema. Timestamp strings are parsed with layout.
func (e encoders) forSchema(schema avro.Schema, layout string) (encodeFunc, error) {
	switch t := schema.(type) {
	case *avro.RefSchema:
		write := e[t.Schema().FullName()]
		return func(dst, v []byte) ([]byte, error) { return (*write)(dst, v) }, nil
	case *avro.RecordSchema:
		return e.record(t, nil)
	case *avro.UnionSchema:
		return e.union(t, layout)
	case *avro.ArraySchema:
		items, err := e.forSchema(t.Items(), layout)
		return arrayEncoder(keepingQuotes(t.Items(), items)), err
	case *avro.MapSchema:
		value, err := e.forSchema(t.Values(), layout)
		return mapEncoder(keepingQuotes(t.Values(), value)), err
	}
	write := scalarEncoder(schema, layout)
	if named, ok := schema.(avro.NamedSchema); ok {
		e[named.FullName()] = &write
	}
	return write, nil
}

// union returns an encoder that writes a value as the first union branch that accepts it.
func (e encoders) union(t *avro.UnionSchema, layout string) (encodeFunc, error) {
	nullBranch, branchEncoders := -1, make([]encodeFunc, len(t.Types()))
	hasSeveralTypes := len(branchEncoders) > 2 || len(branchEncoders) == 2 && !t.Nullable()
	for i, x := range t.Types() {
		var err error
		if branchEncoders[i], err = e.forSchema(x, layout); err != nil {
			return nil, err
		}
		if x.Type() == avro.Null {
			nullBranch = i
		}
	}
	return func(dst, v []byte) (out []byte, err error) {
		if isNull(v) {
			if nullBranch < 0 {
				return dst, errMissing
			}
			return binary.AppendVarint(dst, int64(nullBranch)), nil
		}
		start := len(dst)
		err = errNoUnionBranch
		for i, write := range branchEncoders {
			if i == nullBranch || hasSeveralTypes && !matchesJSONType(t.Types()[i], v[0]) {
				continue
			}
			if out, err = write(binary.AppendVarint(dst[:start], int64(i)), v); err == nil {
				return out, nil
			}
		}
		return dst[:start], err
	}, nil
}

var errNoUnionBranch = errors.New("no union branch matches the value")

// matchesJSONType reports whether a JSON value that starts with the byte first can be a value of schema. It
// distinguishes the string "5" from the number 5.
func matchesJSONType(schema avro.Schema, first byte) bool {
	switch accepted := families(schema); {
	case slices.Contains(accepted, "string"), slices.Contains(accepted, "time"), slices.Contains(accepted, "duration"):
		return first == '"'
	case slices.Contains(accepted, "list"):
		return first == '['
	case slices.Contains(accepted, "json"):
		return first == '{'
	case slices.Contains(accepted, "bool"):
		return first == 't' || first == 'f'
	}
	return first == '-' || first >= '0' && first <= '9'
}

func isNull(v []byte) bool { return len(v) == 0 || string(v) == "null" }

// arrayEncoder returns an encoder that writes an array as a single block of items.
func arrayEncoder(item encodeFunc) encodeFunc {
	return func(dst, v []byte) ([]byte, error) {
		var items []byte
		var err error
		n := int64(0)
		if !rawjson.Elements(v, func(x []byte) bool {
			items, err = item(items, x)
			n++
			return err == nil
		}) {
			return dst, errNotList
		}
		return appendItems(dst, n, items), err
	}
}

func mapEncoder(value encodeFunc) encodeFunc {
	return func(dst, v []byte) ([]byte, error) {
		var items []byte
		var err error
		n := int64(0)
		if !rawjson.Members(v, func(name, x []byte) bool {
			var key []byte
			if key, err = unquote(name); err == nil {
				items, err = value(appendBytes(items, key), x)
			}
			n++
			return err == nil
		}) {
			return dst, errNotObject
		}
		return appendItems(dst, n, items), err
	}
}

func appendItems(dst []byte, n int64, items []byte) []byte {
	if n > 0 {
		dst = append(binary.AppendVarint(dst, n), items...)
	}
	return append(dst, 0)
}

// unquote returns the contents of a JSON string, and any other JSON value unchanged. It returns errMissing for null.
func unquote(v []byte) ([]byte, error) {
	switch {
	case isNull(v):
		return nil, errMissing
	case v[0] != '"':
		return v, nil
	case !slices.Contains(v, '\\'):
		return v[1 : len(v)-1], nil
	}
	var s string
	err := json.Unmarshal(v, &s)
	return []byte(s), err
}

// scalarEncoder returns an encoder for a schema without nested values.
func scalarEncoder(schema avro.Schema, layout string) encodeFunc {
	write := unquotedEncoder(schema, layout)
	return func(dst, v []byte) ([]byte, error) {
		s, err := unquote(v)
		if err != nil {
			return dst, err
		}
		return write(dst, s)
	}
}

// unquotedEncoder is like scalarEncoder, but the encoder takes a value that unquote has already processed.
func unquotedEncoder(schema avro.Schema, layout string) encodeFunc {
	switch t := schema.(type) {
	case *avro.EnumSchema:
		return func(dst, s []byte) ([]byte, error) {
			i := slices.Index(t.Symbols(), string(s))
			if i < 0 {
				return dst, fmt.Errorf("%q is not one of %q", s, t.Symbols())
			}
			return binary.AppendVarint(dst, int64(i)), nil
		}
	case *avro.FixedSchema:
		return fixedEncoder(t)
	case *avro.PrimitiveSchema:
		return primitiveEncoder(t, layout)
	}
	return func(dst, _ []byte) ([]byte, error) { return dst, errors.New("the schema allows only null") }
}

func primitiveEncoder(t *avro.PrimitiveSchema, layout string) encodeFunc {
	l := logicalType(t.Logical(), t.Prop("logicalType"))
	if write := logicalEncoder(t, l, layout); write != nil {
		return write
	}
	switch t.Type() {
	case avro.Boolean:
		return func(dst, s []byte) ([]byte, error) {
			b, err := values.Bool(s)
			if b {
				return append(dst, 1), err
			}
			return append(dst, 0), err
		}
	case avro.Int, avro.Long:
		bits := 64
		if t.Type() == avro.Int {
			bits = 32
		}
		return func(dst, s []byte) ([]byte, error) {
			n, err := values.Int(s, bits)
			return binary.AppendVarint(dst, n), err
		}
	case avro.Float:
		return func(dst, s []byte) ([]byte, error) {
			f, err := values.FloatOrNonFinite(s, 32)
			return binary.LittleEndian.AppendUint32(dst, math.Float32bits(float32(f))), err
		}
	case avro.Double:
		return func(dst, s []byte) ([]byte, error) {
			f, err := values.FloatOrNonFinite(s, 64)
			return binary.LittleEndian.AppendUint64(dst, math.Float64bits(f)), err
		}
	case avro.Bytes:
		return func(dst, s []byte) ([]byte, error) { return appendBytes(dst, unhex(s)), nil }
	}
	return func(dst, s []byte) ([]byte, error) { return appendBytes(dst, s), nil }
}

// logicalEncoder returns an encoder for a logical type, or nil if the underlying type determines the encoding.
func logicalEncoder(t *avro.PrimitiveSchema, l avro.LogicalType, layout string) encodeFunc {
	clock := func(unit time.Duration) encodeFunc {
		return func(dst, s []byte) ([]byte, error) {
			d, err := values.Duration(s)
			return binary.AppendVarint(dst, int64(d/unit)), err
		}
	}
	timestamp := func(toUnits func(time.Time) int64) encodeFunc {
		return func(dst, s []byte) ([]byte, error) {
			x, err := values.Time(s, layout)
			if err == nil {
				return binary.AppendVarint(dst, toUnits(x)), nil
			}
			n, intErr := values.Int(s, 64) // schema defaults are integers
			if intErr != nil || layout != "" {
				return dst, err
			}
			return binary.AppendVarint(dst, n), nil
		}
	}
	switch {
	case l == avro.Decimal && t.Logical() != nil:
		return decimalEncoder(t.Logical(), 0)
	case l == avro.Date && t.Type() == avro.Int:
		return timestamp(func(x time.Time) int64 { return columns.DayOf(x.Unix()) })
	case l == avro.TimeMillis && t.Type() == avro.Int:
		return clock(time.Millisecond)
	case t.Type() != avro.Long:
		return nil
	case l == avro.TimeMicros:
		return clock(time.Microsecond)
	case l == avro.TimestampMillis, l == avro.LocalTimestampMillis:
		return timestamp(time.Time.UnixMilli)
	case l == avro.TimestampMicros, l == avro.LocalTimestampMicros:
		return timestamp(time.Time.UnixMicro)
	case l == "timestamp-nanos", l == "local-timestamp-nanos":
		return timestamp(time.Time.UnixNano)
	}
	return nil
}

// fixedEncoder returns an encoder for fixed-length bytes.
func fixedEncoder(t *avro.FixedSchema) encodeFunc {
	l := logicalType(t.Logical(), t.Prop("logicalType"))
	if l == avro.Decimal && t.Logical() != nil {
		return decimalEncoder(t.Logical(), t.Size())
	}
	return func(dst, s []byte) ([]byte, error) {
		if l == avro.Duration && t.Size() == 12 && !bytes.HasPrefix(s, []byte(`\x`)) {
			return columns.UnsignedIntervals.Pack(dst, s)
		}
		b := unhex(s)
		if l == avro.UUID && len(s) == 36 {
			b, _ = hex.DecodeString(string(slicesx.Without(s, func(c byte) bool { return c == '-' })))
		}
		if len(b) != t.Size() {
			return dst, fmt.Errorf("%q does not encode exactly %d bytes", s, t.Size())
		}
		return append(dst, b...), nil
	}
}

// decimalEncoder returns an encoder that writes decimals in two's complement. Each value takes size bytes, or as
// many as it needs if size is 0.
func decimalEncoder(l avro.LogicalSchema, size int) encodeFunc {
	t := l.(*avro.DecimalLogicalSchema)
	unit := new(big.Int).Exp(big.NewInt(10), big.NewInt(int64(t.Scale())), nil)
	limit := new(big.Int).Exp(big.NewInt(10), big.NewInt(int64(t.Precision())), nil)
	return func(dst, s []byte) ([]byte, error) {
		x, ok := new(big.Rat).SetString(string(s))
		if !ok || !values.IsNumber(s) {
			return dst, fmt.Errorf("%q is not a number", s)
		}
		if x.Mul(x, new(big.Rat).SetInt(unit)); !x.IsInt() || x.Num().CmpAbs(limit) >= 0 {
			return dst, fmt.Errorf("%s does not fit in decimal(%d, %d)", s, t.Precision(), t.Scale())
		}
		b := twosComplement(x.Num())
		if size == 0 {
			return appendBytes(dst, b), nil
		}
		if len(b) > size {
			return dst, fmt.Errorf("%s does not fit in %d bytes", s, size)
		}
		sign := byte(0)
		if x.Sign() < 0 {
			sign = 0xff
		}
		for range size - len(b) {
			dst = append(dst, sign)
		}
		return append(dst, b...), nil
	}
}

// unhex decodes a string that consists of \x and hexadecimal digits. It returns any other string unchanged.
func unhex(s []byte) []byte {
	if len(s) >= 2 && s[0] == '\\' && s[1] == 'x' {
		if b, err := hex.DecodeString(string(s[2:])); err == nil {
			return b
		}
	}
	return s
}
