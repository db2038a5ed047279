package postgres

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/runink/runink/tools/connectortest"
)

// While the stream is stopped, rows are deleted, unique values are swapped, and at last the table is emptied.
func testRereadReplacesRows(t *testing.T, schema *schema) {
	for name, c := range map[string]struct {
		table, query string
		blocks       []string
	}{
		"plain copy": {"id int PRIMARY KEY, n int UNIQUE", "TABLE t", []string{copyToTableC}},
		"filtered":   {"id int PRIMARY KEY, n int", "SELECT * FROM t WHERE n > 1", []string{`@step("filter", where="n > 1")`, copyToTableC}},
		"groups":     {"n int PRIMARY KEY, k int", "SELECT n, count(*) FROM t GROUP BY n", []string{`@step("aggregate", key=[n], k="count()") @parallel(2)`, "UPSERT(c, key=n, name=c)"}},
	} {
		t.Run(name, func(t *testing.T) {
			s := schema.pipelineEnv(t)
			s.dropSlots(t)
			s.exec(t, "DROP TABLE IF EXISTS t, c; CREATE TABLE c ("+c.table+")")
			s.create(t, "id int PRIMARY KEY, n int")
			for _, change := range []string{"INSERT INTO t VALUES (1, 1), (2, 2), (3, 3)", "DELETE FROM t WHERE id = 3; UPDATE t SET n = 3 - n", "DELETE FROM t"} {
				s.exec(t, change)
				r := s.start(append([]string{followTableT}, c.blocks...)...)
				s.awaitEqual(r, c.query, "TABLE c")
				s.exec(t, "INSERT INTO t VALUES (9, 9) ON CONFLICT (id) DO UPDATE SET n = 8")
				s.awaitEqual(r, c.query, "TABLE c")
				r.Stop()
				s.options.Reread = true
			}
		})
	}
}

// The snapshot takes several checkpoints, and the run that has --reread is stopped before it ends.
func testRereadIsOneCommit(t *testing.T, schema *schema) {
	s := schema.pipelineEnv(t)
	s.create(t, "id int PRIMARY KEY, v text")
	s.exec(t, `INSERT INTO t SELECT generate_series(1, 4000), repeat('x', 10000);
		CREATE TABLE c (id int PRIMARY KEY, v text, note text); INSERT INTO c VALUES (0, '', 'stale'), (4000, '', 'kept')`)
	s.options.Reread = true
	r := s.start(followTableT, copyToTableC)
	r.Await("t", 1)
	r.Stop()
	s.want(t, "SELECT count(*) FROM c HAVING count(*) NOT IN (2, 4000)", "")
	s.options.Reread = false
	r = s.start(followTableT, copyToTableC)
	s.awaitEqual(r, "SELECT count(*) FROM t", "SELECT count(*) FROM c")
	r.Stop()
	s.want(t, "SELECT string_agg(note, '') || count(DISTINCT xmin::text) FROM c", "kept1\n")
}

// The replacement must not wait for a pause in the source's changes.
func testRereadOfBusyTable(t *testing.T, schema *schema) {
	s := schema.pipelineEnv(t)
	s.create(t, "id serial PRIMARY KEY")
	s.exec(t, "CREATE TABLE c (id int PRIMARY KEY); INSERT INTO c VALUES (0)")
	s.options.Reread = true
	r := s.start(followTableT, copyToTableC)
	r.Until("the rows are replaced", func() bool {
		s.exec(t, "INSERT INTO t DEFAULT VALUES")
		return s.rows(t, "SELECT min(id) FROM c") == "1\n"
	})
	r.Stop()
}

func testRereadOfFiles(t *testing.T, schema *schema) {
	s := schema.pipelineEnv(t)
	s.exec(t, "CREATE TABLE c (id int PRIMARY KEY); INSERT INTO c VALUES (1)")
	if err := os.WriteFile(filepath.Join(s.dir, "in.csv"), []byte("id\n2\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	s.options.Reread = true
	blocks := []string{`@source("file://*.csv", follow=true, name=t)`, "UPSERT(c, key=id, name=c)", "UPSERT(c, key=id, name=d)"}
	r := s.start(blocks...)
	r.AwaitLog("keeps the sink's earlier rows")
	s.awaitEqual(r, "VALUES (1), (2)", "TABLE c")
	r.Stop()
	s.exec(t, "DELETE FROM c WHERE id = 2")
	r = s.start(blocks[0], "UPSERT(c, key=id, name=c, reread=merge)")
	s.awaitEqual(r, "VALUES (1), (2)", "TABLE c")
	r.Stop()
	r = s.start(blocks[:2]...)
	r.AwaitLog("including rows that others wrote")
	s.awaitEqual(r, "VALUES (2)", "TABLE c")
	r.Stop()
}

func testDiagnosticsOfCopies(t *testing.T, schema *schema) {
	s := schema.pipelineEnv(t)
	s.create(t, "id int PRIMARY KEY, y int, s text")
	query := func(text string) string {
		return "@step(\"sql\")\n\"\"\"\n" + text + "\n\"\"\"\n\n@sink(\"file://out.csv\")"
	}
	for blocks, want := range map[string]string{
		"COPY(c, key=[id, dya])":                                       "no column dya",
		"UPSERT(c, key=id, operation=po)":                              "no column po",
		"COPY(c, key=id, added_columns=more)":                          "no column more",
		"COPY(c, key=id, reread=keep)":                                 "must be replace or merge",
		"COPY(c, key=id, round=yes)":                                   "invalid round",
		`@sink("file://out.csv", reread=merge)`:                        "only to a sink with mode=upsert",
		"UPSERT(c, key=id)":                                            "keeps the rows that are deleted",
		"UPSERT(c, key=[id, op])":                                      "",
		query("SELECT sum(y / 2) AS n FROM t"):                         "drops the remainder",
		query("SELECT sum(y) / count(*) AS n FROM t"):                  "drops the remainder",
		query("SELECT sum(y / 2.0) AS n, sum(div(y, 2)) AS m FROM t"):  "",
		query("SELECT id FROM t ORDER BY y DESC LIMIT 1"):              "nulls sort last",
		query("SELECT rank() OVER (ORDER BY y DESC) AS n FROM t"):      "nulls sort last",
		query("SELECT y FROM t ORDER BY y DESC NULLS LAST, s LIMIT 1"): "",
		query(`SELECT count(*) AS n FROM t WHERE s LIKE 'a\_'`):        "escape character",
		query(`SELECT count(*) AS n FROM t WHERE s SIMILAR TO 'a_'`):   "is a wildcard",
	} {
		got := connectortest.Compile(t, s.dir, s.dsl(followTableT, blocks), "").Diags.Render()
		if !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("%s: got %q, want %q", blocks, got, want)
		}
	}
}
