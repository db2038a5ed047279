package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/runink/runink/internal/sqldb"
	"github.com/runink/runink/sdk/connector"
)

// table is one that exists.
type table struct {
	oid          uint32
	schema, base string
	copies       bool // COPY can write it, which it cannot with views and with policies for rows
}

func (t *table) name() string { return quote(t.schema, t.base) }

// errNoTable says that a table does not exist, or that this user does not see it.
var errNoTable = errors.New("there is no such table")

// find looks for a table as SQL does: by the search path, in lower case unless it is quoted.
func find(ctx context.Context, c *pgx.Conn, name string) (*table, error) {
	var t table
	err := c.QueryRow(ctx, `SELECT c.oid, n.nspname::text, c.relname::text, c.relkind IN ('r', 'p') AND NOT c.relrowsecurity
		FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
		WHERE c.oid = to_regclass($1)`, name).Scan(&t.oid, &t.schema, &t.base, &t.copies)
	if errors.Is(err, pgx.ErrNoRows) {
		return nil, &connector.Error{Err: errNoTable, Hint: "see whether the name and the database are right, and write it as SCHEMA.TABLE", Field: sqldb.OptionTable, Permanent: true}
	}
	return &t, err
}

// column is one of a sink's table.
type column struct {
	name             string
	kind             string // as SQL writes its type
	array, composite bool   // the rows have JSON for it
	interval         bool
	required         bool
	identity         bool // GENERATED ALWAYS AS IDENTITY
	generated        bool // computed from other columns
	operation        bool // operation= names it; it is one of the rows only
}

// kindOf returns the type of a column, "" if there is none of that name.
func kindOf(columns []column, name string) string {
	i := slices.IndexFunc(columns, func(x column) bool { return x.name == name })
	if i < 0 {
		return ""
	}
	return columns[i].kind
}

// columns returns those of a table that the rows have, in their order.
func (t *table) columns(ctx context.Context, c *pgx.Conn, at *place, rows []connector.Column) ([]column, error) {
	// A domain has the category of its base type. Servers before version 12 have no attgenerated.
	found, err := c.Query(ctx, `SELECT a.attname::text, format_type(a.atttypid, a.atttypmod), a.attnotnull, t.typoutput = 'interval_out'::regproc,
			t.typcategory = 'A', t.typcategory = 'C', a.attidentity = 'a', coalesce(to_jsonb(a) ->> 'attgenerated', '') <> ''
		FROM pg_attribute a JOIN pg_type t ON t.oid = a.atttypid
		WHERE a.attrelid = $1 AND a.attnum > 0 AND NOT a.attisdropped ORDER BY a.attnum`, t.oid)
	if err != nil {
		return nil, err
	}
	has, err := pgx.CollectRows(found, func(r pgx.CollectableRow) (x column, err error) {
		return x, r.Scan(&x.name, &x.kind, &x.required, &x.interval, &x.array, &x.composite, &x.identity, &x.generated)
	})
	if err != nil {
		return nil, err
	}
	out := make([]column, 0, len(rows))
	for _, r := range rows {
		if at.holdsOperation(r) {
			out = append(out, column{name: r.Name, kind: "text", required: true, operation: true})
			continue
		}
		i := slices.IndexFunc(has, func(x column) bool { return x.name == r.Name })
		if i < 0 {
			var names []string
			for _, x := range has {
				names = append(names, x.name)
			}
			return nil, connector.Invalid("name the columns of the rows like those of the table: "+strings.Join(names, ", "), "the table has no column %s", r.Name)
		}
		if has[i].generated {
			return nil, connector.Invalid("leave the column out of the rows, by a step select", "the table computes its column %s itself", r.Name)
		}
		has[i].composite = has[i].composite && r.Type == "json" // a text is in PostgreSQL's own form
		has[i].interval = has[i].interval && r.Type == "duration"
		if at.operation != "" && !slices.Contains(at.key, r.Name) { // a row to delete needs only its key
			has[i].required = false
		}
		out = append(out, has[i])
	}
	return out, nil
}

// converted reports whether PostgreSQL reads the text of a row in another way than the engine means it.
func (x column) converted() bool { return x.array || x.composite || x.interval }

// staged returns the column's definition where rows arrive. It is that of the table wherever PostgreSQL reads
// the text of the row as it is: then its errors name the row and the column.
func (x column) staged() string {
	kind := x.kind
	switch {
	case x.array, x.composite:
		kind = "json"
	case x.interval:
		kind = "text"
	}
	if x.required {
		kind += " NOT NULL"
	}
	if x.operation {
		kind += fmt.Sprintf(" CONSTRAINT operation_is_insert_update_or_delete CHECK (%s IN ('%s', '%s', '%s'))", quote(x.name), opInsert, opUpdate, opDelete)
	}
	return quote(x.name) + " " + kind
}

// value returns the expression that makes the table's value of what arrived.
func (x column) value() string {
	name := quote(x.name)
	switch {
	case x.array, x.composite:
		return fmt.Sprintf(`(SELECT v FROM json_to_record(json_build_object('v', %s)) AS converted(v %s))`, "runink_staged."+name, x.kind)
	case x.interval: // PostgreSQL takes the minus of -1h30m for that of the hour
		return fmt.Sprintf(`CASE WHEN %s LIKE '-%%' THEN -replace(substr(%[1]s, 2), 'µ', 'u')::interval ELSE replace(%[1]s, 'µ', 'u')::interval END`, name)
	}
	return name
}

// creation returns the statement that makes a table for rows.
func creation(name string, rows []connector.Column) string {
	var defined []string
	for _, c := range rows {
		text := quote(c.Name) + " " + sqlType(c.Type)
		if !c.Nullable {
			text += " NOT NULL"
		}
		defined = append(defined, text)
	}
	return "CREATE TABLE " + name + " (" + strings.Join(defined, ", ") + ")"
}

// sqlType returns the type that holds every value of one of the engine's.
func sqlType(engine string) string {
	if element, ok := strings.CutPrefix(engine, "[]"); ok {
		return sqlType(element) + "[]"
	}
	if strings.HasPrefix(engine, "decimal") {
		return "numeric"
	}
	switch engine {
	case "bool":
		return "boolean"
	case "int8", "int16", "uint8":
		return "smallint"
	case "int32", "uint16":
		return "integer"
	case "int", "int64", "uint32":
		return "bigint"
	case "uint", "uint64":
		return "numeric"
	case "float32":
		return "real"
	case "float64":
		return "double precision"
	case "time":
		return "timestamptz"
	case "date":
		return "date"
	case "duration":
		return "interval"
	case "json":
		return "jsonb"
	}
	return "text"
}
