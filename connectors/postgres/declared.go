package postgres

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/runink/runink/internal/sqldb"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/sdk/connector"
)

var logicalTypes = map[string]types.Type{
	"bool": types.Boolean, "int2": types.Int(16), "int4": types.Int(32), "int8": types.Int64, "float4": types.Float32, "float8": types.Float64,
	"text": types.Text, "varchar": types.Text, "name": types.Text, "bytea": types.Binary, "uuid": types.UUID, "json": types.JSON, "jsonb": types.JSON,
	"date": types.Date, "time": types.Time, "timestamp": types.Timestamp, "timestamptz": types.TimestampTZ, "interval": types.Interval,
}

// addDeclaredTypes sets connector.Column.Declared.
func (d *database) addDeclaredTypes(ctx context.Context, columns []connector.Column) error {
	for i, x := range d.columns {
		if columns[i].Native == "" || x.typ.name == "numeric" {
			continue
		}
		t, err := d.declaredType(ctx, x)
		if err != nil {
			return explain(err, "inspect the type of %s", x.name)
		}
		if t != types.Text && !t.Contains(types.NullKind) {
			columns[i].Declared = t.String()
		}
	}
	return nil
}

// declaredType takes the dimensions of an array from its first values, because they are no part of PostgreSQL's type.
func (d *database) declaredType(ctx context.Context, x sourceColumn) (types.Type, error) {
	t, err := logicalType(ctx, d.snapshot, x.typ, x.modifier)
	if err != nil || t.Kind != types.ListKind {
		return t, err
	}
	const query = "SELECT coalesce(min(n), 1), coalesce(max(n), 1) FROM (SELECT array_ndims(%s) AS n FROM %s LIMIT %d) AS first"
	var fewest, most int
	err = d.snapshot.QueryRow(ctx, fmt.Sprintf(query, quote(x.name), d.relation.text, sqldb.SampleRows)).Scan(&fewest, &most)
	if err != nil || fewest != most {
		return types.Null, err
	}
	for range most - 1 {
		t = types.List(t)
	}
	return t, nil
}

// logicalType returns a type in which types.Null stands for each part that Runink lacks.
func logicalType(ctx context.Context, c *pgx.Conn, k pgType, modifier int32) (types.Type, error) {
	if digits, scale := numericDigits(modifier); k.name == "numeric" && types.IsDecimal(digits, scale) {
		return types.Decimal(digits, scale), nil
	}
	if !k.isNested() {
		return logicalTypes[k.name], nil
	}
	parts, err := partsOf(ctx, c, k, modifier)
	if err != nil || len(parts) == 0 {
		return types.Null, err
	}
	var members []types.Member
	for _, part := range parts {
		t, err := logicalType(ctx, c, part.typ, part.modifier)
		if err != nil {
			return types.Null, err
		}
		members = append(members, types.Member{Name: part.name, Type: t})
	}
	if k.category == "A" {
		return types.List(members[0].Type), nil
	}
	return types.Struct(members...), nil
}

// partsOf returns the element of an array, or the attributes of a composite type.
func partsOf(ctx context.Context, c *pgx.Conn, k pgType, modifier int32) ([]sourceColumn, error) {
	rows, err := c.Query(ctx, `SELECT coalesce(a.attname::text, ''), part.oid, part.typname::text, part.typcategory::text, coalesce(a.atttypmod, $2)
		FROM pg_type whole
		LEFT JOIN pg_attribute a ON a.attrelid = whole.typrelid AND a.attnum > 0 AND NOT a.attisdropped
		JOIN pg_type part ON part.oid = coalesce(a.atttypid, whole.typelem)
		WHERE whole.oid = $1 ORDER BY a.attnum`, k.oid, modifier)
	if err != nil {
		return nil, err
	}
	return pgx.CollectRows(rows, func(row pgx.CollectableRow) (x sourceColumn, err error) {
		err = row.Scan(&x.name, &x.typ.oid, &x.typ.name, &x.typ.category, &x.modifier)
		return x, err
	})
}
