package postgres

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/internal/sqldb"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/connect/cdcrow"
	"github.com/runink/runink/pipeline/expr/stored"
	"github.com/runink/runink/sdk/connector"
)

// table is an existing table.
type table struct {
	oid             uint32
	schema, relname string
	supportsCopy    bool // COPY can write to it; false for views and for tables with row security
	hasOtherColumns bool // the sink does not write all of them
}

func (t *table) name() string { return quote(t.schema, t.relname) }

// errNoTable means that a table does not exist or is not visible to this user.
var errNoTable = errors.New("the table does not exist")

// findTable resolves a table name the way SQL does: it uses the search path, and folds unquoted names to lower case.
func findTable(ctx context.Context, c *pgx.Conn, name string) (*table, error) {
	var t table
	err := c.QueryRow(ctx, `SELECT c.oid, n.nspname::text, c.relname::text, c.relkind IN ('r', 'p') AND NOT c.relrowsecurity
		FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
		WHERE c.oid = to_regclass($1)`, name).Scan(&t.oid, &t.schema, &t.relname, &t.supportsCopy)
	if errors.Is(err, pgx.ErrNoRows) {
		return nil, &connector.Error{Err: errNoTable, Hint: "check the table and database names, and qualify the table as SCHEMA.TABLE", Field: sqldb.OptionTable, Permanent: true}
	}
	return &t, err
}

// sinkColumn is a column of a sink's table.
type sinkColumn struct {
	name             string
	typeName         string // in SQL syntax
	array, composite bool   // the input contains JSON for this column
	exact            bool   // the input may come from exactExpr
	interval         bool
	integer          bool // the input contains decimals such as 5.00, which PostgreSQL does not parse as integers
	required         bool
	identity         bool   // GENERATED ALWAYS AS IDENTITY
	generated        bool   // computed from other columns
	operation        bool   // the CDC operation column, set by the operation= option; present in the input but not in the target table
	carrier          bool   // likewise for the column that added_columns= names
	unpacked         string // the expression that takes the column's value from the carrier, if it comes from there
	unrounded        string // see unroundedType; set only if checks limits the rounding
	checks           string // more constraints for the staging table
}

// columnType returns the type of the named column, or "" if there is no such column.
func columnType(columns []sinkColumn, name string) string {
	i := slices.IndexFunc(columns, func(x sinkColumn) bool { return x.name == name })
	if i < 0 {
		return ""
	}
	return columns[i].typeName
}

// columns returns the table column for each input column, in input order.
func (t *table) columns(ctx context.Context, c *pgx.Conn, endpoint *parsedEndpoint, inputColumns []connector.Column) ([]sinkColumn, error) {
	// The category check also covers domains, because a domain has the category of its base type. attgenerated is
	// read through to_jsonb, because servers before version 12 do not have that column.
	found, err := c.Query(ctx, `SELECT a.attname::text, format_type(a.atttypid, a.atttypmod), a.attnotnull, t.typoutput = 'interval_out'::regproc,
			t.typcategory = 'A', t.typcategory = 'C', a.attidentity = 'a', coalesce(to_jsonb(a) ->> 'attgenerated', '') <> '', `+unroundedType+`
		FROM pg_attribute a JOIN pg_type t ON t.oid = a.atttypid
		WHERE a.attrelid = $1 AND a.attnum > 0 AND NOT a.attisdropped ORDER BY a.attnum`, t.oid)
	if err != nil {
		return nil, err
	}
	existing, err := pgx.CollectRows(found, func(r pgx.CollectableRow) (x sinkColumn, err error) {
		return x, r.Scan(&x.name, &x.typeName, &x.required, &x.interval, &x.array, &x.composite, &x.identity, &x.generated, &x.unrounded)
	})
	if err != nil {
		return nil, err
	}
	t.hasOtherColumns = slices.ContainsFunc(existing, func(x sinkColumn) bool {
		return !x.generated && !slices.ContainsFunc(inputColumns, func(c connector.Column) bool { return c.Name == x.name })
	})
	out := make([]sinkColumn, 0, len(inputColumns))
	for _, r := range inputColumns {
		if endpoint.isOperationColumn(r) {
			out = append(out, sinkColumn{name: r.Name, typeName: "text", required: true, operation: true})
			continue
		}
		if r.Name == endpoint.addedColumns {
			out = append(out, sinkColumn{name: r.Name, typeName: "jsonb", carrier: true})
			continue
		}
		i := slices.IndexFunc(existing, func(x sinkColumn) bool { return x.name == r.Name })
		if i < 0 {
			names := slicesx.Map(existing, func(x sinkColumn) string { return x.name })
			hint := "rename the rows' columns to match the table's: " + strings.Join(names, ", ")
			if r.Name == cdcrow.OpColumn {
				hint = "to apply the changes of a table, write mode=upsert and operation=op; otherwise " + hint
			}
			return nil, connector.Invalid(hint, "the table has no column %s", r.Name)
		}
		if existing[i].generated {
			return nil, connector.Invalid("remove the column from the rows with a select step", "column %s is a generated column", r.Name)
		}
		existing[i].composite = existing[i].composite && r.Type == "json" // a text value is already in PostgreSQL's own format
		existing[i].exact = r.Type == "json" && endpoint.declared[r.Name] != ""
		existing[i].interval = existing[i].interval && r.Type == "duration"
		endpoint.limitRounding(&existing[i])
		scale, _ := plan.Scale(r.Type)
		existing[i].integer = scale > 0 && slices.Contains([]string{"smallint", "integer", "bigint"}, existing[i].typeName)
		if endpoint.operation != "" && !slices.Contains(endpoint.key, r.Name) { // a row that marks a delete needs only its key
			existing[i].required = false
		}
		out = append(out, existing[i])
	}
	return out, nil
}

// needsConversion reports whether the engine's text format for the column differs from PostgreSQL's input format.
func (x sinkColumn) needsConversion() bool {
	return x.array || x.composite || x.interval || x.exact || x.integer
}

// stagingDefinition returns the column's definition in the staging table. If PostgreSQL can parse the input
// directly, the column has the same type as in the target table. An invalid value then fails during COPY, whose
// errors identify the row and the column.
func (x sinkColumn) stagingDefinition() string {
	definition := x.typeName
	switch {
	case x.array, x.composite:
		definition = "json"
	case x.unrounded != "":
		definition = x.unrounded
	case x.interval:
		definition = "text"
	case x.integer:
		definition = fmt.Sprintf("numeric CONSTRAINT %s CHECK (%s = %[2]s::%s)", quote(x.name+"_is_an_integer"), quote(x.name), x.typeName)
	}
	if x.required {
		definition += " NOT NULL"
	}
	if x.operation {
		definition += fmt.Sprintf(" CONSTRAINT operation_is_insert_update_or_delete CHECK (%s IN ('%s', '%s', '%s'))", quote(x.name), opInsert, opUpdate, opDelete)
	}
	return quote(x.name) + " " + definition + x.checks
}

// value returns the expression that converts the staged value to the target column's type.
func (x sinkColumn) value() string {
	name := quote(x.name)
	switch {
	case x.unpacked != "":
		return x.unpacked
	case x.array, x.composite:
		name = "runink_staged." + name
		if x.exact { // json_to_record passes a string to the type's input function.
			name = "coalesce(" + name + " -> " + exactText + ", " + name + ")"
		}
		return fmt.Sprintf(`(SELECT v FROM json_to_record(json_build_object('v', %s)) AS converted(v %s))`, name, x.typeName)
	case x.exact:
		return fmt.Sprintf(`coalesce((%s::text::json ->> %s)::%s, %[1]s)`, name, exactJSON, x.typeName)
	case x.integer, x.unrounded != "":
		return name + "::" + x.typeName
	case x.interval: // PostgreSQL applies the minus sign in -1h30m only to the hours
		return fmt.Sprintf(`CASE WHEN %s LIKE '-%%' THEN -replace(substr(%[1]s, 2), 'µ', 'u')::interval ELSE replace(%[1]s, 'µ', 'u')::interval END`, name)
	}
	return name
}

// createTableSQL returns a CREATE TABLE statement for the given input columns.
func createTableSQL(name string, columns []connector.Column) string {
	var definitions []string
	for _, c := range columns {
		text := quote(c.Name) + " " + sqlType(inputType(c))
		if !c.Nullable {
			text += " NOT NULL"
		}
		definitions = append(definitions, text)
	}
	return "CREATE TABLE " + name + " (" + strings.Join(definitions, ", ") + ")"
}

// inputType returns the type of a sink's column. Stored plans may not declare it.
func inputType(c connector.Column) types.Type {
	if t, err := types.ParseType(c.Declared); err == nil {
		return t
	}
	f := plan.Field{Type: c.Type, Layout: c.Layout}
	return stored.TypeOf(f.Shape())
}
