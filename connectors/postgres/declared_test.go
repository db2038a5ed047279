package postgres

import (
	"strings"
	"testing"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/tools/connectortest"
)

func testArraysCountFromOne(t *testing.T, schema *schema) {
	const query = "SELECT id, a[1] AS a, b[1][1] AS b, n[1]::float8 AS n, d[1] AS d, f[1] * 4000000000000000000 AS f FROM t"
	s := schema.pipelineEnv(t)
	s.exec(t, `CREATE DOMAIN amount AS int; CREATE TABLE t (id int PRIMARY KEY, a int[], b int[], n numeric[], d amount[], f float8[]);
		INSERT INTO t VALUES (1, '{10,20}', '{{1,2},{3,4}}', '{1.5,NULL}', '{7,NULL}', '{4,2}'), (2, '{30,NULL}', '{{5}}', '{2}', '{}', '{8}');
		CREATE TABLE c AS `+query+" LIMIT 0; ALTER TABLE c ADD PRIMARY KEY (id)")
	blocks := []string{followTableT, sqlStep(query), "UPSERT(c, key=id, name=c)"}
	if err := s.runBatch(blocks...); err != nil {
		t.Fatal(err)
	}
	if got, want := s.rows(t, "TABLE c ORDER BY id"), s.rows(t, query); got != want {
		t.Errorf("got\n%swant\n%s", got, want)
	}
	s.exec(t, "TRUNCATE c")
	r := s.start(blocks...)
	s.awaitEqual(r, query, "TABLE c")
	r.Stop()
}

// The values that a table has at first must not limit the later ones.
func testLaterValues(t *testing.T, schema *schema) {
	const query = "SELECT id, s[2] AS s, l[1] AS l, f > 2 AS f FROM t"
	const plainRow = "INSERT INTO t VALUES (1, '{a,b}', '{1,2}', 1)"
	for _, first := range []string{plainRow, "SELECT"} {
		s := schema.pipelineEnv(t)
		s.create(t, "id int PRIMARY KEY, s text[], l float8[], f float8")
		s.exec(t, "DROP TABLE IF EXISTS c; CREATE TABLE c AS "+query+"; ALTER TABLE c ADD PRIMARY KEY (id)")
		for _, statement := range []string{first, "INSERT INTO t VALUES (2, '{NULL,x}', '{1.5,NaN,NULL}', 'Infinity')", "DELETE FROM t WHERE id = 2"} {
			s.exec(t, statement)
			r := connectortest.Start(t, s.dir, s.dsl(followTableT, sqlStep(query), "UPSERT(c, key=id, name=c)"), s.options)
			s.awaitEqual(r, query, "TABLE c")
			r.Stop()
		}
	}
}

func testSuggestedCopy(t *testing.T, schema *schema) {
	const columns = `"id" integer, "d" date, "at" timestamp, "clock" time, "u" uuid, "l" real[]`
	s := schema.pipelineEnv(t)
	s.create(t, columns+", PRIMARY KEY (id)")
	err := connectortest.Start(t, s.dir, s.dsl(followTableT, copyToTableC), s.options).AwaitFailure("does not exist")
	if hint := errs.HintOf(err); !strings.Contains(hint, columns) {
		t.Errorf("the hint is %q, want the columns %s", hint, columns)
	}
}

// The log still has the bad value when the run is restarted.
func testCorrectedValue(t *testing.T, schema *schema) {
	const query = "SELECT 1 AS id, sum(n + code::int) AS total, count(day) AS days, max(r::float8) AS r FROM t"
	s := schema.pipelineEnv(t)
	s.create(t, "id int PRIMARY KEY, n numeric DEFAULT 10, code text DEFAULT '1', day date DEFAULT '2024-01-01', r real DEFAULT 0.5")
	s.exec(t, "INSERT INTO t VALUES (1), (2), (3); CREATE TABLE c (id int PRIMARY KEY, total numeric, days int, r float8)")
	start := func() *connectortest.Running {
		return connectortest.Start(t, s.dir, s.dsl(followTableT, sqlStep(query), "UPSERT(c, key=id, name=c)"), s.options)
	}
	const result = "SELECT id, trim_scale(total), days, r FROM c"
	r := start()
	s.awaitEqual(r, query, result)
	for _, c := range []struct{ damage, correction string }{
		{"UPDATE t SET n = n / 3", "UPDATE t SET n = round(n, 2)"},
		{"UPDATE t SET code = 'x'", "UPDATE t SET code = '2'"},
		{"ALTER TABLE t ALTER r TYPE float8; UPDATE t SET r = 0.123456789", "UPDATE t SET r = 0.25"},
		{"UPDATE t SET day = '20000-01-01' WHERE id < 3", "DELETE FROM t"},
	} {
		published := s.rows(t, result)
		s.exec(t, c.damage)
		t.Log(r.AwaitFailure("the row has "))
		s.exec(t, c.correction+" WHERE id = 1")
		t.Log(start().AwaitFailure("the row has "))
		if got := s.rows(t, result); got != published {
			t.Errorf("%s: published %s without the rejected rows", c.damage, got)
		}
		s.exec(t, c.correction+" WHERE id > 1")
		r = start()
		s.awaitEqual(r, query, result)
	}
	r.Stop()
}
