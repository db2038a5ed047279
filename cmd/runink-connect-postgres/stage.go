package main

import (
	"context"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"
)

// staging is a table that nobody else sees, and that ends with the transaction.
const staging = "pg_temp.runink_staged"

func stage(ctx context.Context, c *pgx.Conn, columns []column) error {
	defined := make([]string, len(columns))
	for i, x := range columns {
		defined[i] = x.staged()
	}
	_, err := c.Exec(ctx, "CREATE TABLE "+staging+" ("+strings.Join(defined, ", ")+") ON COMMIT DROP")
	return err
}

// merge returns the statement that brings staged rows into their table.
func merge(t *table, at *place, columns []column) string {
	var names, values, changes []string
	for _, x := range columns {
		name := quote(x.name)
		names, values = append(names, name), append(values, x.value())
		if !slices.Contains(at.key, x.name) && !x.identity { // UPDATE cannot set one
			changes = append(changes, name+" = EXCLUDED."+name)
		}
	}
	insert := "INSERT INTO " + t.name() + " (" + strings.Join(names, ", ") + ") OVERRIDING SYSTEM VALUE SELECT "
	from := strings.Join(values, ", ") + " FROM " + staging
	if at.mode != modeUpsert {
		return insert + from
	}
	keys := make([]string, len(at.key))
	for i, k := range at.key {
		keys[i] = quote(k)
	}
	key, action := strings.Join(keys, ", "), "NOTHING"
	if len(changes) > 0 {
		action = "UPDATE SET " + strings.Join(changes, ", ")
	}
	// Of several rows with one key the last one counts. A new table has its rows in the order of ctid.
	return insert + "DISTINCT ON (" + key + ") " + from + " ORDER BY " + key + ", ctid DESC ON CONFLICT (" + key + ") DO " + action
}
