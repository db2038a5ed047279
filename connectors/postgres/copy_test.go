package postgres

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/runink/runink/internal/data/dataset"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/local"
	"github.com/runink/runink/tools/connectortest"
)

// pipelineEnv runs pipelines against the tables of a test schema.
type pipelineEnv struct {
	*schema
	t       *testing.T
	dir     string
	address string
	options local.StreamOptions
}

func (s *schema) pipelineEnv(t *testing.T) *pipelineEnv {
	s.install(t)
	dir := t.TempDir()
	return &pipelineEnv{schema: s, t: t, dir: dir, address: s.server.Address, options: local.StreamOptions{State: filepath.Join(dir, "state")}}
}

// dsl builds a pipeline from blocks. It expands the prefixes FOLLOW(, COPY( and UPSERT( into the start of a source
// or sink for the table name that follows.
func (s *pipelineEnv) dsl(blocks ...string) string {
	uri := `"postgres://` + s.address + `/postgres"`
	return strings.NewReplacer(
		"FOLLOW(", "@source("+uri+", follow=true, table="+s.name+".",
		"COPY(", "@sink("+uri+", mode=upsert, operation=op, table="+s.name+".",
		"UPSERT(", "@sink("+uri+", mode=upsert, table="+s.name+".",
	).Replace("@checkpoint(every=20ms)\nScenario: test\n\n" + strings.Join(blocks, "\n\n") + "\n\n" + `@dlq("file://rejected.jsonl")`)
}

func (s *pipelineEnv) start(blocks ...string) *connectortest.Running {
	s.t.Helper()
	return connectortest.Start(s.t, s.dir, s.dsl(blocks...), s.options)
}

// awaitEqual waits until two queries return the same rows.
func (s *pipelineEnv) awaitEqual(r *connectortest.Running, a, b string) {
	s.t.Helper()
	sorted := func(query string) string { return s.rows(s.t, "SELECT q::text FROM ("+query+") q ORDER BY 1") }
	r.Until(a+" equals "+b, func() bool { return sorted(a) == sorted(b) })
}

const (
	followTableT = "FOLLOW(t, name=t)"
	copyToTableC = "COPY(c, key=id, name=c)"
)

func testChangesAreNotNewRows(t *testing.T, schema *schema) {
	s := schema.pipelineEnv(t)
	s.create(t, "id int PRIMARY KEY, shop text NOT NULL, amount int NOT NULL, at timestamptz NOT NULL")
	const (
		file    = `@sink("file://out.jsonl")`
		totals  = `@step("aggregate", key=[shop], n="count()", ttl=forever)`
		byShop  = "UPSERT(c, key=shop, name=c)"
		inserts = `@step("filter", where="op == 'insert'")`
		noOp    = `@step("select", fields=[id, shop])`
		counts  = `@step("aggregate", key=[shop], n="count()")`
		gone    = `@step("derive", gone="op == 'delete'")`
		second  = "FOLLOW(t, name=u)"
	)
	for _, c := range []struct {
		blocks []string
		want   string // "" means no diagnostic
	}{
		{[]string{totals, byShop}, ""},
		{[]string{`@step("rename", what=op)`, `@step("filter", where="amount > 1")`, totals, byShop}, "t is read as a table, which has no column op"},
		{[]string{`@step("distinct", key=[id], within=1h)`, copyToTableC}, `step "distinct" would treat`},
		{[]string{`@step("sample", fraction=0.5)`, copyToTableC}, `step "sample" would treat`},
		{[]string{noOp, file}, ""},
		{[]string{noOp, "UPSERT(c, key=id, name=c)"}, ""},
		{[]string{`@step("derive", op="'insert'")`, copyToTableC}, `error[E219]: sink "c" receives changes`},
		{[]string{`@step("filter", where="amount > 1", name=a)`, `@step("filter", where="amount <= 1", from=t, name=b)`, `@step("union", from=[a, b])`, copyToTableC}, "through several branches"},
		{[]string{`@step("filter", where="amount > 1 || op == 'delete'")`, copyToTableC}, "error[E219]: a row stays in replica"},
		{[]string{inserts, file, `@step("filter", from=t, where="amount > 1", name=large)`, copyToTableC}, "error[E219]: to keep the replica correct"},
		{[]string{file, `@step("filter", where="amount > 1")`, copyToTableC}, "warning[E219]: to keep the replica correct, t sends updates of amount, id as a delete plus an insert"},
		{[]string{"COPY(c, key=id, name=c, on_error=dlq)"}, `warning[E219]: if sink "c" rejects a change`},
		{[]string{second, `@step("join", from=t, with=u, on=id, latest=true)`, file}, "warning[E219]: t and u are read independently"},
		{[]string{copyToTableC}, ""},
		{[]string{file}, ""},
		{[]string{file, `@step("filter", where="id > 1")`, copyToTableC}, ""},
		{[]string{inserts, totals, byShop}, ""},
		{[]string{inserts, noOp, file}, ""},
		{[]string{`@step("aggregate", key=[op], n="count()", ttl=forever)`, "UPSERT(c, key=op, name=c)"}, ""},
		{[]string{`@step("aggregate", key=[shop], n="count()") @window(tumbling=1h, time=at)`, file}, `warning[E219]: step "aggregate" treats updates`},
		{[]string{sqlStep("SELECT count(*) FROM tumble(t, at, INTERVAL '1 month') GROUP BY window_end"), file}, ""},
		{[]string{`@step("select", fields=[at], name=v)`, sqlStep("SELECT count(*) FROM session(v, at, INTERVAL '1 day') GROUP BY window_end"), file}, ""},
		{[]string{gone, sqlStep("SELECT count(*) FROM tumble(derive, at, INTERVAL '1 day') GROUP BY window_end"), file}, `error[E219]: step "q" treats updates`},
		{[]string{sqlStep("SELECT count(*) FROM hop(t, at, INTERVAL '2 days', INTERVAL '3 days') GROUP BY window_end"), file}, "is not a multiple"},
		{[]string{sqlStep("SELECT count(*) FROM tumble(t, at, INTERVAL '1 month') WHERE op = 'insert' GROUP BY window_end"), file}, ""},
		{[]string{gone, counts, byShop}, `error[E219]: step "aggregate" treats updates`},
		{[]string{gone, second, `@step("join", from=u, with=derive, on=id)`, counts, byShop}, `error[E219]: step "join" treats updates`},
		{[]string{gone, second, `@step("join", from=u, with=derive, on=id, where="gone")`, counts, byShop}, ""},
		{[]string{gone, totals, byShop}, `warning[E219]: step "aggregate" treats updates`},
		{[]string{gone, `@step("aggregate", key=[shop], n="sum(gone ? 1 : 0)")`, byShop}, ""},
		{[]string{second, `@step("join", from=t, with=u, on=id, latest=true)`, counts, byShop}, `error[E219]: step "aggregate" treats updates`},
		{[]string{counts, byShop, `@step("filter", from=t, where="op == 'insert'")`, file}, `error[E219]: step "filter" would see each update`},
		{[]string{counts, byShop, sqlStep("SELECT op, count(*) FROM t GROUP BY op"), "UPSERT(d, key=op)"}, `error[E219]: step "q" would see each update`},
		{[]string{file, counts, byShop}, `warning[E219]: sink "out" stores each update`},
		{[]string{"COPY(d, key=id)", counts, byShop}, ""},
		{[]string{`@step("select", fields=[shop, op])`, counts, byShop}, "t is read as a table, which has no column op"},
		{[]string{sqlStep("SELECT *, op FROM t"), inserts, file}, ""},
		{[]string{gone, sqlStep("SELECT * FROM derive"), inserts, file}, ""},
		{[]string{`@step("distinct", key=[id], within=1h)`, file}, ""},
	} {
		got := connectortest.Compile(t, s.dir, s.dsl(append([]string{followTableT}, c.blocks...)...), "").Diags.Render()
		if !strings.Contains(got, c.want) || c.want == "" && got != "" {
			t.Errorf("%q: want %q, got\n%s", c.blocks, c.want, got)
		}
	}
}

func sqlStep(query string) string {
	return `@step("sql", name=q)` + "\n\"\"\"\n" + query + "\n\"\"\""
}

// The database's table has no column op, so * must not turn its rows into events.
func testStarOmitsOperation(t *testing.T, schema *schema) {
	for _, query := range []string{
		"SELECT * FROM t WHERE v > 1",
		"SELECT 1 AS id, count(*) AS v FROM (SELECT DISTINCT * FROM t) d",
		"SELECT * FROM t UNION SELECT 9, 9",
		"SELECT * FROM t NATURAL JOIN t u",
	} {
		s := schema.pipelineEnv(t)
		s.options.State = ""
		s.create(t, "id int PRIMARY KEY, v int")
		s.exec(t, "DROP TABLE IF EXISTS c; CREATE TABLE c (LIKE t INCLUDING ALL); INSERT INTO t VALUES (1, 1), (2, 2), (3, 3)")
		r := s.start(followTableT, sqlStep(query), "UPSERT(c, key=id, name=c)")
		s.awaitEqual(r, "TABLE c", query)
		s.exec(t, "UPDATE t SET v = 3 - v; DELETE FROM t WHERE id = 3")
		s.awaitEqual(r, "TABLE c", query)
		r.Stop()
	}
}

// Each replica must match its query after updates that move rows across filter conditions and to other keys.
func testCopiesStayConsistent(t *testing.T, schema *schema) {
	s := schema.pipelineEnv(t)
	s.create(t, "id int NOT NULL UNIQUE, status text, tags text[] NOT NULL, shop int NOT NULL")
	s.exec(t, `INSERT INTO t VALUES (1, 'open', '{a,b}', 1), (2, 'open', '{c}', 1), (3, 'paid', '{a}', 2);
		CREATE TABLE shops AS SELECT 1 AS shop, 'north' AS region;
		CREATE TABLE c (id int PRIMARY KEY, status text, tags text[], shop int);
		CREATE TABLE open (LIKE c INCLUDING ALL); CREATE TABLE paid (LIKE c INCLUDING ALL); CREATE TABLE rest (LIKE c INCLUDING ALL);
		CREATE TABLE north (LIKE c INCLUDING ALL, region text); CREATE TABLE tags (n int, tags text, PRIMARY KEY (n, tags))`)
	r := s.start(followTableT, `@source("postgres://`+s.address+`/postgres", table=`+s.name+`.shops, name=shops)`,
		"COPY(c, key=id, name=c, from=t)",
		`@step("filter", where="status == 'open'", from=t)`, "COPY(open, key=id, name=open)",
		`@step("derive", paid="(status ?? '') == 'paid'", from=t)`, `@step("select", fields=[id, status, tags, shop, op], when=paid, name=yes)`, "COPY(paid, key=id, name=paid)",
		`@step("select", fields=[id, status, tags, shop, op], from=derive, when=otherwise, name=no)`, "COPY(rest, key=id, name=rest)",
		`@step("join", from=t, with=shops, on=shop)`, "COPY(north, key=id, name=north)",
		`@step("explode", field=tags, from=t)`, `@step("rename", n=id)`, `@step("select", fields=[n, tags, op], name=pairs)`, "COPY(tags, key=[n, tags], name=tags)")
	for _, statement := range []string{
		"SELECT", "UPDATE t SET status = 'paid' WHERE id = 1", "UPDATE t SET id = 7, tags = '{}' WHERE id = 2",
		"UPDATE t SET shop = 3 - shop, tags = '{b}', status = NULL WHERE id IN (1, 3)", "UPDATE t SET status = 'open' WHERE id = 3; DELETE FROM t WHERE id = 1",
	} {
		s.exec(t, statement)
		for table, query := range map[string]string{
			"c": "TABLE t", "open": "SELECT * FROM t WHERE status = 'open'", "paid": "SELECT * FROM t WHERE status = 'paid'",
			"rest":  "SELECT * FROM t WHERE status IS DISTINCT FROM 'paid'",
			"north": "SELECT t.*, region FROM t JOIN shops USING (shop)", "tags": "SELECT id, unnest(tags) FROM t",
		} {
			s.awaitEqual(r, "TABLE "+table, query)
		}
	}
	r.Stop()
	if strings.Contains(r.Log(), "unique index") {
		t.Error(r.Log())
	}
}

func testCopyKeepsEveryValue(t *testing.T, schema *schema) {
	s := schema.pipelineEnv(t)
	s.create(t, "id int PRIMARY KEY, n numeric, d numeric(6,2), f float8, at timestamptz, local timestamp, day date, list int[], unset int[], v text NOT NULL, k int NOT NULL")
	s.exec(t, "INSERT INTO t VALUES (1, 10, 1.5, 0.5, '2024-05-01 10:00+02', '2024-05-01 10:00', '2024-05-01', '{1}', NULL, 'a', 1)")
	if err := s.start(followTableT, copyToTableC).AwaitFailure("does not exist"); !strings.Contains(errs.HintOf(err), `"d" numeric, "f" double precision, "at" timestamptz`) {
		t.Errorf("hint = %s, want a CREATE TABLE with the source's column types", errs.HintOf(err))
	}
	p := connectortest.Compile(t, s.dir, s.dsl(followTableT, copyToTableC), "").Plans[0]
	for _, block := range []string{"t", "c"} {
		if got := plan.FormatFields(dataset.PortOf(p, p.Find(block), nil).Schema.Fields, []string{"id", "at"}); got != "(id int32, at time)" {
			t.Errorf("catalog fields = %s for block %s, want (id int32, at time)", got, block)
		}
	}
	s.exec(t, "CREATE TABLE c (LIKE t INCLUDING ALL); ALTER TABLE c ALTER v DROP NOT NULL, ALTER k DROP NOT NULL")
	r := s.start(followTableT, copyToTableC)
	s.awaitEqual(r, "TABLE t", "TABLE c")
	s.exec(t, `ALTER TABLE t ALTER v DROP NOT NULL, ALTER k DROP NOT NULL; UPDATE t SET n = 10.5, v = NULL;
		INSERT INTO t VALUES (2, 'NaN', 'NaN', 'NaN', 'infinity', '-infinity', 'infinity', '{1,NULL}', '{2}', '', NULL)`)
	s.awaitEqual(r, "TABLE t", "TABLE c")
	r.Stop()
	s.exec(t, `INSERT INTO t VALUES (3, 1e60 + 0.001, 0, '-Infinity', '0044-03-15 12:00 BC', '20000-01-01', '0001-01-01 BC', '{{1,2},{3,4}}', '{}', NULL, 1)`)
	r = s.start(followTableT, copyToTableC)
	s.awaitEqual(r, "TABLE t", "TABLE c")
	r.Stop()
}

func testChangesInAFile(t *testing.T, schema *schema) {
	s := schema.pipelineEnv(t)
	s.create(t, "id int, n numeric, v text NOT NULL")
	s.exec(t, "INSERT INTO t VALUES (1, 10, 'a')")
	if got := connectortest.Compile(t, s.dir, s.dsl(followTableT, `@step("filter", where="n > 0")`, `@sink("file://out.jsonl")`), "").Diags.Render(); !strings.Contains(got, "column n has no declared precision") {
		t.Errorf("diagnostics = %q, want a note that column n has no declared precision", got)
	}
	for i, statement := range []string{"SELECT", "ALTER TABLE t ALTER v DROP NOT NULL; UPDATE t SET n = 10.5, v = NULL"} {
		s.exec(t, statement)
		r := s.start(followTableT, `@sink("file://out.jsonl")`)
		r.Await("t", int64(i+1))
		r.Stop()
	}
	out, err := os.ReadFile(filepath.Join(s.dir, "out.jsonl"))
	if err != nil {
		t.Fatal(err)
	}
	wantLines(t, string(out), `{"id":1,"n":10,"v":"a","op":"insert"}`, `{"id":1,"n":10.5,"v":null,"op":"update"}`)

	// A sink with a schema keeps the column required, so a null must fail the run.
	s.create(t, "v text NOT NULL")
	s = schema.pipelineEnv(t)
	s.exec(t, "INSERT INTO t VALUES ('a')")
	r := s.start(followTableT, `@sink("file://out.parquet")`)
	r.Await("t", 1)
	s.exec(t, "ALTER TABLE t ALTER v DROP NOT NULL; UPDATE t SET v = NULL")
	r.AwaitFailure("column v contains a null")
}

func testEmptyTableWithArrays(t *testing.T, schema *schema) {
	s := schema.pipelineEnv(t)
	s.create(t, "id int PRIMARY KEY, a int[], b text[] NOT NULL, c timestamptz[]")
	s.exec(t, "CREATE TABLE c (LIKE t INCLUDING ALL)")
	r := s.start(followTableT, copyToTableC, `@sink("file://out.jsonl")`)
	s.exec(t, `INSERT INTO t VALUES (1, '{1,NULL}', '{"x,y"}', '{2024-05-01}')`)
	s.awaitEqual(r, "TABLE t", "TABLE c")
	r.Stop()
}

func testRejectedChangeEndsTheRun(t *testing.T, schema *schema) {
	for name, c := range map[string]struct{ step, statement, want string }{
		"source": {`@step("derive", v="string(year(at))")`, "at = '20000-01-01'", "decode at"},
		"step":   {`@step("derive", v="string(int(v))")`, "v = 'x'", "step derive"},
		"sink":   {`@step("derive", v="v + v")`, "v = '123'", "too long"},
	} {
		t.Run(name, func(t *testing.T) {
			s := schema.pipelineEnv(t)
			s.create(t, "id int PRIMARY KEY, v text NOT NULL, at timestamptz NOT NULL")
			s.exec(t, "DROP TABLE IF EXISTS c; CREATE TABLE c (id int PRIMARY KEY, v varchar(4), at timestamptz); INSERT INTO t VALUES (1, '1', now())")
			r := s.start(followTableT, c.step, copyToTableC)
			r.Await("c", 1)
			s.exec(t, "UPDATE t SET "+c.statement)
			if hint := errs.HintOf(r.AwaitFailure(c.want)); !strings.Contains(hint, "on_error=dlq") {
				t.Errorf("hint = %q, want it to mention on_error=dlq", hint)
			}
		})
	}
}

func testUpdateEndsAWindowOverEvents(t *testing.T, schema *schema) {
	s := schema.pipelineEnv(t)
	s.create(t, "id int PRIMARY KEY, n int NOT NULL, at timestamptz NOT NULL")
	s.exec(t, "INSERT INTO t VALUES (1, 1, '2024-05-01')")
	r := s.start(followTableT, `@step("aggregate", key=[], n="count()") @window(tumbling=1h, time=at)`, `@sink("file://out.jsonl")`)
	r.Await("t", 1)
	s.exec(t, "UPDATE t SET n = 2")
	r.AwaitFailure("op = 'update', which aggregate would treat as a new row")
}

// The join's unmatched rows need the dead letters, so the step cannot simply have on_error=fail.
func testRejectionInAJoinEndsACopy(t *testing.T, schema *schema) {
	s := schema.pipelineEnv(t)
	s.create(t, "id int PRIMARY KEY, v text NOT NULL")
	s.exec(t, "ALTER TABLE t REPLICA IDENTITY FULL; CREATE TABLE c (id int PRIMARY KEY, v text, n int); INSERT INTO t VALUES (2, '1'), (1, '1')")
	if err := os.WriteFile(filepath.Join(s.dir, "ids.csv"), []byte("id,n\n1,0\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	r := s.start(followTableT, `@source("file://ids.csv")`, `@step("join", from=t, with=ids, on=id, where="int(v) > n")`, copyToTableC)
	r.Await("c", 1)
	s.exec(t, "UPDATE t SET v = 'x' WHERE id = 1")
	r.AwaitFailure("step join")
}

func testUniqueValuesMove(t *testing.T, schema *schema) {
	s := schema.pipelineEnv(t)
	s.create(t, "id int PRIMARY KEY, e text UNIQUE, during int4range, EXCLUDE USING gist (during WITH &&)")
	s.exec(t, "CREATE TABLE c (LIKE t INCLUDING ALL); INSERT INTO t VALUES (5, 'a', '[1,3)'), (6, 'b', '[3,5)')")
	r := s.start(followTableT, copyToTableC)
	for _, transaction := range []string{
		"SELECT",
		"UPDATE t SET e = 'z' WHERE id = 6; INSERT INTO t VALUES (1, 'b')",
		"UPDATE t SET e = 'tmp' WHERE id = 1; UPDATE t SET e = 'b' WHERE id = 5; UPDATE t SET e = 'a' WHERE id = 1",
		"UPDATE t SET during = '[7,9)' WHERE id = 6; UPDATE t SET during = '[1,5)' WHERE id = 5",
		`INSERT INTO t SELECT n, n FROM generate_series(10, 99) n`,
		`DO $$ BEGIN FOR n IN REVERSE 99..10 LOOP UPDATE t SET e = n + 1 WHERE id = n; END LOOP; END $$`,
	} {
		s.exec(t, transaction)
		s.awaitEqual(r, "TABLE t", "TABLE c")
	}
	// A real conflict still fails the run, and no part of its transaction is written.
	s.exec(t, "INSERT INTO c VALUES (200, 'taken')")
	s.exec(t, "INSERT INTO t VALUES (2, 'free'), (3, 'taken')")
	r.AwaitFailure("c_e_key")
	s.want(t, "SELECT count(*) FROM c WHERE id IN (2, 3)", "0\n")
}

// The child is declared first, and each table's snapshot has several chunks. A violated key would fail the run.
func testCopiesWithForeignKeys(t *testing.T, schema *schema) {
	for name, c := range map[string]struct{ parentOptions, childOptions, action, setup string }{
		"plain copies":  {action: "CASCADE"},
		"stored parent": {parentOptions: ", keep_rows=true", action: "RESTRICT"},
		"stored child":  {childOptions: ", keep_rows=true", action: "SET NULL"},
		"both stored":   {action: "CASCADE", setup: "ALTER TABLE t REPLICA IDENTITY DEFAULT; ALTER TABLE items REPLICA IDENTITY DEFAULT"},
		"cycle": {action: "NO ACTION", setup: `UPDATE t SET other = 300;
			ALTER TABLE t ADD FOREIGN KEY (other) REFERENCES items; ALTER TABLE c ADD FOREIGN KEY (other) REFERENCES d`},
	} {
		t.Run(name, func(t *testing.T) {
			s := schema.pipelineEnv(t)
			s.exec(t, `DROP TABLE IF EXISTS t, items, c, d; CREATE TABLE t (id int PRIMARY KEY, other int, v text);
				CREATE TABLE items (LIKE t INCLUDING ALL, FOREIGN KEY (other) REFERENCES t ON DELETE CASCADE ON UPDATE CASCADE);
				ALTER TABLE t REPLICA IDENTITY FULL; ALTER TABLE items REPLICA IDENTITY FULL; CREATE TABLE c (LIKE t INCLUDING ALL);
				CREATE TABLE d (LIKE t INCLUDING ALL, FOREIGN KEY (other) REFERENCES c ON DELETE `+c.action+`);
				INSERT INTO t SELECT n, 401 - n, repeat('v', 1500) FROM generate_series(1, 400) n; INSERT INTO items TABLE t; `+c.setup)
			r := s.start("FOLLOW(items, name=items"+c.childOptions+")", "FOLLOW(t, name=t"+c.parentOptions+")",
				"COPY(d, key=id, name=d, from=items)", "COPY(c, key=id, name=c, from=t)")
			for _, statement := range []string{
				"SELECT", "UPDATE t SET id = -1 WHERE id = 1; DELETE FROM t WHERE id = 2", "ALTER TABLE t ALTER v TYPE text USING ''; INSERT INTO t VALUES (0)",
				"TRUNCATE t, items; INSERT INTO t VALUES (3); INSERT INTO items VALUES (1, 3)",
			} {
				s.exec(t, statement)
				s.awaitEqual(r, "SELECT id, other, length(v) FROM t", "SELECT id, other, length(v) FROM c")
				s.awaitEqual(r, "SELECT id, other FROM items", "SELECT id, other FROM d")
			}
			r.Stop()
		})
	}
}

func testCopyKeyIsNotUnique(t *testing.T, schema *schema) {
	schema.exec(t, "CREATE TABLE c (id int PRIMARY KEY, v int)")
	for _, columns := range []string{"id int, v int", "id int UNIQUE, v int", "id int, v int, PRIMARY KEY (id, v)"} {
		s := schema.pipelineEnv(t)
		s.create(t, columns)
		s.exec(t, "TRUNCATE c; INSERT INTO t VALUES (1, 1)")
		r := s.start(followTableT, copyToTableC)
		r.AwaitLog(`"t" identifies rows by the columns id, but the table has no unique index`)
		s.awaitEqual(r, "TABLE t", "TABLE c")
		r.Stop()
	}
}

func testFirstRowsAreNotLate(t *testing.T, schema *schema) {
	s := schema.pipelineEnv(t)
	s.create(t, "id int PRIMARY KEY, at timestamptz NOT NULL")
	s.exec(t, `INSERT INTO t SELECT n, '2024-05-01'::timestamptz + n * interval '1 minute' FROM generate_series(0, 999) n; UPDATE t SET id = id WHERE id % 4 = 0;
		CREATE TABLE c (window_start timestamptz PRIMARY KEY, window_end timestamptz, n int)`)
	r := s.start(followTableT, `@step("aggregate", key=[], n="count()") @window(tumbling=1h, time=at, lateness=5m)`, "UPSERT(c, key=window_start, name=c)")
	r.Await("c", 16)
	r.Stop()
	s.want(t, "SELECT count(*), sum(n) FROM c", fmt.Sprintf("16\t%d\n", 16*60))
}

func testGoStepsBeforeACopy(t *testing.T, schema *schema) {
	s := schema.pipelineEnv(t)
	s.create(t, "id bigint PRIMARY KEY, amount bigint NOT NULL")
	const contract = `package contracts

type Row struct {
	ID     int64
	Amount *int64
	Op     string
}
`
	const code = `package x

import "example.com/x/contracts"

func IsLarge(r contracts.Row) bool { return r.Amount != nil && *r.Amount > 1 }

func DeleteSmall(r contracts.Row) (contracts.Row, error) {
	if !IsLarge(r) {
		r.Op = "delete"
	}
	return r, nil
}
`
	if err := os.Mkdir(filepath.Join(s.dir, "contracts"), 0o700); err != nil {
		t.Fatal(err)
	}
	for name, text := range map[string]string{"go.mod": "module example.com/x\n\ngo 1.27\n", "x.go": code, "contracts/row.go": contract} {
		if err := os.WriteFile(filepath.Join(s.dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for want, blocks := range map[string][]string{
		"error[E219]: a row stays in replica":      {`@step("IsLarge")`},
		"error[E219]: to keep the replica correct": {`@step("IsLarge")`, `@sink("file://out.jsonl")`, `@step("filter", from=t, where="amount > 1")`},
		"": {`@step("DeleteSmall")`},
	} {
		dsl := s.dsl(followTableT+` @contract("contracts.Row")`, strings.Join(blocks, "\n\n"), copyToTableC)
		if got := connectortest.Compile(t, s.dir, dsl, "").Diags.Render(); !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("%q: want %q, got\n%s", blocks, want, got)
		}
	}
}
