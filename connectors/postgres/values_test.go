package postgres

import (
	"strings"
	"testing"

	"github.com/runink/runink/tools/connectortest"
)

func testJSONNull(t *testing.T, schema *schema) {
	const counts = "SELECT id, count(j) AS n FROM t GROUP BY id"
	for query, blocks := range map[string][]string{
		"TABLE t":         {followTableT, copyToTableC},
		"SELECT * FROM t": {"FOLLOW(t, keep_rows=true)", copyToTableC},
		counts:            {followTableT, sqlStep(counts), "UPSERT(c, key=id, name=c)"},
	} {
		s := schema.pipelineEnv(t)
		s.create(t, "id int PRIMARY KEY, j jsonb, k json NOT NULL")
		s.exec(t, "DROP TABLE IF EXISTS c; CREATE TABLE c AS "+query+`; ALTER TABLE c ADD PRIMARY KEY (id);
			INSERT INTO t VALUES (1, 'null', 'null'), (2, NULL, '"null"'), (3, '{"runink.json":null}', '{"runink.json":null}')`)
		r := s.start(blocks...)
		s.awaitEqual(r, query, "TABLE c")
		s.exec(t, "UPDATE t SET j = CASE WHEN id > 1 THEN jsonb 'null' END")
		s.awaitEqual(r, query, "TABLE c")
		r.Stop()
	}
}

// Table c has the source's types, and table d stores the same values as JSON.
func testNestedValues(t *testing.T, schema *schema) {
	s := schema.pipelineEnv(t)
	s.exec(t, `CREATE TYPE pair AS (a int[], j jsonb); CREATE TABLE t (id serial PRIMARY KEY, a int[], j jsonb[], p pair);
		CREATE TABLE c (LIKE t INCLUDING ALL); CREATE TABLE d (id int PRIMARY KEY, a jsonb, j jsonb, p jsonb)`)
	for range 2 { // the snapshot, and then the log
		s.exec(t, `INSERT INTO t (a, j, p) VALUES ('[0:1]={1,2}', '{[1],[2]}', ('[5:5]={1}', '1')), ('{1}', '{[1],"null",NULL}', (NULL, 'null')), (NULL, '{}', NULL)`)
		r := s.start(followTableT, copyToTableC, "COPY(d, key=id, name=d)")
		s.awaitEqual(r, "TABLE t", "TABLE c")
		s.awaitEqual(r, "SELECT id, to_jsonb(a), to_jsonb(j), to_jsonb(p) FROM t", "TABLE d")
		r.Stop()
	}
	source := `@source("postgres://` + s.address + `/postgres", name=t, `
	for name, blocks := range map[string]string{
		"table": source + "table=" + s.name + ".t)",
		"query": source + `query="TABLE ` + s.name + `.t")` + "\n\n" + `@step("sort", by=[id])`,
		"SQL":   source + "table=" + s.name + ".t)\n\n" + sqlStep("SELECT * FROM t WHERE id > 0"),
	} {
		s.exec(t, "TRUNCATE c, d")
		_, batch, _ := strings.Cut(s.dsl(blocks, "UPSERT(c, key=id, name=c)", "UPSERT(d, key=id, name=d)"), "\n")
		if _, err := connectortest.Run(t, s.dir, batch); err != nil {
			t.Fatalf("batch copy of %s: %v", name, err)
		}
		got := s.rows(t, "SELECT c::text, d::text FROM c JOIN d USING (id) ORDER BY id")
		if want := s.rows(t, "SELECT t::text, (id, to_jsonb(a), to_jsonb(j), to_jsonb(p))::text FROM t ORDER BY id"); got != want {
			t.Errorf("batch copy of %s:\n%swant\n%s", name, got, want)
		}
	}
}

func testCollations(t *testing.T, schema *schema) {
	s := schema.pipelineEnv(t)
	s.exec(t, `CREATE COLLATION caseless (provider = icu, locale = 'und-u-ks-level2', deterministic = false); CREATE TYPE size AS ENUM ('small', 'large');
		CREATE TABLE t (id int PRIMARY KEY, plain text, ci text COLLATE caseless, sorted varchar COLLATE "und-x-icu", e size, i interval, padded char(4), u uuid)`)
	for step, want := range map[string]string{
		`@step("aggregate", key=[sorted, e, padded], a="max(plain)", b="min(u)")`:      "",
		`@step("aggregate", key=[ci], n="count()")`:                                    "error",
		`@step("aggregate", key=[id], n="count_distinct(i)")`:                          "",
		`@step("aggregate", key=[id], n="max(sorted)")`:                                "error",
		`@step("top", n=1, by=["-e"])`:                                                 "error",
		`@step("filter", where="padded == 'ab'")`:                                      "warning",
		`@step("filter", where="trim(padded) == 'ab'")`:                                "",
		`@step("derive", x="1") @quality("duplicateValues", column=ci)`:                "warning",
		`@step("derive", x="1") @quality("invalidValues", column=ci, validValues=[a])`: "warning",
		`@step("top", n=1, by=[id]) @quality("range", column=sorted, min=a)`:           "error",
		`@step("derive", x="1") @quality("nullValues", column=ci)`:                     "",
		sqlStep("SELECT max(e::text) FROM t WHERE padded = 'ab'"):                      "",
	} {
		got := connectortest.Compile(t, s.dir, s.dsl(followTableT, step, `@sink("file://out.jsonl")`), "").Diags.Render()
		if want == "" && got != "" || want != "" && (!strings.Contains(got, want+"[") || !strings.Contains(got, "collation=binary")) {
			t.Errorf("%s: want %q, got\n%s", step, want, got)
		}
	}
}
