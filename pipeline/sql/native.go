package sql

import (
	"cmp"
	"encoding/json"
	"errors"
	"slices"
	"strings"

	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/expr"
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
func ranked(s *scalar) *scalar {
	if s.typ.categories == "" {
		return keyOf(s)
	}
	return rankIn(s.typ.categories, s)
}

// rankIn returns the position of s among some categories.
func rankIn(categories string, s *scalar) *scalar {
	position := callAll(s.at, "list_position", []*scalar{cast(s.at, textLiteral(categories, s.at), jsonType), toJSON(s)})
	return call(s.at, "a category", `({0} == nil ? nil : (({1} != nil or fail("the value is not one of the column's ordered categories")) ? {1} : nil))`, s, position)
}

// rankedOperands returns the operands of an inequality, as positions if one is categorical and the other can be.
func rankedOperands(l, r *scalar) (_, _ *scalar) {
	categories := cmp.Or(l.typ.categories, r.typ.categories)
	fits := func(s *scalar) bool { return s.typ.categories == categories || s.constant && s.typ == textType }
	if categories == "" || !fits(l) || !fits(r) {
		return l, r
	}
	return rankIn(categories, l), rankIn(categories, r)
}

// FindOrdering returns the first place at which an otherwise valid query depends on the order of Unordered text.
func FindOrdering(text string, catalog Catalog) (at, width int, found bool) {
	e, ok := errors.AsType[*Error](withBoundQuery(text, catalog, func(query) {}))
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

func nativeHint(t valueType) string {
	switch t.native {
	case "numeric", "money":
		return CastToNumber
	case "citext":
		return "write lower(x), or x::text to respect case"
	case binaryType.native:
		return "write x::bytea to make text binary, or x::text for the hexadecimal text of a binary value"
	case "array":
		return castToList
	}
	return "write x::text to use its text, or convert it in the database with the source's query option"
}

func checkNative(at offset, t valueType, needed ability) {
	if t.native != "" && nativeAbilities[t.native] < needed {
		refuse(at, nativeHint(t), "%s values of type %s", abilityNames[needed], t)
	}
}

// unpadded removes the spaces that fill a char(n).
func unpadded(s *scalar) *scalar {
	if s.typ.native != "bpchar" {
		return s
	}
	return trimSpaces(s)
}

func trimSpaces(s *scalar) *scalar { return call(s.at, "char(n)", `sql_rtrim({0}, " ")`, s) }

// nativeOperand returns s in the form in which it is compared with other.
func nativeOperand(at offset, operator string, s, other *scalar) *scalar {
	if operator != "=" && operator != "<>" {
		checkNative(at, s.typ, canSort)
	}
	checkNative(at, s.typ, canGroup)
	switch native := other.typ.native; {
	case native == "" || native == s.typ.native || native == "enum" || s.typ.kind() != expr.String:
	case native == "bpchar":
		return trimSpaces(s)
	case native == "uuid":
		if s.constant {
			return canonicalUUID(s)
		}
	default: // A value has several spellings, such as 10:00 and 10:00:00.
		refuse(at, nativeHint(other.typ), "comparing %s with %s", other.typ, s.typ)
	}
	return unpadded(s)
}

func canonicalUUID(s *scalar) *scalar {
	digits := call(s.at, "a UUID", `sql_translate(lower({0}), {1}, "")`, s, textLiteral("{-}", s.at))
	return regexpFunction(s.at, "regexp_replace", []*scalar{digits, textLiteral("^(.{8})(.{4})(.{4})(.{4})", s.at), textLiteral(`\1-\2-\3-\4-`, s.at)})
}

// binaryType is the type of a file's binary column, whose text is \x and hexadecimal digits.
var binaryType = valueType{name: "string", native: "binary"}

func toBinary(s *scalar) *scalar { return call(s.at, "CAST", "sql_to_binary({0})", s).as(binaryType) }

// asBinary makes a sink store text that already has the form of binaryType as bytes.
func asBinary(s *scalar) *scalar { return call(s.at, "CAST", "sql_as_binary({0})", s).as(binaryType) }

// isStoredAsOtherType reports whether s is a text column that a sink would not store as text.
func isStoredAsOtherType(s *scalar) bool {
	if s.typ != textType || s.op != opColumn {
		return false
	}
	o := s.column.origin
	return o.table != nil && o.table.Fields[o.field].Stored != ""
}

// binaryFunction binds a function of a binary value. It returns nil for any other call.
func binaryFunction(at offset, name string, args []*scalar) *scalar {
	if len(args) != 1 || args[0].typ != binaryType {
		return nil
	}
	switch name {
	case "length", "strlen":
		return infallible(call(at, name, "div(sql_strlen({0}) - 2, 2)", args...))
	case "md5", "sha1", "sha256":
		return call(at, name, "sql_"+name+"(sql_raw_bytes({0}))", args...)
	}
	return nil
}

// sortsAsText reports whether the text of a value has its order, as far as a database's types are concerned.
func (t valueType) sortsAsText() bool {
	return !t.hidesNative && (t.native == "" || nativeAbilities[t.native] == canSort)
}

// nestsNative reports whether a nested value is built from one that does not sort as text.
func (s *scalar) nestsNative() bool {
	return s.typ.hidesNative || s.quotesNative || s.typ.kind() == expr.JSON && slices.ContainsFunc(s.args, (*scalar).nestsNative)
}

// nativeTypes holds the types of a database whose text parses as a logical type.
var nativeTypes = map[string]types.Type{"uuid": types.UUID, "time": types.Time, "interval": types.Interval}

func withLogicalType(s *scalar) *scalar {
	if t, ok := nativeTypes[s.typ.native]; ok {
		return typedCast(s.at, s, t)
	}
	return s
}
