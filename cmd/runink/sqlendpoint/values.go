package sqlendpoint

import (
	"bytes"
	"encoding/binary"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/runink/runink/cmd/runink/sqlcmd/worker"
	"github.com/runink/runink/internal/lazyregexp"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/sql/pgcatalog"
)

// Workers know only the text of values, so that runink-sql does not link pgtype. This file converts to and from the binary format.

// converter converts the values of one type between two formats. dst is an empty buffer. It is not safe for concurrent use.
type converter func(dst, value []byte) ([]byte, error)

func newConverter(t pgcatalog.Type, from, to int16) converter {
	scalar := t
	if t.Element != 0 {
		scalar, _ = pgcatalog.TypeByOID(t.Element)
	}
	switch scalar.Name {
	case "bool":
		return through[pgtype.Bool](t, from, to)
	case "bytea":
		return through[[]byte](t, from, to)
	case "int2", "int4", "int8":
		return through[pgtype.Int8](t, from, to)
	case "oid":
		return through[pgtype.Uint32](t, from, to)
	case "float4":
		return through[pgtype.Float4](t, from, to)
	case "float8":
		return through[pgtype.Float8](t, from, to)
	case "numeric":
		if t.Element == 0 {
			return numericConverter(t, from, to)
		}
		return through[pgtype.Numeric](t, from, to)
	case "date":
		return through[pgtype.Date](t, from, to)
	case "time":
		return through[pgtype.Time](t, from, to)
	case "timestamp":
		return through[pgtype.Timestamp](t, from, to)
	case "timestamptz":
		return through[pgtype.Timestamptz](t, from, to)
	case "interval":
		return through[pgtype.Interval](t, from, to)
	case "uuid":
		return through[pgtype.UUID](t, from, to)
	}
	return through[*string](t, from, to)
}

// through converts by way of a Go type that loses nothing.
func through[T any](t pgcatalog.Type, from, to int16) converter {
	if t.Element != 0 {
		return throughValue[pgtype.Array[T]](t.OID, from, to)
	}
	return throughValue[T](t.OID, from, to)
}

func throughValue[T any](oid uint32, from, to int16) converter {
	m := pgtype.NewMap()
	value := new(T)
	scan := m.PlanScan(oid, from, value)
	return func(dst, data []byte) ([]byte, error) {
		if err := scan.Scan(data, value); err != nil {
			return nil, err
		}
		return m.Encode(oid, to, *value, dst)
	}
}

// numericConverter corrects pgtype, which drops the scale of a binary zero, and writes zero digits that PostgreSQL never sends.
// The binary format has words of 16 bits: the number of digits, the weight of the first, the sign, the scale, and digits in base 10,000.
func numericConverter(t pgcatalog.Type, from, to int16) converter {
	const wordSize, headerSize = 2, 8
	convert, word := through[pgtype.Numeric](t, from, to), binary.BigEndian.Uint16
	return func(dst, value []byte) ([]byte, error) {
		out, err := convert(dst, value)
		if err != nil {
			return nil, err
		}
		if to == pgtype.TextFormatCode {
			if scale := int(word(value[6:])); string(out) == "0" && scale > 0 {
				out = append(out, "."+strings.Repeat("0", scale)...)
			}
			return out, nil
		}
		for len(out) > headerSize && word(out[len(out)-wordSize:]) == 0 {
			out = out[:len(out)-wordSize]
		}
		binary.BigEndian.PutUint16(out, uint16((len(out)-headerSize)/wordSize))
		if len(out) == headerSize {
			binary.BigEndian.PutUint16(out[wordSize:], 0)
		}
		return out, nil
	}
}

// encoder gives the values of rows the formats that the client has asked for.
type encoder struct {
	columns    []worker.Column
	converters []converter // nil for text
	buffers    [][]byte
}

func newEncoder(columns []worker.Column, f formats) *encoder {
	e := &encoder{columns, make([]converter, len(columns)), make([][]byte, len(columns))}
	for i, column := range columns {
		if t, _ := pgcatalog.TypeByOID(column.Type); f.isBinary(i) && t.OID != pgcatalog.TextOID {
			e.converters[i] = newConverter(t, pgtype.TextFormatCode, pgtype.BinaryFormatCode)
			e.buffers[i] = []byte{}
		}
	}
	return e
}

// encode replaces the values, which then stay valid until the next call.
func (e *encoder) encode(values [][]byte) (_ [][]byte, err error) {
	for i, convert := range e.converters {
		if convert == nil || values[i] == nil {
			continue
		}
		if e.buffers[i], err = convert(e.buffers[i][:0], values[i]); err != nil {
			return nil, failure(codeInvalidBinary, "cast it to text", "a value of column %q has no binary format: %v", e.columns[i].Name, err)
		}
		values[i] = e.buffers[i]
	}
	return values, nil
}

var plainNumber = lazyregexp.New(`^-?\d+(\.\d+)?([eE][-+]?\d+)?$`)

// paramExpression returns a parameter as an expression. A text becomes a plain literal, which takes the type that its place needs.
func paramExpression(oid uint32, isBinary bool, value []byte) (_ string, err error) {
	if oid == pgcatalog.UnknownOID {
		oid = pgcatalog.TextOID
	}
	t, ok := pgcatalog.TypeByOID(oid)
	if !ok {
		return "", failure(codeNotSupported, "send it as text", "a parameter of type %d is not supported", oid)
	}
	cast := castTo(t)
	if value == nil {
		return "NULL" + cast, nil
	}
	if isBinary && t.Name == "_numeric" { // Ten bytes of each element can stand for 131,072 digits.
		return "", failure(codeNotSupported, "send it as text", "a binary parameter of type numeric[] is not supported")
	}
	if isBinary {
		if value, err = newConverter(t, pgtype.BinaryFormatCode, pgtype.TextFormatCode)([]byte{}, value); err != nil {
			return "", failure(codeInvalidBinary, "", "invalid binary value of type %s: %v", t.SQLName, err)
		}
	}
	if !utf8.Valid(value) || bytes.IndexByte(value, 0) >= 0 {
		return "", failure(codeInvalidEncoding, "", "a parameter is not valid text")
	}
	if !slices.Contains([]string{"int2", "int4", "int8", "numeric"}, t.Name) {
		return types.Quote(string(value), "'") + cast, nil
	}
	if !plainNumber().Match(value) {
		return "", failure(codeInvalidText, "", "invalid input syntax for type %s: %.80q", t.SQLName, value)
	}
	return "(" + string(value) + ")" + cast, nil // A number keeps its digits, and a string would get 18 places.
}

func castTo(t pgcatalog.Type) string {
	name, isArray := strings.CutPrefix(t.Name, "_")
	isText := slices.Contains([]string{"text", "varchar", "bpchar", "name", "char"}, name)
	switch {
	case isText && !isArray:
		return ""
	case isText:
		name = "text"
	case name == "oid":
		name = "int8"
	}
	if isArray {
		name += "[]"
	}
	return "::" + name
}
