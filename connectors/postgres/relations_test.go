package postgres

import (
	"fmt"
	"strings"
	"testing"

	"github.com/runink/runink/tools/connectortest/viewtest"
)

func testRelations(t *testing.T, s *schema) {
	db := viewtest.Server{
		Relational: s.database, Endpoint: s.endpoint(), Schema: s.name,
		Exec: func(statement string) { s.exec(t, statement) }, Values: func(query string) string { return s.rows(t, query) },
	}
	db.Run(t, "SELECT a, to_json(x)::text AS b FROM $T x", "~SELECT n AS a, m AS b FROM $T x (m, n)", "~SELECT u AS a, a AS b FROM $T, unnest(ARRAY[b]) u")
	var wide []string
	for i := range 40 {
		wide = append(wide, fmt.Sprint("c", i))
	}
	s.exec(t, `SET search_path = relations; CREATE TABLE top (a int, b text) PARTITION BY LIST (a);
		CREATE TABLE middle PARTITION OF top FOR VALUES IN (1) PARTITION BY LIST (a); CREATE TABLE leaf PARTITION OF middle DEFAULT;
		CREATE TABLE sibling PARTITION OF top DEFAULT; CREATE TABLE second (b text); CREATE TABLE child (c int) INHERITS (people, second);
		CREATE MATERIALIZED VIEW "Odd (name" (k, "E Mail") AS TABLE leaf; CREATE VIEW series AS SELECT a, n FROM people, generate_series(1, 2) n;
		CREATE VIEW wide AS SELECT b AS `+strings.Join(wide, ", b AS ")+` FROM people;
		CREATE ROLE analyst LOGIN PASSWORD 'secret'; ALTER ROLE analyst SET search_path = relations; GRANT USAGE ON SCHEMA relations TO analyst;
		GRANT SELECT ON top, leaf, sibling, second, child, "Odd (name", series, wide, v1_0 TO analyst`)
	db.Endpoint.Auth = "analyst:secret"
	for _, c := range []struct{ marked, read, want string }{
		{"top", "leaf", "b"},
		{"leaf", "top", "b"},
		{"leaf", "sibling", ""},
		{"people", "child", "b"},
		{"people", "second", "b"},
		{"top", `"Odd (name"`, "E Mail"},
		{"people", "series", ""},
		{"people", "wide", strings.Join(wide, " ")},
		{"people", "V1_0", "a"},
		{"v1", "v1_0", "b"},
	} {
		for option, value := range map[string]string{"table": c.read, "query": "SELECT * FROM " + c.read} {
			if got := db.Marked(t, c.marked, option, value); got != c.want {
				t.Errorf("with a mark in %s, %s has marks on %q, want %q", c.marked, value, got, c.want)
			}
		}
	}
}
