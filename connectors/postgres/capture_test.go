package postgres

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/runink/runink/pipeline/local"
	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/tools/connectortest"
	"github.com/runink/runink/tools/servers"
)

//test:covers pipeline/compile/cdc pipeline/connect pipeline/engine/streaming pipeline/state sdk/connector
func TestCapture(t *testing.T) {
	isolateEnv(t)
	server := servers.StartPostgres(t)
	for name, test := range map[string]func(*testing.T, *schema){
		"resumed": testResumedSnapshot, "large": testTransactionLargerThanMemory, "copies": testCopiesFollowStatements, "shared": testSharedSlot,
		"stateless": testPlainCopyStoresNoRows, "identity": testUpdatesKeepWorking, "added": testAddedColumns, "events": testEventsSurviveAlteredTables,
		"totals": testTotalsOverAJoin, "busy": testSnapshotsOfBusyTables, "foreign_keys": testCopiesWithForeignKeys,
		"before_alter": testReadBeforeAlter, "after_alter": testReadAfterAlter, "json_null": testJSONNull, "nested": testNestedValues, "collations": testCollations,
		"subscripts": testArraysCountFromOne, "later_values": testLaterValues, "suggested": testSuggestedCopy, "corrected": testCorrectedValue,
		"result_key": testResultKeyMustBeUnique, "rounding": testWidenedColumns, "diagnostics": testDiagnosticsOfCopies,
		"reread": testRereadReplacesRows, "reread_commit": testRereadIsOneCommit, "reread_files": testRereadOfFiles, "reread_busy": testRereadOfBusyTable,
		"reread_others": testOtherWritersRowsStay, "reread_unknown": testRowsOfUnknownWriters, "reread_key_type": testRowsOfAnotherKeyType, "reread_directories": testWritersOfTwoDirectories, "all_refused": testRefusedRowsReplaceNothing,
		"not_unique": testCopyKeyIsNotUnique, "numeric_sum": testSumOfUnconstrainedNumeric, "numeric_order": testOrderOfNumericText,
		"rounding_stops": testRoundingStopsTheRun, "rounded_keys": testRoundedKeys, "wider_integer": testWiderIntegerCostsNoEvent,
	} {
		t.Run(name, func(t *testing.T) {
			s := newSchema(t, server, name)
			s.exec(t, "SET search_path = "+name)
			test(t, s)
		})
		s := &schema{server: server}
		s.connect(t)
		s.dropSlots(t)
	}
}

// After each transaction, table c must equal the same columns of table t.
func testCopiesFollowStatements(t *testing.T, schema *schema) {
	const (
		full     = "; ALTER TABLE t REPLICA IDENTITY FULL"
		external = "; ALTER TABLE t ALTER v SET STORAGE EXTERNAL"
		rows     = "INSERT INTO t (id, n, v) VALUES (1, 1, repeat('x', 9000)), (2, 2, ''), (3, 3, NULL)"
		plain    = "(id int PRIMARY KEY, n int, v varchar(9000))"
		computed = `(id int PRIMARY KEY, n int, v text, g text[] GENERATED ALWAYS AS (ARRAY[md5(v), '"']) STORED,
			h numeric(8,1) GENERATED ALWAYS AS (coalesce(length(v), 0) + n / 3.0) STORED, k bool GENERATED ALWAYS AS (true) STORED)`
	)
	changes := []string{"UPDATE t SET n = n + 10", "UPDATE t SET id = id + 10", "DELETE FROM t WHERE id = 12", "TRUNCATE t; " + rows + "; UPDATE t SET n = -n", "TRUNCATE t"}
	alters := []string{
		"ALTER TABLE t ADD x int DEFAULT 5; UPDATE t SET n = n + 1",
		"ALTER TABLE t ALTER v TYPE text, DROP x; UPDATE t SET v = v || 'y'",
		"ALTER TABLE t ALTER n TYPE bigint; INSERT INTO t VALUES (4, 1e12)",
		"DELETE FROM t WHERE id = 2; ALTER TABLE t ALTER id TYPE int USING id + 1; INSERT INTO t VALUES (1, 0)",
	}
	for name, c := range map[string]struct {
		table, columns string
		transactions   []string
		reloads        bool
	}{
		"default identity": {plain + external, "", changes, false},
		"full identity":    {plain + external + full, "", changes, false},
		"index identity":   {"(id int PRIMARY KEY, n int NOT NULL UNIQUE, v text); ALTER TABLE t REPLICA IDENTITY USING INDEX t_n_key" + external, "", changes, false},
		"deferrable":       {"(id int NOT NULL UNIQUE DEFERRABLE, n int PRIMARY KEY, v text)", "", []string{"UPDATE t SET id = id + 1", "UPDATE t SET id = 6 - id"}, false},
		"generated":        {computed + external, ", g, h, k", changes, true},
		"generated, full":  {computed + external + full, ", g, h, k", changes, false},
		"altered":          {plain, "", append(alters, "ALTER TABLE t DROP CONSTRAINT t_pkey"+full+"; UPDATE t SET n = 7", "DELETE FROM t WHERE id = 1"), true},
		"altered, full":    {plain + full, "", alters, true},
		"partitions": {plain + " PARTITION BY RANGE (id)" + external + `; CREATE TABLE p0 PARTITION OF t FOR VALUES FROM (0) TO (10);
			CREATE TABLE p1 PARTITION OF t FOR VALUES FROM (10) TO (20) PARTITION BY LIST (id); CREATE TABLE p11 PARTITION OF p1 DEFAULT`, "", []string{
			"UPDATE t SET id = 11 WHERE id = 1",
			"TRUNCATE p0",
			`CREATE TABLE p2 (v varchar(9000), n int, id int NOT NULL); INSERT INTO p2 VALUES ('a', 1, 21), ('b', 2, 22);
				ALTER TABLE t ATTACH PARTITION p2 FOR VALUES FROM (20) TO (30); UPDATE t SET id = 2 WHERE id = 22`,
			"UPDATE t SET n = 9",
			"ALTER TABLE t DETACH PARTITION p2; UPDATE p2 SET n = 0; ALTER TABLE t ATTACH PARTITION p2 DEFAULT; INSERT INTO t VALUES (40)",
			"ALTER TABLE t DETACH PARTITION p1; DROP TABLE p0",
			"TRUNCATE t",
		}, true},
	} {
		t.Run(name, func(t *testing.T) {
			s, query := schema.pipelineEnv(t), "SELECT id, n::bigint, v::text"+c.columns+" FROM t"
			s.dropSlots(t)
			s.exec(t, "DROP TABLE IF EXISTS t, c; CREATE TABLE t "+c.table+"; CREATE TABLE c AS "+query+"; ALTER TABLE c ADD PRIMARY KEY (id); "+rows)
			r := s.start(followTableT, copyToTableC)
			s.awaitEqual(r, query, "TABLE c")
			for _, transaction := range c.transactions {
				t.Log(transaction)
				s.exec(t, transaction)
				s.awaitEqual(r, query, "TABLE c")
			}
			r.Stop()
			if strings.Contains(r.Log(), "new snapshot") != c.reloads {
				t.Errorf("want a new snapshot: %t; log:\n%s", c.reloads, r.Log())
			}
		})
	}
}

// Sources join and leave a slot, which outlives the source that created it.
func testSharedSlot(t *testing.T, schema *schema) {
	s := schema.pipelineEnv(t)
	s.exec(t, `CREATE TABLE t (id int PRIMARY KEY); CREATE TABLE u (LIKE t INCLUDING ALL); CREATE TABLE c (LIKE t INCLUDING ALL); CREATE TABLE d (LIKE t INCLUDING ALL);
		ALTER TABLE u REPLICA IDENTITY FULL; INSERT INTO t VALUES (1); INSERT INTO u VALUES (2)`)
	blocks := []string{followTableT, "COPY(c, key=id, name=c, from=t)", "FOLLOW(u, name=u)", "COPY(d, key=id, name=d, from=u)"}
	run := func(blocks []string, source, replica string) {
		r := s.start(blocks...)
		for range 2 {
			s.awaitEqual(r, source, replica)
			s.exec(t, "UPDATE t SET id = id + 2; UPDATE u SET id = id + 2")
		}
		r.Stop()
		s.want(t, "SELECT count(*) FROM pg_replication_slots", "1\n")
	}
	run(blocks[:2], "TABLE t", "TABLE c")
	run(blocks, "TABLE t UNION TABLE u", "TABLE c UNION TABLE d")
	s.options.Dropped = []string{"t"}
	run(blocks[2:], "TABLE u", "TABLE d")
	s.options.Dropped, s.options.Reread = nil, true
	run(blocks[2:], "TABLE u", "TABLE d")
	s.options.Reread = false
	s.dropSlots(t)
	s.start(blocks[2:]...).AwaitFailure("no longer exists")
}

func (s *pipelineEnv) wantSmallState() {
	s.t.Helper()
	last, err := local.ReadState(s.options.State, "t")
	if err != nil {
		s.t.Fatal(err)
	}
	if last.StateBytes() > 20_000 {
		s.t.Errorf("the state has %d bytes", last.StateBytes())
	}
}

func testPlainCopyStoresNoRows(t *testing.T, schema *schema) {
	s := schema.pipelineEnv(t)
	s.create(t, "id int PRIMARY KEY, v text NOT NULL")
	s.exec(t, "CREATE TABLE c (LIKE t INCLUDING ALL); INSERT INTO t VALUES (1, repeat('x', 50000))")
	r := s.start(followTableT, `@step("select", fields=[id, v, op])`, copyToTableC)
	r.Await("c", 1)
	s.exec(t, "TRUNCATE t; INSERT INTO t VALUES (2, repeat('y', 50000))")
	s.awaitEqual(r, "TABLE t", "TABLE c")
	r.Stop()
	s.wantSmallState()
}

// The server refuses to update a published table that has no replica identity.
func testUpdatesKeepWorking(t *testing.T, schema *schema) {
	s := schema.pipelineEnv(t)
	s.exec(t, `CREATE TABLE t (id int) PARTITION BY LIST (id); CREATE TABLE p1 PARTITION OF t FOR VALUES IN (1); ALTER TABLE p1 REPLICA IDENTITY FULL;
		CREATE TABLE c (id int PRIMARY KEY); INSERT INTO t VALUES (1)`)
	r := s.start(followTableT, copyToTableC)
	r.Await("c", 1)
	s.exec(t, "CREATE TABLE p2 PARTITION OF t DEFAULT; UPDATE t SET id = 2")
	r.AwaitFailure(`"p2" has no usable replica identity`)
	s.exec(t, "UPDATE t SET id = 3; ALTER TABLE p2 REPLICA IDENTITY FULL")
	r = s.start(followTableT, copyToTableC)
	s.awaitEqual(r, "TABLE t", "TABLE c")
	s.exec(t, "UPDATE t SET id = 4")
	s.awaitEqual(r, "TABLE t", "TABLE c")
	r.Stop()
}

func testAddedColumns(t *testing.T, schema *schema) {
	for _, identity := range []string{"DEFAULT", "FULL"} {
		s := schema.pipelineEnv(t)
		s.create(t, "id int PRIMARY KEY")
		s.exec(t, "DROP TABLE IF EXISTS c; CREATE TABLE c (LIKE t INCLUDING ALL); INSERT INTO t VALUES (1), (2); ALTER TABLE t REPLICA IDENTITY "+identity)
		blocks := []string{"FOLLOW(t, name=t, added_columns=more)", "COPY(c, key=id, name=c, added_columns=more)"}
		r := s.start(blocks...)
		for _, transaction := range []string{
			"SELECT",
			`ALTER TABLE t ADD "a'b" varchar(9) NOT NULL DEFAULT 'it''s\', ADD r float8 DEFAULT random(), ADD l int[], ADD j jsonb, ADD b bool DEFAULT true; INSERT INTO t VALUES (3)`,
			`UPDATE t SET l = '{1,NULL}', j = '{"a": "\n"}', "a'b" = '', b = NULL WHERE id = 1; DELETE FROM t WHERE id = 2`,
		} {
			s.exec(t, transaction)
			s.awaitEqual(r, "TABLE t", "TABLE c")
		}
		r.Stop()
		s.exec(t, "UPDATE t SET r = 0; ALTER TABLE t ADD n int DEFAULT -1")
		r = s.start(blocks...)
		s.awaitEqual(r, "TABLE t", "TABLE c")
		r.Stop()
		s.want(t, `INSERT INTO c VALUES (9) RETURNING "a'b", r, b, n`, "it's\\\\\t\\N\tt\t-1\n")
	}
	e := schema.sink([]connector.Column{{Name: "id"}, {Name: "more"}}, "mode", "upsert", "key", "id", "added_columns", "more")
	p := seriesPublication(t, "types", 1, "id,more\n"+`7,"{""x"":{""type"":""int, DROP r""}}"`+"\n")
	wantPermanent(t, schema.Publish(t.Context(), e, p), "add column x")
}

func testEventsSurviveAlteredTables(t *testing.T, schema *schema) {
	s := schema.pipelineEnv(t)
	s.create(t, "id int PRIMARY KEY, v varchar(1)")
	s.exec(t, "INSERT INTO t VALUES (1, 'a')")
	r := s.start(`FOLLOW(t, name=t, types=["id=int64"])`, `@sink("file://out.csv")`)
	r.Await("t", 1)
	s.exec(t, "UPDATE t SET v = 'b'; ALTER TABLE t ADD x int, ALTER id TYPE bigint, ALTER v TYPE text; INSERT INTO t VALUES (1e10, 'long', 1)")
	r.Await("t", 3)
	s.exec(t, "ALTER TABLE t RENAME v TO w; DELETE FROM t")
	r.AwaitFailure("column v, which was dropped or renamed")
	if out, err := os.ReadFile(filepath.Join(s.dir, "out.csv")); string(out) != "id,v,op\n1,a,insert\n1,b,update\n10000000000,long,insert\n" {
		t.Errorf("events = %q, %v", out, err)
	}
}

func testWiderIntegerCostsNoEvent(t *testing.T, schema *schema) {
	s := schema.pipelineEnv(t)
	s.create(t, "id int PRIMARY KEY")
	s.exec(t, "INSERT INTO t VALUES (1)")
	r := s.start(followTableT, `@sink("file://out.csv")`)
	r.Await("t", 1)
	s.exec(t, "ALTER TABLE t ALTER id TYPE bigint; INSERT INTO t VALUES (1e10)")
	r.AwaitFailure(`a value in column "id" does not fit`)
}

func testTotalsOverAJoin(t *testing.T, schema *schema) {
	s := schema.pipelineEnv(t)
	s.exec(t, `CREATE TABLE t (id int PRIMARY KEY, shop int, amount int, note text NOT NULL DEFAULT repeat('x', 50000));
		CREATE TYPE city AS ENUM ('a', 'b'); CREATE TABLE shops (shop int, city city); ALTER TABLE shops REPLICA IDENTITY FULL;
		CREATE TABLE c (city text PRIMARY KEY, total bigint); INSERT INTO t VALUES (1, 1, 5), (2, 2, 7); INSERT INTO shops VALUES (1, 'a'), (1, 'a'), (2, 'b')`)
	blocks := []string{
		followTableT, "FOLLOW(shops, name=shops)", `@step("select", from=t, fields=[shop, amount])`, `@step("join", with=shops, on=shop)`,
		`@step("aggregate", key=[city], total="sum(amount)")`, "UPSERT(c, key=city, name=c)",
	}
	for _, transaction := range []string{
		"SELECT", "UPDATE t SET amount = amount + 1; UPDATE shops SET shop = 3 - shop", "ALTER TABLE t ALTER amount TYPE int USING amount * 100",
		"DELETE FROM t WHERE id = 1; ALTER TYPE city RENAME VALUE 'a' TO 'c'", "TRUNCATE shops; INSERT INTO shops VALUES (2, 'b')",
	} {
		s.exec(t, transaction)
		r := s.start(blocks...)
		s.awaitEqual(r, "SELECT city, sum(amount) FROM t JOIN shops USING (shop) GROUP BY city", "TABLE c")
		r.Stop()
	}
	s.wantSmallState() // Column note is not used.
	s.start(followTableT, `@sink("file://out.csv")`).AwaitFailure("not for sink file://out.csv")
	s.start(followTableT, "UPSERT(c, key=id, name=c)").AwaitFailure("the state of t would be lost")
	blocks[1] = "FOLLOW(shops, name=shops, sslmode=require)"
	if got := connectortest.Compile(t, s.dir, s.dsl(blocks...), "").Diags.Render(); !strings.Contains(got, "cannot share a connection") {
		t.Errorf("diagnostics = %q", got)
	}
}

// Each transaction moves an amount between two tables, so every published total is 0. Table u has no key, so a change
// that is both in a snapshot and in the log would count twice.
func testSnapshotsOfBusyTables(t *testing.T, base *schema) {
	s, writer := base.pipelineEnv(t), &schema{server: base.server}
	s.exec(t, `CREATE TABLE t (k int PRIMARY KEY, n int); CREATE TABLE u (k int, n int); ALTER TABLE u REPLICA IDENTITY FULL; INSERT INTO t VALUES (1, 0);
		CREATE TABLE c (k int PRIMARY KEY, total bigint CHECK (total = 0), size bigint)`)
	writer.connect(t)
	done := make(chan error, 1)
	go func() {
		_, err := writer.admin.Exec(t.Context(), `DO $$ BEGIN FOR i IN 1..1000 LOOP
			IF i % 130 = 0 THEN ALTER TABLE busy.u ALTER n TYPE int USING -n; UPDATE busy.t SET n = -n; END IF;
			INSERT INTO busy.u VALUES (1, 1); PERFORM pg_sleep(0.001); UPDATE busy.t SET n = n - 1; COMMIT; END LOOP; END $$`)
		done <- err
	}()
	r := s.start(followTableT, "FOLLOW(u, name=u)", `@step("union", from=[t, u])`, `@step("aggregate", key=[k], total="sum(n)", size="count()")`, "UPSERT(c, key=k, name=c, on_error=fail)")
	s.awaitEqual(r, "SELECT 1, 0, 1001", "TABLE c")
	r.Stop()
	if err := <-done; err != nil {
		t.Error(err)
	}
}

func testResultKeyMustBeUnique(t *testing.T, schema *schema) {
	const query = "SELECT shop, amount FROM t"
	s := schema.pipelineEnv(t)
	s.create(t, "id int PRIMARY KEY, shop int, amount int")
	s.exec(t, "INSERT INTO t VALUES (1, 1, 10), (2, 2, 20); CREATE TABLE c (shop int PRIMARY KEY, amount int)")
	r := s.start(followTableT, sqlStep(query), "UPSERT(c, key=shop, name=c)")
	s.awaitEqual(r, query, "SELECT * FROM c")
	s.exec(t, "UPDATE t SET shop = 3 - shop") // The keys collide only inside the transaction.
	s.awaitEqual(r, query, "SELECT * FROM c")
	s.exec(t, "UPDATE t SET shop = 1")
	if err := r.AwaitFailure("several rows with the same shop"); err == nil {
		t.Error("the run succeeded")
	}
}
