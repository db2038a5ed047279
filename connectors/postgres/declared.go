package postgres

import (
	"cmp"
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/runink/runink/connectors/coltype"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/sqldb"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/sdk/connector"
)

// scalarTypes maps PostgreSQL's types to Runink's. A sink suggests the first entry that has a column's type.
var scalarTypes = []struct {
	name, sql string // in pg_type, and in CREATE TABLE if that differs
	logical   types.Type
}{
	{"bool", "boolean", types.Boolean},
	{"int2", "smallint", types.Int(16)},
	{"int4", "integer", types.Int(32)},
	{"int8", "bigint", types.Int64},
	{"oid", "", types.Int64},
	{"xid", "", types.Int64},
	{"float4", "real", types.Float32},
	{"float8", "double precision", types.Float64},
	{"text", "", types.Text},
	{"varchar", "", types.Text},
	{"name", "", types.Text},
	{"bytea", "", types.Binary},
	{"uuid", "", types.UUID},
	{"jsonb", "", types.JSON},
	{"json", "", types.JSON},
	{"date", "", types.Date},
	{"time", "", types.Time},
	{"timestamp", "", types.Timestamp},
	{"timestamptz", "", types.TimestampTZ},
	{"interval", "", types.Interval},
}

// scalar returns types.Null for a type that is nested, or that Runink lacks.
func (k pgType) scalar(modifier int32) types.Type {
	if k.name == "numeric" {
		return coltype.Decimal(numericDigits(modifier))
	}
	for _, entry := range scalarTypes {
		if entry.name == k.name {
			return entry.logical
		}
	}
	return types.Null
}

// sqlType returns the PostgreSQL type that best holds the values of t.
func sqlType(t types.Type) string {
	switch {
	case t.Contains(types.StructKind, types.MapKind):
		t = types.JSON
	case t.Kind == types.ListKind:
		return sqlType(t.Element()) + "[]"
	case t.IsBig(): // Without a precision, the column never rounds what a widened source sends.
		return "numeric"
	case t.Unsigned, t == types.Int(8):
		t = types.Int(2 * t.Bits)
	case t.Kind == types.TimestampKind:
		t.Scale = types.Timestamp.Scale
	}
	for _, entry := range scalarTypes {
		if entry.logical == t {
			return cmp.Or(entry.sql, entry.name)
		}
	}
	return "text"
}

// typeFinder finds the logical types of a source's columns. In its results, types.Null stands for a type that Runink lacks.
type typeFinder struct {
	conn      *pgx.Conn
	from      relation
	streaming bool
}

// columnType returns the type of a column. basic is its connector.Column.Type.
func (f typeFinder) columnType(ctx context.Context, x sourceColumn, basic string) (types.Type, error) {
	switch {
	case x.typ.engineType(x.modifier) == needsSampling && !f.streaming: // For a stream, the compiler chooses the scale.
		return sampledDecimal(basic, 0), nil
	case x.typ.category == "A":
		return f.arrayType(ctx, x)
	}
	return f.catalogType(ctx, x)
}

// sampledDecimal returns the widest decimal for a result of sampleNumericTypes.
func sampledDecimal(sampled string, minScale int) types.Type {
	if sampled == "string" {
		return types.Null
	}
	scale, isDecimal := plan.Scale(sampled)
	if !isDecimal || sampled == plan.Decimal(scale) { // A wide decimal may need its digits before the point.
		scale = max(scale, minScale)
	}
	return types.Decimal(types.MaxDigits, scale)
}

// arrayType takes the dimensions of an array from its first values, because PostgreSQL does not enforce the declared ones.
func (f typeFinder) arrayType(ctx context.Context, x sourceColumn) (types.Type, error) {
	first := fmt.Sprintf("(SELECT %s AS v FROM %s LIMIT %d) AS first", quote(x.name), f.from.text, sqldb.SampleRows)
	const query = `SELECT coalesce(min(array_ndims(v)) < max(array_ndims(v)), false),
		coalesce(max(array_ndims(v)), (SELECT attndims FROM pg_attribute WHERE attrelid = $1 AND attname = $2), 1) FROM `
	var differ bool
	var dimensions int
	if err := f.conn.QueryRow(ctx, query+first, f.from.oid, x.name).Scan(&differ, &dimensions); err != nil {
		return types.Null, err
	}
	if differ {
		return types.List(types.JSON), nil
	}
	t, err := f.catalogType(ctx, x)
	if err == nil && x.typ.name == "_numeric" && x.modifier < 0 {
		t, err = f.numericListType(ctx, first)
	}
	for range dimensions - 1 {
		t = types.List(t)
	}
	return t, err
}

// numericListType samples the elements of the arrays in the column v of a subquery.
func (f typeFinder) numericListType(ctx context.Context, arrays string) (types.Type, error) {
	element := &connector.Column{Name: "element"}
	if err := sampleNumericTypes(ctx, f.conn, relation{text: arrays + ", unnest(v) AS element"}, []*connector.Column{element}, f.streaming); err != nil {
		return types.Null, err
	}
	minScale := 0
	if f.streaming {
		minScale = 9 // as for a column; see numeric.WideType
	}
	return types.List(cmp.Or(sampledDecimal(element.Type, minScale), types.JSON)), nil
}

// catalogType returns the type that follows from the catalog alone.
func (f typeFinder) catalogType(ctx context.Context, x sourceColumn) (types.Type, error) {
	if x.typ.category == "E" && !f.streaming { // A stream must accept the labels that are added later.
		labels, err := queryStrings(ctx, f.conn, "SELECT enumlabel::text FROM pg_enum WHERE enumtypid = $1 ORDER BY enumsortorder", x.typ.oid)
		if err != nil || len(labels) == 0 {
			return types.Null, err
		}
		return types.Enum(labels...), nil
	}
	if !x.typ.isNested() {
		return x.typ.scalar(x.modifier), nil
	}
	parts, err := partsOf(ctx, f.conn, x.typ, x.modifier)
	if err != nil || len(parts) == 0 {
		return types.Null, err
	}
	var members []types.Member
	for _, part := range parts {
		t, err := f.catalogType(ctx, part.sourceColumn)
		if err != nil {
			return types.Null, err
		}
		for range part.dimensions - 1 {
			t = types.List(t)
		}
		members = append(members, types.Member{Name: part.name, Type: cmp.Or(t, part.typ.inJSON())})
	}
	if x.typ.category == "A" {
		return types.List(members[0].Type), nil
	}
	return types.Struct(members...), nil
}

// inJSON returns what to_json makes of a type that Runink lacks. An extension's type may have its own cast to JSON.
func (k pgType) inJSON() types.Type {
	const firstUserOID = 16384
	if k.name == "numeric" || k.isNested() || k.category == "U" && k.oid >= firstUserOID {
		return types.JSON
	}
	return types.Text
}

type typePart struct {
	sourceColumn
	dimensions int // as declared, for an attribute that is an array
}

// partsOf returns the element of an array, or the attributes of a composite type. It replaces domains by their base types.
func partsOf(ctx context.Context, c *pgx.Conn, k pgType, modifier int32) ([]typePart, error) {
	rows, err := c.Query(ctx, `WITH RECURSIVE part(place, name, id, modifier, dimensions) AS (
			SELECT attnum, coalesce(attname::text, ''), coalesce(atttypid, typelem), coalesce(atttypmod, $2), coalesce(attndims::int, 0)
			FROM pg_type LEFT JOIN pg_attribute ON attrelid = typrelid AND attnum > 0 AND NOT attisdropped WHERE pg_type.oid = $1
			UNION ALL SELECT place, name, typbasetype, greatest(modifier, typtypmod), greatest(dimensions, typndims) FROM part JOIN pg_type ON pg_type.oid = id WHERE typtype = 'd')
		SELECT name, id, typname::text, typcategory::text, modifier, dimensions
		FROM part JOIN pg_type ON pg_type.oid = id WHERE typtype <> 'd' ORDER BY place`, k.oid, modifier)
	if err != nil {
		return nil, err
	}
	return pgx.CollectRows(rows, func(row pgx.CollectableRow) (x typePart, err error) {
		err = row.Scan(&x.name, &x.typ.oid, &x.typ.name, &x.typ.category, &x.modifier, &x.dimensions)
		return x, err
	})
}
