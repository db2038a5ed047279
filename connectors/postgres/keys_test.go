package postgres

import (
	"strings"
	"testing"
)

func testDeferrableKey(t *testing.T, schema *schema) {
	s := schema.pipelineEnv(t)
	s.create(t, "id int PRIMARY KEY DEFERRABLE INITIALLY DEFERRED, v text")
	s.exec(t, "CREATE TABLE c (id int PRIMARY KEY, v text); INSERT INTO t VALUES (1, 'a'), (2, 'b'), (3, NULL)")
	r := s.start(followTableT, copyToTableC)
	for _, transaction := range []string{
		"SELECT",
		"UPDATE t SET id = id + 1",
		"UPDATE t SET id = 6 - id; UPDATE t SET v = v || '!'",
		"INSERT INTO t VALUES (3, 'new'); DELETE FROM t WHERE v = 'b!'",
		"INSERT INTO t VALUES (3, 'brief'), (8, 'z'); DELETE FROM t WHERE v = 'brief'",
	} {
		s.exec(t, transaction)
		s.awaitEqual(r, "TABLE t", "TABLE c")
	}
	r.Stop()
}

func testNullKeys(t *testing.T, schema *schema) {
	s := schema.pipelineEnv(t)
	s.create(t, "id int PRIMARY KEY, k text, v int")
	s.exec(t, `CREATE TABLE c (id int, k text, v int, UNIQUE (id, k)); CREATE TABLE d (id int, k text, v int, UNIQUE NULLS NOT DISTINCT (id, k));
		CREATE TABLE counts (k text UNIQUE, n int); INSERT INTO t VALUES (1, NULL, 1), (2, 'b', 2), (3, NULL, 3)`)
	r := s.start(followTableT, "COPY(c, key=[id, k], name=c)", "COPY(d, key=[id, k], name=d, from=t)",
		`@step("filter", where="op == 'insert'", from=t)`, `@step("aggregate", key=[k], n="count()", ttl=forever)`, "UPSERT(counts, key=k, name=counts)")
	s.awaitEqual(r, "SELECT k, count(*) FROM t GROUP BY k", "TABLE counts")
	for _, statement := range []string{
		"SELECT", "DELETE FROM t WHERE id = 1", "UPDATE t SET v = v + 1", "UPDATE t SET k = CASE WHEN k IS NULL THEN 'x' END",
	} {
		s.exec(t, statement)
		s.awaitEqual(r, "TABLE t", "TABLE c")
		s.awaitEqual(r, "TABLE t", "TABLE d")
	}
	s.exec(t, "INSERT INTO t VALUES (4, NULL, 4)")
	s.awaitEqual(r, "VALUES (3)", "SELECT n FROM counts WHERE k IS NULL")
	r.Stop()
}

func testRenamedSourceLeavesSlot(t *testing.T, schema *schema) {
	s := schema.pipelineEnv(t)
	s.create(t, "id int")
	s.exec(t, "INSERT INTO t VALUES (1)")
	const file = `@sink("file://out.csv")`
	r := s.start(followTableT, file)
	r.Await("t", 1)
	r.Stop()
	s.options.Dropped = []string{"t"}
	r = s.start("FOLLOW(t, name=u)", file)
	r.AwaitLog("no longer has the source t at postgres://")
	r.Await("u", 1)
	r.Stop()
	s.options.Dropped, s.options.Reread = nil, true
	r = s.start("FOLLOW(t, name=v)", file)
	r.AwaitLog("no longer has the source u at postgres://")
	r.Await("v", 1)
	r.Stop()
}

func testStartWithoutState(t *testing.T, schema *schema) {
	s := schema.pipelineEnv(t)
	s.create(t, "id int PRIMARY KEY, n int")
	s.exec(t, "CREATE TABLE c (n int PRIMARY KEY, k int)")
	for i, warns := range []bool{false, true, false} {
		s.exec(t, "INSERT INTO t SELECT count(*), 1 FROM t")
		s.options.State, s.options.Reread = t.TempDir(), i == 2
		r := s.start(followTableT, `@step("aggregate", key=[n], k="count()")`, "UPSERT(c, key=n, name=c)")
		s.awaitEqual(r, "SELECT n, count(*) FROM t GROUP BY n", "TABLE c")
		r.Stop()
		if strings.Contains(r.Log(), "rows from before this stream") != warns {
			t.Errorf("run %d logged %q; want a warning: %t", i, r.Log(), warns)
		}
	}
}
