package main

import (
	"testing"

	"github.com/runink/runink/tools/connectortest"
)

// With types=, the values that the table holds at the first run must not limit the later ones. An empty table
// must also keep its columns when its first rows arrive between two runs.
func testSumOfUnconstrainedNumeric(t *testing.T, schema *schema) {
	const query = "SELECT 1 AS id, sum(n) AS total FROM t"
	blocks := []string{`FOLLOW(t, name=t, types=["n=decimal(38,3)"])`, sqlStep(query), "UPSERT(c, key=id, name=c)"}
	for _, first := range []string{"SELECT", "INSERT INTO t VALUES (1, 10)", "INSERT INTO t VALUES (1, 10.5)"} {
		s := schema.pipelineEnv(t)
		s.create(t, "id int PRIMARY KEY, n numeric")
		s.exec(t, "DROP TABLE IF EXISTS c; CREATE TABLE c (id int PRIMARY KEY, total numeric)")
		for _, statement := range []string{first, "INSERT INTO t VALUES (2, 0.125), (3, 1e25); DELETE FROM t WHERE id = 1"} {
			s.exec(t, statement)
			if got := connectortest.Compile(t, s.dir, s.dsl(blocks...), "").Diags.Render(); got != "" {
				t.Fatal(got)
			}
			r := s.start(blocks...)
			s.awaitEqual(r, query, "SELECT id, trim_scale(total) FROM c")
			r.Stop()
		}
	}
}

func testOrderOfNumericText(t *testing.T, schema *schema) {
	for typ, step := range map[string]string{
		"numeric":       `@step("aggregate", key=[], id="max_by(id, n)")`,
		"numeric(50,2)": `@step("top", n=1, by=["-n"])`,
		"money":         `@step("aggregate", key=[], id="last(id, by=[n])")`,
	} {
		s := schema.pipelineEnv(t)
		s.create(t, "id int PRIMARY KEY, n "+typ)
		s.exec(t, "DROP TABLE IF EXISTS c; CREATE TABLE c (id int PRIMARY KEY)")
		for _, statement := range []string{"INSERT INTO t VALUES (1, 9), (2, 10.5), (3, 100)", "DELETE FROM t WHERE id = 3"} {
			r := s.start(followTableT, step, `@step("select", fields=[id])`, "UPSERT(c, key=id)")
			s.exec(t, statement)
			s.awaitEqual(r, "TABLE c", "SELECT id FROM t ORDER BY n DESC LIMIT 1")
			r.Stop()
		}
	}
}
