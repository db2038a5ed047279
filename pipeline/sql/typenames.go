package sql

import (
	"cmp"
	"slices"
	"strings"

	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/expr/stored"
	"github.com/runink/runink/pipeline/logical"
	"github.com/runink/runink/pipeline/sql/syntax"
)

// typeAliases maps the parser's short names, and other common ones, to those of package types.
var typeAliases = map[string]string{
	"int1": "tinyint", "int2": "smallint", "int4": "integer", "int8": "bigint", "int64": "bigint", "long": "bigint", "int128": "hugeint",
	"float4": "float", "float8": "double", "text": "varchar", "string": "varchar", "name": "varchar", "bpchar": "varchar", "bytea": "blob", "bool": "boolean",
	"jsonb": "json", "datetime": "timestamp", "timestamptz": "timestamp with time zone",
}

const seeTypes = "docs/pipelines/sql-functions.md lists the types"

// writtenType returns the type that a cast names.
func writtenType(t *syntax.Type, depth int) types.Type {
	const maxDepth = 12
	if depth > maxDepth {
		refuse(t.Pos(), "use fewer levels", "a type that is nested so deeply")
	}
	if len(slicesx.Distinct(t.Labels)) < len(t.Labels) {
		fail(t.Pos(), "rename one of them", "the type has a name twice")
	}
	parts := slicesx.Map(t.Of, func(part *syntax.Type) types.Type { return writtenType(part, depth+1) })
	switch {
	case t.Name == "list" && len(parts) == 1:
		return types.List(parts[0])
	case t.Name == "map" && len(parts) == 2:
		return types.Map(parts[0], parts[1])
	case t.Name == "enum" && len(t.Labels) > 0:
		return types.Enum(t.Labels...)
	case t.Name == "struct" && len(parts) > 0:
		members := make([]types.Member, len(parts))
		for i, part := range parts {
			members[i] = types.Member{Name: t.Labels[i], Type: part}
		}
		return types.Struct(members...)
	case t.Name == "numeric":
		return writtenDecimal(t)
	}
	return writtenScalar(t)
}

func writtenDecimal(t *syntax.Type) types.Type {
	if len(t.Modifiers) == 0 { // DuckDB's three places would change the result of round(x::numeric, 4).
		return types.Decimal(types.MaxDigits, 18)
	}
	modifiers := append(slices.Clip(t.Modifiers), 0)
	if !types.IsDecimal(modifiers[0], modifiers[1]) {
		fail(t.Pos(), "write DECIMAL(digits, decimal places), with at most 38 digits", "the decimal type needs a valid number of digits")
	}
	return types.Decimal(modifiers[0], modifiers[1])
}

func writtenScalar(t *syntax.Type) types.Type {
	typ, err := types.ParseType(strings.ToUpper(cmp.Or(typeAliases[t.Name], t.Name)))
	switch {
	case err != nil || typ != typ.Concrete():
		refuse(t.Pos(), seeTypes, "type %s", t.Name)
	case typ.Kind == types.TimestampKind && len(t.Modifiers) == 1 && t.Modifiers[0] <= 9:
		typ.Scale = uint8(t.Modifiers[0])
		if typ.Scale > types.Timestamp.Scale { // PostgreSQL has no such type, and DuckDB keeps all nanoseconds.
			typ.Scale = 9
		}
	case typ != types.Text && len(t.Modifiers) > 0 || t.Unit != "":
		refuse(t.Pos(), "remove it", "a precision for %s", typ)
	}
	return typ
}

var familyNames = map[types.Kind]string{
	types.IntegerKind: "integer", types.DecimalKind: "decimal", types.FloatKind: "double", types.TextKind: "text", types.BinaryKind: "binary", types.EnumKind: "enum",
	types.TimestampKind: "timestamp", types.DurationKind: "interval", types.StructKind: "struct", types.MapKind: "map",
}

// typeName returns a short name for a message.
func typeName(t types.Type) string {
	if t.Kind == types.ListKind {
		return typeName(t.Element()) + "[]"
	}
	return cmp.Or(familyNames[t.Kind], strings.ToLower(t.String()))
}

// sqlTypeName returns the full name of a type.
func sqlTypeName(t types.Type) string {
	return logical.VisibleType(t).MapLeaves(func(leaf types.Type) types.Type {
		if leaf == types.Duration {
			return types.Interval
		}
		return leaf.Concrete()
	}).String()
}

// declaredType returns the type of s, with the precision that its table declares if it is a column.
func declaredType(s *logical.Expr) types.Type {
	t := s.Type
	if s.Op != logical.OpColumn || s.Column.Origin.Table == nil {
		return t
	}
	if declared := stored.TypeOf(s.Column.Origin.Table.Fields[s.Column.Origin.Field].Shape()); declared.Kind == t.Kind {
		t.Digits, t.Scale = declared.Digits, declared.Scale
	}
	return t
}
