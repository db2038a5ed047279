package postgres

import (
	"strings"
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

// longNumbers creates a table t whose column n fits no decimal, and a table c with the same columns.
func (s *schema) longNumbers(t *testing.T) *pipelineEnv {
	env := s.pipelineEnv(t)
	env.options.State = ""
	s.create(t, "id int PRIMARY KEY, n numeric, at timestamptz DEFAULT '2020-01-01Z'")
	s.exec(t, `DROP TABLE IF EXISTS c; CREATE TABLE c (id int PRIMARY KEY, n numeric, at timestamptz, r int, window_start timestamptz, window_end timestamptz);
		INSERT INTO t SELECT id, n FROM unnest('{9, 10.5, 1e60, -1, -1.5, -10, 0, 0.05, 1e-50, -0.5, 9.00, NULL}'::numeric[]) WITH ORDINALITY u(n, id)`)
	return env
}

func testBatchOrdersNumericText(t *testing.T, schema *schema) {
	s := schema.longNumbers(t)
	s.exec(t, "INSERT INTO t VALUES (21, 'NaN'), (22, 'Infinity'), (23, '-Infinity')")
	for _, c := range [][2]string{
		{`@step("window", by=[n], r="rank()")`, "SELECT id, n, rank() OVER (ORDER BY n) FROM t"},
		{`@step("window", by=[id], m="min(n)") @step("derive", n="m") @step("select", except=[m])`, "SELECT id, min(n) OVER (ORDER BY id), NULL FROM t"},
		{`@step("sort", by=["-n"]) @parallel(2) @step("limit", n=4)`, "SELECT id, n, NULL FROM t ORDER BY n DESC NULLS LAST LIMIT 4"},
		{`@step("top", n=3, by=[n], name=low)` + "\n\n" + sqlStep("SELECT * FROM low"), "SELECT id, n, NULL FROM t ORDER BY n LIMIT 3"},
		{`@step("top", n=3, by=[n], name=low) @step("join", from=t, with=low, on=id) @step("derive", n="low_n") @step("select", fields=[id, n])`, "SELECT id, n, NULL FROM t ORDER BY n LIMIT 3"},
		{`@step("aggregate", key=[], n="max(n, where=id < 20)", id="min_by(id, n) + 1", r="first(id, by=[-n], where=id < 3)")`, "SELECT 24, 1e60, 2"},
		{`@step("aggregate", key=[], n="percentile_disc(n, 0.1)", id="count()")`, "SELECT 15, -10, NULL"},
		{`@step("aggregate", key=[id], n="max(n)") @step("top", n=2, by=[n])`, "SELECT id, n, NULL FROM t ORDER BY n LIMIT 2"},
	} {
		s.exec(t, "TRUNCATE c")
		err := s.runBatch(followTableT, strings.ReplaceAll(c[0], " @step", "\n\n@step"), "UPSERT(c, key=id)")
		sorted := func(query string) string { return s.rows(t, "SELECT q::text FROM ("+query+") q ORDER BY 1") }
		if got, want := sorted("SELECT id, n, r FROM c"), sorted(c[1]); err != nil || got != want {
			t.Errorf("%s: got %s and the error %v, want %s", c[0], got, err, want)
		}
	}
}

func testWindowsOrderNumericText(t *testing.T, schema *schema) {
	for _, step := range []string{`@step("aggregate", name=w, key=[], n="max(n)", id="max_by(id, n)")`, `@step("top", name=w, n=1, by=["-n"])`} {
		s := schema.longNumbers(t)
		s.exec(t, "INSERT INTO t VALUES (20, 1, '2020-02-01Z')")
		r := s.start(followTableT, `@step("filter", where="op == 'insert'")`, `@step("select", except=[op])`, step+" @window(tumbling=1h, time=at, jump=off)",
			"UPSERT(c, key=id, name=c)", `UPSERT(c, key=id, name=late, from="w.late")`)
		s.awaitEqual(r, "SELECT id, n FROM c", "SELECT 3, 1e60")
		s.exec(t, "INSERT INTO t VALUES (21, 2)")
		s.awaitEqual(r, "SELECT id FROM c", "VALUES (3), (21)")
		r.Stop()
	}
}

func testNumericGainsDigits(t *testing.T, schema *schema) {
	const query = "SELECT 1 AS id, sum(n) AS total, sum(pieces) AS pieces FROM t"
	for _, first := range []string{"SELECT", "INSERT INTO t VALUES (1, 10, 1, 1)", "INSERT INTO t VALUES (1, 10.5, 1, 1.5)"} {
		s := schema.pipelineEnv(t)
		s.create(t, "id int PRIMARY KEY, n numeric, pieces numeric, unused numeric")
		s.exec(t, "DROP TABLE IF EXISTS c; CREATE TABLE c (id int PRIMARY KEY, total numeric, pieces int)")
		for _, statement := range []string{first, "INSERT INTO t VALUES (2, 0.123456789, 2, 0.125), (3, 1e25, 3, 1); DELETE FROM t WHERE id = 1"} {
			s.exec(t, statement)
			r := s.start(followTableT, sqlStep(query), "UPSERT(c, key=id, name=c)")
			s.awaitEqual(r, query, "SELECT id, trim_scale(total), pieces FROM c")
			r.Stop()
		}
	}
}

// More decimal places must not change text or identifiers, or make products overflow.
func testNumericStaysNarrow(t *testing.T, schema *schema) {
	s := schema.pipelineEnv(t)
	s.create(t, "id int PRIMARY KEY, n numeric")
	s.exec(t, "INSERT INTO t VALUES (1, 10)")
	for _, step := range []string{
		sqlStep("SELECT count(*) FROM t WHERE n::text = '10'"), sqlStep("SELECT max(concat('n', n)) FROM t"), sqlStep("SELECT sum(n * n * n) FROM t"),
		sqlStep("SELECT n, count(*) FROM t GROUP BY n"), `@step("cast", n="string")` + "\n\n" + `@step("aggregate", key=[id], m="max(n)")`,
	} {
		if got := connectortest.Compile(t, s.dir, s.dsl(followTableT, step, `@sink("file://out.jsonl")`), "").Diags.Render(); !strings.Contains(got, "inferred as int64") {
			t.Errorf("%s: diagnostics = %q, want a warning about the type", step, got)
		}
	}
}
