package main

import (
	"context"
	"strings"

	"github.com/jackc/pgx/v5"
)

// quote writes a name as SQL does.
func quote(names ...string) string { return pgx.Identifier(names).Sanitize() }

// texts returns the only column of a query.
func texts(ctx context.Context, c *pgx.Conn, query string, args ...any) ([]string, error) {
	rows, err := c.Query(ctx, query, args...)
	if err != nil {
		return nil, err
	}
	return pgx.CollectRows(rows, pgx.RowTo[string])
}

// selected is a column of a source.
type selected struct {
	name     string
	value    string // the expression that the engine reads it by
	kind     kind
	modifier int32 // of the type, such as its digits
}

// columnsOf returns the columns of a FROM clause.
func columnsOf(ctx context.Context, c *pgx.Conn, from string) ([]selected, error) {
	described, err := c.PgConn().Prepare(ctx, "", "SELECT * FROM "+from, nil)
	if err != nil {
		return nil, err
	}
	types := make([]uint32, len(described.Fields))
	for i, f := range described.Fields {
		types[i] = f.DataTypeOID
	}
	rows, err := c.Query(ctx, `SELECT oid, typname::text, typcategory::text FROM pg_type WHERE oid = ANY($1::oid[])`, types)
	if err != nil {
		return nil, err
	}
	kinds := map[uint32]kind{}
	var oid uint32
	var k kind
	if _, err := pgx.ForEachRow(rows, []any{&oid, &k.name, &k.category}, func() error {
		kinds[oid] = k
		return nil
	}); err != nil {
		return nil, err
	}
	out := make([]selected, len(described.Fields))
	for i, f := range described.Fields {
		k := kinds[f.DataTypeOID]
		out[i] = selected{f.Name, strings.ReplaceAll(k.written(), "$", quote(f.Name)), k, f.TypeModifier}
	}
	return out, nil
}

// selection writes columns as SELECT takes them.
func selection(columns []selected) string {
	out := make([]string, len(columns))
	for i, x := range columns {
		out[i] = x.value + " AS " + quote(x.name)
	}
	return strings.Join(out, ", ")
}

// plain writes columns as COPY takes those of a table, false if one of them is an expression.
func plain(columns []selected) (string, bool) {
	out := make([]string, len(columns))
	for i, x := range columns {
		if out[i] = quote(x.name); x.value != out[i] {
			return "", false
		}
	}
	return strings.Join(out, ", "), true
}

// kind is a type of PostgreSQL.
type kind struct{ name, category string }

// written returns the expression for a column $ of the type. What is not named here is exact as PostgreSQL
// writes it.
func (k kind) written() string {
	switch {
	case k.category == "A", k.category == "C": // arrays and composite types
		return "to_json($)"
	case k.name == "bool": // it would be t or f
		return "$::text"
	case k.name == "money": // it would have the currency of the server's locale
		return "$::numeric"
	}
	return "$"
}
