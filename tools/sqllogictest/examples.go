package main

import (
	"context"
	"fmt"
)

// Functions such as random and sleep_ms have no fixed result, or have side effects. The order of list_distinct is unspecified.
const listExamples = `SELECT min(function_name), example
	FROM duckdb_functions(), unnest(examples) e(example)
	WHERE function_type = 'scalar' AND stability = 'CONSISTENT' AND example <> '' AND example NOT LIKE '%_distinct(%'
	GROUP BY example ORDER BY ALL`

// runExamples runs the examples of the scalar functions in DuckDB's catalog.
func (r *runner) runExamples(ctx context.Context) error {
	examples, err := r.db.Query(listExamples)
	if err != nil {
		return err
	}
	for _, row := range examples.Rows {
		if !r.sample() {
			continue
		}
		function := *row[0]
		query := "SELECT " + *row[1]
		want, err := r.db.Query(query)
		if isRefusal(err) { // Some examples are only sketches.
			r.count(function, query, skipped, "")
			continue
		}
		if err != nil {
			return fmt.Errorf("%s: %w", query, err)
		}
		v, detail := r.compare(ctx, &record{sql: query}, want.Rows)
		r.count(function, query, v, detail)
	}
	return nil
}
