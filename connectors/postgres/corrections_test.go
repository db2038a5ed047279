package postgres

import (
	"strings"
	"testing"
)

// testCorrections covers what the random trials with bad values do not generate.
func testCorrections(t *testing.T, schema *schema) {
	const year = `@step("derive", n="at == nil ? n : year(at)")`
	for name, c := range map[string]struct{ setup, step, bad, corrections string }{
		"many rows":      {bad: "INSERT INTO t SELECT generate_series(3, 300), 99999", corrections: "UPDATE t SET n = 0 WHERE n > 9"},
		"foreign key":    {setup: "ALTER TABLE c ADD FOREIGN KEY (n) REFERENCES c", bad: "UPDATE t SET n = 99999", corrections: "DELETE FROM t WHERE id = 2; UPDATE t SET n = 1"},
		"moved values":   {setup: "ALTER TABLE c ADD UNIQUE (n)", bad: "UPDATE t SET n = 99999 WHERE id = 1", corrections: "UPDATE t SET n = 7 WHERE id = 1; UPDATE t SET n = 1 WHERE id = 2; UPDATE t SET n = 2 WHERE id = 1"},
		"released value": {setup: "ALTER TABLE c ADD UNIQUE (n)", bad: "UPDATE t SET n = 99999 WHERE id = 2", corrections: "UPDATE t SET n = 2 WHERE id = 1; UPDATE t SET n = 7 WHERE id = 2"},
		"swapped values": {setup: "ALTER TABLE c ADD UNIQUE (n)", bad: "UPDATE t SET n = 99999 WHERE id = 2; UPDATE t SET n = 2 WHERE id = 1; UPDATE t SET n = 1 WHERE id = 2", corrections: "UPDATE t SET n = 7 WHERE id = 2"},
		"truncate":       {bad: "UPDATE t SET at = 'x'", setup: "ALTER TABLE t ALTER at TYPE text", corrections: "TRUNCATE t; INSERT INTO t VALUES (1, 5)"},
		"condition":      {step: year + "\n\n" + `@step("filter", where="(k ?? 0) < 9")`, bad: "UPDATE t SET at = 'infinity'", corrections: "UPDATE t SET at = NULL, k = 8 * id - 7; DELETE FROM t WHERE k = 9"},
		"needed column":  {step: `@step("derive", n="n + 0 % n")`, bad: "UPDATE t SET n = 0; UPDATE t SET k = 1; UPDATE t SET k = NULL", corrections: "DELETE FROM t; INSERT INTO t VALUES (2, 3)"},
	} {
		t.Run(name, func(t *testing.T) {
			s := schema.pipelineEnv(t)
			s.create(t, "id int PRIMARY KEY, n int, at timestamptz, k int")
			s.exec(t, "DROP TABLE IF EXISTS c; CREATE TABLE c (id int PRIMARY KEY, n smallint, at timestamptz, k int); INSERT INTO t VALUES (1, 1), (2, 2);"+c.setup)
			r := s.start(followTableT, c.step, copyToTableC)
			r.Await("c", 2)
			s.exec(t, c.bad)
			r.AwaitFailure("the row has")
			s.start(followTableT, c.step, copyToTableC).AwaitFailure("the row has")
			if got := s.rows(t, "SELECT string_agg(n::text, ' ' ORDER BY id) FROM c"); got != "1 2\n" {
				t.Errorf("the copy has %q while a row is rejected", got)
			}
			for statement := range strings.SplitSeq(c.corrections, ";") {
				s.exec(t, statement)
			}
			r = s.start(followTableT, c.step, copyToTableC)
			s.awaitEqual(r, "SELECT id, n, k FROM t", "SELECT id, n, k FROM c")
			r.Stop()
		})
	}
	t.Run("dead letters", func(t *testing.T) { testDeadLettersPreventHolding(t, schema) })
}

// The changes after a rejected delete would be repeated, and row 3 would become a dead letter twice.
func testDeadLettersPreventHolding(t *testing.T, schema *schema) {
	s := schema.pipelineEnv(t)
	s.create(t, "id int PRIMARY KEY, n int, k int")
	s.exec(t, "DROP TABLE IF EXISTS c; CREATE TABLE c (LIKE t INCLUDING ALL); INSERT INTO t VALUES (1, 1, 1)")
	r := s.start(followTableT,
		`@step("derive", n="(n ?? 1) + 0 % (n ?? 1)", name=failing)`,
		`@step("derive", k="(k ?? 1) + 0 % (k ?? 1)", on_error=dlq)`,
		copyToTableC)
	r.Await("c", 1)
	s.exec(t, "UPDATE t SET n = 0; DELETE FROM t; INSERT INTO t VALUES (3, 3, 0)")
	r.AwaitFailure("step failing")
}
