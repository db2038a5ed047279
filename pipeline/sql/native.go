package sql

import (
	"encoding/json"
	"errors"
	"slices"
	"strings"

	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/logical"
)

// A connector delivers the types that the engine lacks as text. A query may use that text only where the result is the
// database's, or after a cast.

// NativePrefix marks a connector.Column.Native in the result of Table.SampledShape.
const NativePrefix = "native:"

// Unordered is the result of Table.SampledShape for text that is good for everything but ordering.
const Unordered = NativePrefix + "enum"

const categoriesPrefix = "categories:"

// CategoricalShape returns the result of Table.SampledShape for text that has the order of values. values is nil if that
// order is unknown.
func CategoricalShape(values []string) string {
	const maxSize = 64 << 10 // The values become part of an expression, which searches them for each row.
	text, err := json.Marshal(values)
	if values == nil || err != nil || len(text) > maxSize {
		return Unordered
	}
	return categoriesPrefix + string(text)
}

// ranked returns a value that sorts like s.
func ranked(s *logical.Expr) *logical.Expr {
	if s.Type.Kind != types.EnumKind {
		return keyOf(s)
	}
	return rankIn(s.Type, s)
}

// rankIn returns the position of s among the labels of an enum.
func rankIn(enum types.Type, s *logical.Expr) *logical.Expr {
	labels, err := json.Marshal(slicesx.Map(enum.Members(), func(m types.Member) string { return m.Name }))
	if err != nil {
		panic(bailout{err})
	}
	position := callAs(s.At, "$list_position", types.Int64, cast(s.At, textLiteral(string(labels), s.At), types.JSON), toJSON(s))
	return callAs(s.At, "$check_label", types.Int64, s, position)
}

// rankedOperands returns the operands of an inequality, as positions if one is an enum and the other can be.
func rankedOperands(l, r *logical.Expr) (_, _ *logical.Expr) {
	enum := l.Type
	if enum.Kind != types.EnumKind {
		enum = r.Type
	}
	fits := func(s *logical.Expr) bool { return s.Type == enum || s.Constant && s.Type == types.Text }
	if enum.Kind != types.EnumKind || !fits(l) || !fits(r) {
		return l, r
	}
	return rankIn(enum, l), rankIn(enum, r)
}

// FindOrdering returns the first place at which an otherwise valid query depends on the order of Unordered text.
func FindOrdering(text string, catalog Catalog) (at, width int, found bool) {
	e, ok := errors.AsType[*Error](withBoundQuery(text, catalog, func(*binder, query) {}))
	if !ok || !strings.HasPrefix(e.Message, abilityNames[canSort]) {
		return 0, 0, false
	}
	return e.Offset, e.Width, true
}

// ability is what the text of a database's type is good for. Each includes those before it.
type ability int

const (
	canGroup ability = iota + 1 // equal values have equal texts
	canSort                     // the texts have the order of the values
)

var abilityNames = map[ability]string{canGroup: "comparing or grouping", canSort: "ordering"}

var nativeAbilities = map[string]ability{
	"uuid": canSort, "bpchar": canSort, "time": canSort, "bytea": canSort, "macaddr": canSort, "bit": canSort, "varbit": canSort,
	"binary": canSort, "enum": canGroup, "inet": canGroup, "cidr": canGroup,
}

// TextAbilities reports whether the text of a database's type groups and sorts like its values.
func TextAbilities(native string) (groups, sorts bool) {
	return nativeAbilities[native] >= canGroup, nativeAbilities[native] >= canSort
}

// isCollation reports whether a connector.Column.Native describes ordinary text. The compiler checks collations.
func isCollation(native string) bool { return strings.Contains(native, ":") }

// CastToNumber is the hint of an Error about a number that is read as text.
const CastToNumber = "cast it, as in x::decimal(38, 2) or x::double"

const castToList = "cast an array to a list, as in x::json::bigint[] or x::json::text[]"

func nativeHint(t types.Type) string {
	switch nativeName(t) {
	case "numeric", "money":
		return CastToNumber
	case "citext":
		return "write lower(x), or x::text to respect case"
	case "binary":
		return "write x::bytea to make text binary, or x::text for the hexadecimal text of a binary value"
	case "interval":
		return "write x::interval"
	case "array":
		return castToList
	}
	return "write x::text to use its text, or convert it in the database with the source's query option"
}

func checkNative(at offset, t types.Type, needed ability) {
	if nativeName(t) != "" && nativeAbilities[nativeName(t)] < needed {
		refuse(at, nativeHint(t), "%s values of type %s", abilityNames[needed], typeName(t))
	}
}

// unpadded removes the spaces that fill a char(n).
func unpadded(s *logical.Expr) *logical.Expr {
	if nativeName(s.Type) != "bpchar" {
		return s
	}
	return trimSpaces(s)
}

func trimSpaces(s *logical.Expr) *logical.Expr { return call(s.At, "rtrim", s) }

// nativeOperand returns s in the form in which it is compared with other.
func nativeOperand(at offset, operator string, s, other *logical.Expr) *logical.Expr {
	if operator != "=" && operator != "<>" {
		checkNative(at, s.Type, canSort)
	}
	checkNative(at, s.Type, canGroup)
	switch native := nativeName(other.Type); {
	case native == "" || native == nativeName(s.Type) || native == "enum" || !logical.AreHeldAlike(s.Type, types.Text):
	case native == "bpchar":
		return trimSpaces(s)
	case native == "uuid":
		if s.Constant {
			return canonicalUUID(s)
		}
	default: // A value has several spellings, such as 10:00 and 10:00:00.
		refuse(at, nativeHint(other.Type), "comparing %s with %s", typeName(other.Type), typeName(s.Type))
	}
	return unpadded(s)
}

func canonicalUUID(s *logical.Expr) *logical.Expr {
	digits := callAs(s.At, "$uuid_digits", types.Text, s, textLiteral("{-}", s.At))
	return regexpFunction(s.At, "regexp_replace", []*logical.Expr{digits, textLiteral("^(.{8})(.{4})(.{4})(.{4})", s.At), textLiteral(`\1-\2-\3-\4-`, s.At)})
}

// asBinary makes a sink store text that already has the form of a binary value as bytes.
func asBinary(s *logical.Expr) *logical.Expr { return callAs(s.At, "$as_binary", types.Binary, s) }

// nativeName returns the key in nativeAbilities of a type that is held as text without being text, or "".
func nativeName(t types.Type) string {
	if t == types.Binary || t.Kind == types.EnumKind {
		return typeName(t)
	}
	return t.OpaqueName()
}

// sortsAsText reports whether each database's type in t has the order of its text.
func sortsAsText(t types.Type) bool {
	if t.IsNested() {
		return !slices.ContainsFunc(t.Members(), func(m types.Member) bool { return !sortsAsText(m.Type) })
	}
	return t.Kind != types.OpaqueKind || nativeAbilities[t.OpaqueName()] == canSort
}

// hidesOrder reports whether a kernel could get a wrong result from the text of a database's type.
func hidesOrder(s *logical.Expr) bool { return s.Type.Kind == types.OpaqueKind || !sortsAsText(s.Type) }

// isStoredAsOtherType reports whether s is a text column that a sink would not store as text.
func isStoredAsOtherType(s *logical.Expr) bool {
	if s.Type != types.Text || s.Op != logical.OpColumn {
		return false
	}
	o := s.Column.Origin
	return o.Table != nil && o.Table.Fields[o.Field].Stored != ""
}

// nativeTypes holds the types of a database whose text parses as a logical type.
var nativeTypes = map[string]types.Type{"uuid": types.UUID, "time": types.Time, "interval": types.Interval}

func withLogicalType(s *logical.Expr) *logical.Expr {
	if t, ok := nativeTypes[s.Type.OpaqueName()]; ok {
		return castByKernel(s.At, s, t)
	}
	return s
}

// parsesAsOther reports whether s is the text of a database's type that must be parsed to be compared with other.
func parsesAsOther(s, other *logical.Expr) bool {
	t, ok := nativeTypes[s.Type.OpaqueName()]
	return ok && (t == types.Interval || t == types.Time && other.Type != s.Type || other.Type == t)
}
