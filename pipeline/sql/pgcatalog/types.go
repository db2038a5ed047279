package pgcatalog

import (
	"slices"
	"strings"

	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/internal/types"
)

// Type is a type of PostgreSQL.
type Type struct {
	OID     uint32
	Name    string // as in pg_type
	SQLName string // as format_type prints it
	Size    int16  // in bytes, or -1 if it varies
	// Array is the identifier of the type's arrays, and Element that of an array's elements. One of them is 0.
	Array, Element uint32

	category string
	prefix   string // of the names of its conversion functions
}

// The identifiers of the types that other packages treat specially.
const (
	TextOID    = 25
	UnknownOID = 705 // of a parameter that takes the type that its place needs
)

// scalarTypes has the values of PostgreSQL's pg_type.dat. Clients have the identifiers built in.
var scalarTypes = []Type{
	{16, "bool", "boolean", 1, 1000, 0, "B", "bool"},
	{17, "bytea", "bytea", -1, 1001, 0, "U", "bytea"},
	{18, "char", `"char"`, 1, 1002, 0, "Z", "char"},
	{19, "name", "name", 64, 1003, 0, "S", "name"},
	{20, "int8", "bigint", 8, 1016, 0, "N", "int8"},
	{21, "int2", "smallint", 2, 1005, 0, "N", "int2"},
	{23, "int4", "integer", 4, 1007, 0, "N", "int4"},
	{TextOID, "text", "text", -1, 1009, 0, "S", "text"},
	{26, "oid", "oid", 4, 1028, 0, "N", "oid"},
	{114, "json", "json", -1, 199, 0, "U", "json_"},
	{700, "float4", "real", 4, 1021, 0, "N", "float4"},
	{701, "float8", "double precision", 8, 1022, 0, "N", "float8"},
	{1042, "bpchar", "character", -1, 1014, 0, "S", "bpchar"},
	{1043, "varchar", "character varying", -1, 1015, 0, "S", "varchar"},
	{1082, "date", "date", 4, 1182, 0, "D", "date_"},
	{1083, "time", "time without time zone", 8, 1183, 0, "D", "time_"},
	{1114, "timestamp", "timestamp without time zone", 8, 1115, 0, "D", "timestamp_"},
	{1184, "timestamptz", "timestamp with time zone", 8, 1185, 0, "D", "timestamptz_"},
	{1186, "interval", "interval", 16, 1187, 0, "T", "interval_"},
	{1700, "numeric", "numeric", -1, 1231, 0, "N", "numeric_"},
	{2950, "uuid", "uuid", 16, 2951, 0, "U", "uuid_"},
	{3802, "jsonb", "jsonb", -1, 3807, 0, "U", "jsonb_"},
}

func (t Type) array() Type {
	return Type{OID: t.Array, Name: "_" + t.Name, SQLName: t.SQLName + "[]", Size: -1, Element: t.OID, category: "A", prefix: "array_"}
}

func allTypes() []Type {
	all := slices.Clone(scalarTypes)
	for _, t := range scalarTypes {
		all = append(all, t.array())
	}
	return all
}

func findType(matches func(Type) bool) (Type, bool) {
	all := allTypes()
	return slicesx.Find(all, matches)
}

// TypeByOID returns a type, if it is supported.
func TypeByOID(oid uint32) (Type, bool) {
	return findType(func(t Type) bool { return t.OID == oid })
}

func typeNamed(name string) (Type, bool) {
	name = strings.TrimPrefix(strings.ToLower(name), systemSchema+".")
	return findType(func(t Type) bool { return t.Name == name || t.SQLName == name })
}

// TypeOf returns the type in which a client receives values.
func TypeOf(t types.Type) Type {
	if t.Kind == types.ListKind && !IsSentAsJSON(t) {
		return TypeOf(t.Element()).array()
	}
	found, _ := typeNamed(scalarName(t))
	return found
}

// IsSentAsJSON reports whether a nested type has no counterpart. PostgreSQL's nested arrays must be rectangular.
func IsSentAsJSON(t types.Type) bool {
	return t.IsNested() && (t.Kind != types.ListKind || t.Element().IsNested())
}

func scalarName(t types.Type) string {
	switch t.Kind {
	case types.BooleanKind:
		return "bool"
	case types.IntegerKind:
		return integerName(t)
	case types.DecimalKind:
		return "numeric"
	case types.FloatKind:
		if t.Bits == 32 {
			return "float4"
		}
		return "float8"
	case types.BinaryKind:
		return "bytea"
	case types.UUIDKind:
		return "uuid"
	case types.DateKind:
		return "date"
	case types.TimeKind:
		return "time"
	case types.TimestampKind:
		if t.Zoned {
			return "timestamptz"
		}
		return "timestamp"
	case types.IntervalKind, types.DurationKind:
		return "interval"
	case types.JSONKind, types.ListKind, types.StructKind, types.MapKind:
		return "json"
	default:
		return "text"
	}
}

func integerName(t types.Type) string {
	bits := int(t.Bits)
	if t.Unsigned {
		bits++
	}
	switch {
	case bits <= 16:
		return "int2"
	case bits <= 32:
		return "int4"
	case bits <= 64:
		return "int8"
	}
	return "numeric"
}

// Modifier returns the atttypmod of a type. A decimal with the most digits has none, as a computed NUMERIC has none.
func Modifier(t types.Type) int32 {
	const headerSize = 4
	if t.Kind != types.DecimalKind || t.Digits == types.MaxDigits {
		return -1
	}
	return int32(t.Digits)<<16 + int32(t.Scale) + headerSize
}

func (t Type) storage() string {
	switch {
	case t.Size > 0:
		return "p"
	case t.Name == "numeric":
		return "m"
	}
	return "x"
}

func (t Type) collation() int64 {
	if element, _ := TypeByOID(t.Element); t.category == "S" || element.category == "S" {
		return defaultCollationOID
	}
	return 0
}

// conversions lists the columns of pg_type that name a function, with the suffix of that name.
var conversions = [][2]string{{"typinput", "in"}, {"typoutput", "out"}, {"typreceive", "recv"}, {"typsend", "send"}}

func conversionNames() (names []string) {
	for _, t := range allTypes() {
		for _, c := range conversions {
			names = append(names, t.prefix+c[1])
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}
