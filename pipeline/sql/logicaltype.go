package sql

import (
	"cmp"
	"slices"
	"strings"
	"sync"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/expr/stored"
	"github.com/runink/runink/pipeline/sql/syntax"
)

// needsRegistry reports whether templates would mistake a value for the text or the duration that holds it.
func (t valueType) needsRegistry() bool { return t.logical != types.Null }

// valueTypeOf is the inverse of logicalType.
func valueTypeOf(t types.Type) valueType {
	v := typeOfShape(stored.Shape(t), false)
	if t.Contains(types.UUIDKind, types.EnumKind, types.TimeKind, types.IntervalKind) {
		v.logical = t
	}
	return v
}

// carrier returns the type that holds the values.
func (t valueType) carrier() valueType {
	t.logical = types.Null
	return t
}

func (t valueType) logicalType() types.Type {
	if t.needsRegistry() || t.name == "" {
		return t.logical
	}
	return stored.TypeOf(shapeOf(t))
}

// logicalType also has the precision that the column's table declares.
func (c *column) logicalType() types.Type {
	t := c.typ.logicalType()
	if c.origin.table == nil || t.Kind != types.DecimalKind && t.Kind != types.TimestampKind {
		return t
	}
	declared := stored.TypeOf(c.origin.table.Fields[c.origin.field].Shape())
	if declared.Kind == t.Kind {
		t.Digits, t.Scale = declared.Digits, declared.Scale
	}
	return t
}

// logicalType leaves the type of a literal open.
func (s *scalar) logicalType() types.Type {
	switch {
	case s.op == opText || isTextParam(s):
		return types.Literal
	case s.op == opColumn && s.typ == s.column.typ:
		return s.column.logicalType()
	}
	return s.typ.logicalType()
}

// declaredType returns the type of a field, if it has a part that needs the registry. A plain duration does not.
func declaredType(f *plan.Field) (valueType, bool) {
	if f.Stored == "" || hasDuration(f.Shape()) {
		return valueType{}, false
	}
	t := valueTypeOf(stored.TypeOf(f.Shape()))
	t.name = f.Type
	return t, t.needsRegistry()
}

func hasDuration(s plan.Shape) bool {
	return s.Type == intervalType.name && !s.Storage().IsClock() || slices.ContainsFunc(s.Of, hasDuration)
}

// typeAliases maps the parser's short names, and other common ones, to those of package types.
var typeAliases = map[string]string{
	"int1": "tinyint", "int2": "smallint", "int4": "integer", "int8": "bigint", "int64": "bigint", "long": "bigint", "int128": "hugeint",
	"float4": "float", "float8": "double", "text": "varchar", "string": "varchar", "bpchar": "varchar", "bytea": "blob", "bool": "boolean",
	"jsonb": "json", "datetime": "timestamp", "timestamptz": "timestamp with time zone",
}

const seeTypes = "docs/pipelines/sql-functions.md lists the types"

// writtenType returns the type that a cast names.
func writtenType(t *syntax.Type, depth int) types.Type {
	const maxDepth = 12
	if depth > maxDepth {
		refuse(t.Pos(), "use fewer levels", "a type that is nested so deeply")
	}
	if len(slices.Compact(slices.Sorted(slices.Values(t.Labels)))) < len(t.Labels) {
		fail(t.Pos(), "rename one of them", "the type has a name twice")
	}
	parts := mapAll(t.Of, func(part *syntax.Type) types.Type { return writtenType(part, depth+1) })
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
	case typ != types.Text && len(t.Modifiers) > 0 || t.Unit != "":
		refuse(t.Pos(), "remove it", "a precision for %s", typ)
	}
	return typ
}

// withDeclaredTypes gives the computed results of a query their full types, which the steps before them may have lost.
func withDeclaredTypes(q query) query {
	usesRegistry := sync.OnceValue(func() bool { return callsRegistry(q.rel) })
	declared := &derive{in: q.rel}
	outputs := slices.Clone(q.outputs)
	for i, o := range outputs {
		t := o.column.typ
		if o.column.origin.table == nil && (t.needsRegistry() || (t.shape != "" || t == binaryType) && !t.sampled && !hasDuration(shapeOf(t)) && usesRegistry()) {
			outputs[i].column = new(*o.column)
			declared.columns = append(declared.columns, outputs[i].column)
			declared.values = append(declared.values, declareAs(columnRef(o.column, 0), t.logicalType()))
		}
	}
	if declared.columns == nil {
		return q
	}
	return query{declared, outputs}
}

func declareAs(s *scalar, t types.Type) *scalar {
	return call(s.at, "a type", expr.Declare+"({0}, "+quoted(t.String())+")", s).as(valueTypeOf(t))
}

func callsRegistry(r relation) (found bool) {
	walk(r, func(node relation) {
		for _, s := range expressions(node) {
			found = found || s.contains(func(part *scalar) bool { return part.function != "" })
		}
	})
	return found
}
