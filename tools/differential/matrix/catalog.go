package matrix

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/runink/runink/tools/differential/values"
)

// Both queries return a function's name, its kind as in pg_proc.prokind or "o" for an ordered-set aggregate, its
// parameters, and whether it is volatile. A variadic function appears with one and with two further arguments.
const (
	duckDBCatalog = `SELECT DISTINCT function_name, if(function_type = 'aggregate', 'a', 'f'),
		coalesce(array_to_string([coalesce(p, 'ANY') FOR p IN parameter_types] || repeat([varargs], if(varargs IS NULL, 0, n)), ';'), ''),
		coalesce(stability <> 'CONSISTENT', false)
		FROM duckdb_functions(), range(1, 3) r(n) WHERE function_type IN ('scalar', 'aggregate', 'macro') ORDER BY ALL`
	postgresCatalog = `SELECT DISTINCT proname, CASE aggkind WHEN 'o' THEN 'o' ELSE prokind::text END,
		array_to_string(proargtypes::oid[]::regtype[], ';'), provolatile = 'v' OR provolatile = 's' AND pronargs = 0
		FROM pg_proc LEFT JOIN pg_aggregate ON aggfnoid = oid WHERE aggkind IS DISTINCT FROM 'h' AND NOT proretset ORDER BY 1, 2, 3`
)

// functionOperations returns the named functions, with their signatures in both databases.
func (r *runner) functionOperations(ctx context.Context, names []string) ([]*operation, error) {
	byName := map[string]*operation{}
	for _, name := range names {
		byName[name] = &operation{name: name}
	}
	fromDuckDB, err := r.duckDB.query(ctx, duckDBCatalog)
	if err != nil {
		return nil, fmt.Errorf("read DuckDB's catalog: %w", err)
	}
	fromPostgres, err := r.postgres.query(ctx, postgresCatalog)
	if err != nil {
		return nil, fmt.Errorf("read PostgreSQL's catalog: %w", err)
	}
	for database, columns := range [][]column{fromDuckDB, fromPostgres} {
		for i, name := range columns[0].values {
			op := byName[*name]
			parameters := strings.FieldsFunc(*columns[2].values[i], func(c rune) bool { return c == ';' })
			if op == nil || slices.ContainsFunc(parameters, r.isForeign) {
				continue
			}
			op.addSignatures(*columns[1].values[i], parameters)
			op.inPostgres = database == 1
			op.volatile = op.volatile || *columns[3].values[i] == "true"
		}
	}
	var all []*operation
	for _, name := range names {
		op := byName[name]
		if op.signatures == nil { // The parsers handle some functions, such as coalesce.
			op = untyped(name, scalar, name+"({0})", name+"({0}, {1})", name+"({0}, {1}, {2})")
			op.inPostgres = true
		}
		all = append(all, op)
	}
	return all, nil
}

// isForeign reports whether a parameter has a type that Runink lacks, such as money.
func (r *runner) isForeign(parameter string) bool {
	isGeneric := len(parameter) == 1 || slices.Contains([]string{anyType, `"any"`, "anyelement", "anynonarray", "anycompatible"}, parameter)
	return !isGeneric && !slices.ContainsFunc(r.domains, func(d *domain) bool { return d.fits(parameter) })
}

func (op *operation) addSignatures(kind string, parameters []string) {
	var placeholders []string
	for i := range parameters {
		placeholders = append(placeholders, placeholder(i))
	}
	add := func(s shape, rest string) {
		op.signatures = append(op.signatures, signature{values.Value{DuckDB: op.name + rest, Postgres: postgresCall(op.name, rest)}, parameters, s})
	}
	args := strings.Join(placeholders, ", ")
	switch kind {
	case "f":
		add(scalar, "("+args+")")
	case "o":
		last := len(parameters) - 1
		add(aggregate, "("+strings.Join(placeholders[:last], ", ")+") WITHIN GROUP (ORDER BY "+placeholders[last]+")")
	case "w":
		add(window, "("+args+") OVER (PARTITION BY id ORDER BY n)")
	case "a":
		add(aggregate, "("+args+")")
		add(aggregate, "("+args+") FILTER (WHERE n > 2)")
		add(window, "("+args+") OVER (PARTITION BY id ORDER BY n ROWS 1 PRECEDING)")
		if len(parameters) == 1 {
			add(aggregate, "(DISTINCT {0} ORDER BY {0})")
		}
	}
}

// postgresCall spells a call of one of DuckDB's functions for PostgreSQL. rest is the text after the name.
func postgresCall(name, rest string) string {
	switch name {
	case "generate_series": // It returns rows.
		return "ARRAY(SELECT " + name + rest + ")"
	case "list_value", "list_pack", "array_value":
		return "ARRAY[" + strings.Trim(rest, "()") + "]"
	case "mean":
		return "avg" + rest
	case "group_concat", "listagg":
		return "string_agg" + rest
	case "like_escape", "ilike_escape", "not_like_escape", "not_ilike_escape":
		operator := strings.ReplaceAll(strings.TrimSuffix(name, "_escape"), "_", " ")
		return "{0} " + operator + " {1} ESCAPE {2}"
	}
	return name + rest
}
