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
	const sink = "COPY(c, key=id, name=c, reread=replace)"
	r := s.start(followTableT, sink)
	r.Await("t", 1)
	r.Stop()
	s.want(t, "SELECT count(*) FROM c HAVING count(*) NOT IN (2, 4000)", "")
	s.options.Reread = false
	r = s.start(followTableT, sink)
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
	r := s.start(followTableT, "COPY(c, key=id, name=c, reread=replace)")
	r.Until("the rows are replaced", func() bool {
		s.exec(t, "INSERT INTO t DEFAULT VALUES")
		return s.rows(t, "SELECT min(id) FROM c") == "1\n"
	})
	r.Stop()
}

func testRereadOfFiles(t *testing.T, schema *schema) {
	s := schema.pipelineEnv(t)
	s.exec(t, "CREATE TABLE c (id int PRIMARY KEY); INSERT INTO c VALUES (1)")
	write := func(text string) {
		if err := os.WriteFile(filepath.Join(s.dir, "in.csv"), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	const source, sink = `@source("file://*.csv", follow=true, name=t)`, "UPSERT(c, key=id, name=c)"
	write("id\n2\n")
	s.options.Reread = true
	r := s.start(source, sink)
	s.awaitEqual(r, "VALUES (1), (2)", "TABLE c")
	r.Stop()
	write("id\n3\n")
	s.start(source, sink).AwaitFailure("may come from files or messages that source t no longer has")
	s.want(t, "TABLE c ORDER BY id", "1\n2\n")
	s.options.Reread = false
	r = s.start(source, "UPSERT(c, key=id, name=c, reread=merge)")
	s.awaitEqual(r, "VALUES (1), (2), (3)", "TABLE c")
	r.Stop()
	s.options.Reread = true
	r = s.start(source, sink, "UPSERT(c, key=id, name=d)")
	r.AwaitLog("keeps the sink's earlier rows")
	r.Stop()
	r = s.start(source, "UPSERT(c, key=id, name=c, reread=replace)")
	r.AwaitLog("including rows that others wrote")
	s.awaitEqual(r, "VALUES (3)", "TABLE c")
	r.Stop()
}

// Row 99 is another writer's. It survives a new snapshot, --reread and TRUNCATE, which all delete the stream's own rows.
func testOtherWritersRowsStay(t *testing.T, schema *schema) {
	s := schema.pipelineEnv(t)
	s.create(t, "id int PRIMARY KEY, n int")
	s.exec(t, "ALTER TABLE t REPLICA IDENTITY FULL; INSERT INTO t VALUES (1, 1), (2, 2), (3, 3); CREATE TABLE c (id int PRIMARY KEY, n bigint)")
	const want = "TABLE t UNION VALUES (99, 0)"
	r := s.start(followTableT, copyToTableC)
	s.awaitEqual(r, "TABLE t", "TABLE c")
	s.exec(t, "INSERT INTO c VALUES (99, 0); ALTER TABLE t ALTER n TYPE bigint USING n + 1")
	s.awaitEqual(r, want, "TABLE c")
	r.Stop()
	s.exec(t, "DELETE FROM t WHERE id = 2")
	s.options.Reread = true
	r = s.start(followTableT, copyToTableC)
	s.awaitEqual(r, want, "TABLE c")
	s.exec(t, "DELETE FROM t WHERE id = 3")
	s.awaitEqual(r, want, "TABLE c")
	s.exec(t, "INSERT INTO c VALUES (3, 0); TRUNCATE t")
	s.awaitEqual(r, "VALUES (3, 0), (99, 0)", "TABLE c")
	r.Stop()
	s.want(t, "SELECT count(*) FROM runink_keys WHERE key <> ''", "0\n")
}

// A sink with reread=replace records no claims, like those of release 0.5.
func testRowsOfUnknownWriters(t *testing.T, schema *schema) {
	s := schema.pipelineEnv(t)
	s.create(t, "id int PRIMARY KEY")
	s.exec(t, "INSERT INTO t VALUES (1), (2); CREATE TABLE c (LIKE t INCLUDING ALL)")
	r := s.start(followTableT, "COPY(c, key=id, name=c, reread=replace)")
	s.awaitEqual(r, "TABLE t", "TABLE c")
	r.Stop()
	s.exec(t, "INSERT INTO t VALUES (3)")
	s.options.Reread = true
	r = s.start(followTableT, copyToTableC)
	s.awaitEqual(r, "TABLE t", "TABLE c")
	r.Stop()
	s.exec(t, "DELETE FROM t WHERE id = 1; INSERT INTO t VALUES (4)")
	s.start(followTableT, copyToTableC).AwaitFailure("has not written 1 earlier rows again, and they may be those of another writer")
	s.want(t, "TABLE c ORDER BY id", "1\n2\n3\n")
}

func testRefusedRowsReplaceNothing(t *testing.T, schema *schema) {
	s := schema.pipelineEnv(t)
	s.exec(t, "CREATE TABLE c (id int CHECK (id < 2)); INSERT INTO c VALUES (0)")
	if err := os.WriteFile(filepath.Join(s.dir, "in.csv"), []byte("id\n5\n6\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	dsl := strings.NewReplacer("@checkpoint(every=20ms)", "", "upsert", "replace").Replace(s.dsl(`@source("file://in.csv")`, "UPSERT(c)"))
	if _, err := connectortest.Run(t, s.dir, dsl); err == nil || !strings.Contains(err.Error(), "refused all rows") {
		t.Errorf("got the error %v, want one about refused rows", err)
	}
	s.want(t, "TABLE c", "0\n")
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

// 1 and 1.00 have different digests, so the sink no longer knows its earlier rows.
func testRowsOfAnotherKeyType(t *testing.T, schema *schema) {
	s := schema.pipelineEnv(t)
	s.create(t, "id int PRIMARY KEY")
	s.exec(t, "INSERT INTO t VALUES (1), (2); CREATE TABLE c (LIKE t INCLUDING ALL)")
	r := s.start(followTableT, copyToTableC)
	s.awaitEqual(r, "TABLE t", "TABLE c")
	r.Stop()
	s.exec(t, "ALTER TABLE c ALTER id TYPE bigint; DELETE FROM t WHERE id = 1; INSERT INTO t VALUES (3)")
	s.options.Reread = true
	r = s.start(followTableT, copyToTableC)
	s.awaitEqual(r, "TABLE t", "TABLE c")
	r.Stop()
	s.exec(t, "ALTER TABLE c ALTER id TYPE numeric(10,2); DELETE FROM t WHERE id = 2")
	s.start(followTableT, copyToTableC).AwaitFailure("they may be those of another writer")
	s.want(t, "TABLE c ORDER BY id", "2.00\n3.00\n")
}

// Two pipelines have the same name, and differ only in their directory.
func testWritersOfTwoDirectories(t *testing.T, schema *schema) {
	first, second := schema.pipelineEnv(t), schema.pipelineEnv(t)
	first.exec(t, "CREATE TABLE c (id int PRIMARY KEY)")
	for s, rows := range map[*pipelineEnv]string{first: "id\n1\n", second: "id\n2\n"} {
		if err := os.WriteFile(filepath.Join(s.dir, "in.csv"), []byte(rows), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	const source, sink = `@source("file://*.csv", follow=true, name=t)`, "UPSERT(c, key=id, name=c)"
	r := first.start(source, sink)
	first.awaitEqual(r, "VALUES (1)", "TABLE c")
	r.Stop()
	second.options.Reread = true
	r = second.start(source, sink)
	second.awaitEqual(r, "VALUES (1), (2)", "TABLE c")
	r.Stop()
}
