package postgres

import (
	"context"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/runink/runink/internal/slicesx"
)

// quote quotes an SQL identifier, which may have several parts.
func quote(names ...string) string { return pgx.Identifier(names).Sanitize() }

// quoteLiteral quotes an SQL string in a way that does not depend on standard_conforming_strings.
func quoteLiteral(text string) string {
	return "E'" + strings.NewReplacer(`\`, `\\`, "'", "''").Replace(text) + "'"
}

// queryStrings returns the values of a single-column query.
func queryStrings(ctx context.Context, c *pgx.Conn, query string, args ...any) ([]string, error) {
	rows, err := c.Query(ctx, query, args...)
	if err != nil {
		return nil, err
	}
	return pgx.CollectRows(rows, pgx.RowTo[string])
}

// sourceColumn is a column of a source.
type sourceColumn struct {
	name     string
	expr     string // the SQL expression that selects the column for the engine
	typ      pgType
	modifier int32 // the type modifier, such as the precision
}

// columnsOf returns the columns of a FROM clause.
func columnsOf(ctx context.Context, c *pgx.Conn, from string) ([]sourceColumn, error) {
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
	typesByOID := map[uint32]pgType{}
	var typ pgType
	if _, err := pgx.ForEachRow(rows, []any{&typ.oid, &typ.name, &typ.category}, func() error {
		typesByOID[typ.oid] = typ
		return nil
	}); err != nil {
		return nil, err
	}
	out := make([]sourceColumn, len(described.Fields))
	for i, f := range described.Fields {
		typ := typesByOID[f.DataTypeOID]
		out[i] = sourceColumn{f.Name, strings.ReplaceAll(typ.outputExpr(), "$", quote(f.Name)), typ, f.TypeModifier}
	}
	return out, nil
}

// selectList formats columns as a SELECT list.
func selectList(columns []sourceColumn) string {
	out := slicesx.Map(columns, func(x sourceColumn) string { return x.expr + " AS " + quote(x.name) })
	return strings.Join(out, ", ")
}

// copyColumnList formats columns as the column list of a COPY from a table. It returns false if any column needs an
// expression.
func copyColumnList(columns []sourceColumn) (string, bool) {
	out := make([]string, len(columns))
	for i, x := range columns {
		if out[i] = quote(x.name); x.expr != out[i] {
			return "", false
		}
	}
	return strings.Join(out, ", "), true
}

// pgType is a PostgreSQL data type.
type pgType struct {
	name, category string
	oid            uint32
}

// outputExpr returns the expression that selects a column of this type, with $ standing for the column. For types
// that are not listed here, PostgreSQL's default output is exact.
func (k pgType) outputExpr() string {
	switch {
	case k.isNested():
		return "to_json($)"
	case k.name == "bool": // the default output is t or f
		return "$::text"
	case k.name == "money": // the default output has the currency format of the server's locale
		return "$::numeric"
	}
	return "$"
}

// isNested reports whether the type is an array or a composite type.
func (k pgType) isNested() bool { return k.category == "A" || k.category == "C" }

// The members of the object that exactExpr returns, as SQL literals.
const exactText, exactJSON = "'runink.text'", "'runink.json'"

// exactExpr replaces outputExpr for a nested column that goes only to PostgreSQL sinks. JSON loses the bounds of an array,
// and confuses the lists and nulls of JSON elements with dimensions and SQL's NULL. A value that may have any of these
// is sent in both formats, and the sink takes the one that suits its column.
func exactExpr(column string) string {
	return strings.ReplaceAll(`CASE WHEN $::text COLLATE "C" ~ '[[]|null' THEN json_build_object(`+exactText+`, $::text, `+exactJSON+`, $) ELSE to_json($) END`, "$", quote(column))
}

// selectExactly gives exactExpr to the nested columns for which the compiler allows it.
func (p *parsedEndpoint) selectExactly(columns []sourceColumn) {
	for i, x := range columns {
		if p.declared[x.name] != "" && x.typ.isNested() {
			columns[i].expr = exactExpr(x.name)
		}
	}
}
