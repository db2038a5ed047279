package mysql

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/runink/runink/pipeline/local"
	"github.com/runink/runink/tools/connectortest"
	"github.com/runink/runink/tools/servers"
)

//test:covers pipeline/connect pipeline/engine/streaming sdk/connector
func TestChangeDataCapture(t *testing.T) {
	isolateEnv(t)
	s := startLoggingServer(t, 1)
	for _, test := range []struct {
		name string
		run  func(*testing.T, *testDB)
	}{
		{"values", testLoggedValues},
		{"keys", testKeys},
		{"statements", testStatements},
		{"XA", testXA},
		{"commit times", testCommitTimes},
		{"cascades", testCascades},
		{"random cascades", testRandomCascades},
		{"cascade of accents", testCascadeOfAccents},
		{"cascades in a pipeline", testCascadesInPipeline},
		{"resumed snapshot", testResumedSnapshot},
		{"concurrent writers", testConcurrentWriters},
		{"changed pipeline", testChangedPipeline},
		{"refusals", testRefusals},
		{"privileges", testPrivileges},
		{"silent connection", testSilentConnection},
		{"pipeline", testPipeline},
		{"collations", testCollations},
		{"larger than memory", testTransactionLargerThanMemory},
		{"lost log", testLostLog},
		{"failover", testFailover},
	} {
		t.Run(test.name, func(t *testing.T) { test.run(t, s) })
	}
}

const (
	createT = "CREATE TABLE t (id int PRIMARY KEY, v decimal(5,2), s varchar(2000), unread int)"
	fillT   = "INSERT INTO t (id, v, s) VALUES (1, 1.25, 'a'), (2, 2.75, 'b'), (11, 3, NULL)"
	followT = "t id v s"
)

func testCommitTimes(t *testing.T, s *testDB) {
	s = s.fresh(t, createT, fillT)
	f := s.newFollower(t, "t id")
	f.endpoint.Usage.CommitTimes = true
	f.reconnect()
	f.catchUp()
	f.tables[0].columns = []string{"op"}
	s.exec(t, s.either("SET timestamp = 1714521600", "SET original_commit_timestamp = 1714521600000000"), "DELETE FROM t")
	f.catchUp()
	if got := fmt.Sprint(f.tables[0].rows); !strings.Contains(got, "delete at 2024-05-01T00:00:00Z") {
		t.Errorf("got the operations %s, want deletes with their time", got)
	}
}

func testStatements(t *testing.T, s *testDB) {
	const (
		partition = "ALTER TABLE t PARTITION BY RANGE (id) (PARTITION a VALUES LESS THAN (10), PARTITION b VALUES LESS THAN MAXVALUE)"
		shadow    = "CREATE TABLE shadow LIKE t; INSERT INTO shadow (id) VALUES (7)"
		myisam    = "CREATE TABLE m (x int) ENGINE=MyISAM"
	)
	large := "INSERT INTO t (id, s) SELECT n + 100, repeat('x', 2000) FROM " + numbers(maxBuffered/2000)
	// MariaDB logs rolled-back rows if the transaction wrote to MyISAM, which MySQL refuses. Only MySQL has partial JSON.
	irreversible, onMariaDB := "DO 0", 0
	if s.server.MariaDB {
		irreversible, onMariaDB = "INSERT INTO m VALUES (1)", 1
	}
	for _, tt := range []struct {
		name, before, statements string
		repairs                  int
	}{
		{"rows", "", "UPDATE t SET id = id + 1 ORDER BY id DESC; REPLACE INTO t (id) VALUES (2); FLUSH BINARY LOGS; DELETE FROM t WHERE id = 3", 0},
		{"truncate", "", "/* tool */ truncate `shop`.t", 0},
		{"added and dropped columns", "", "ALTER TABLE t ADD x int DEFAULT 5 FIRST; UPDATE t SET v = 9; ALTER TABLE t DROP unread, ADD INDEX (v); OPTIMIZE TABLE t", 0},
		{"other tables", myisam, "CREATE TABLE u SELECT * FROM t; INSERT INTO m VALUES (1); TRUNCATE u; DROP TABLE u", 0},
		{"temporary table of the same name", "", "CREATE TEMPORARY TABLE t (x int); TRUNCATE t; DROP TEMPORARY TABLE t", 0},
		{"other GTIDs", "", s.either("SET gtid_domain_id = 7", "SET gtid_next = 'AUTOMATIC:tag'") + "; UPDATE t SET v = 9", 0},
		{"wider type", "", "ALTER TABLE t MODIFY id bigint; INSERT INTO t (id) VALUES (1 << 40)", 1},
		{"rounded and widened again", "", "ALTER TABLE t MODIFY v decimal(5,0); ALTER TABLE t MODIFY v decimal(5,2)", 1},
		{"dropped key", "", "ALTER TABLE t DROP PRIMARY KEY; " + fillT, 1},
		{"moved between partitions", partition, "UPDATE t SET id = 12 WHERE id = 1", 0},
		{"dropped partition", partition, "ALTER TABLE t DROP PARTITION a", 1},
		{"exchanged partition", shadow + "; " + partition, "ALTER TABLE t EXCHANGE PARTITION a WITH TABLE shadow", 1},
		{"online schema change", shadow, "RENAME TABLE t TO old, shadow TO t; UPDATE old SET v = 0", 1},
		{"recreated", "", "DROP TABLE t; " + createT, 1},
		{"statement through a view", "CREATE VIEW w AS SELECT * FROM t", "SET binlog_format = STATEMENT; UPDATE w SET v = 9; SET binlog_format = ROW", 1},
		{"minimal image", "", "SET binlog_row_image = MINIMAL; UPDATE t SET v = 9; SET binlog_row_image = FULL", 1},
		{
			"partial JSON", "UPDATE t SET s = json_array(1, repeat('x', 99)); ALTER TABLE t MODIFY s json",
			s.either("", "SET binlog_row_value_options = PARTIAL_JSON; ") + "UPDATE t SET s = json_set(s, '$[0]', 2)" +
				s.either("", "; SET binlog_row_value_options = ''"), 1 - onMariaDB,
		},
		{"savepoints", myisam, "BEGIN; UPDATE t SET v = 9; SAVEPOINT `a b`; DELETE FROM t; " + irreversible + "; ROLLBACK TO `A B`; COMMIT", 0},
		{"rollback", myisam, "BEGIN; DELETE FROM t; " + irreversible + "; ROLLBACK", 0},
		{"large and compressed", s.either("SET GLOBAL log_bin_compress = ON", "SET binlog_transaction_compression = ON"), large + s.either("; SET GLOBAL log_bin_compress = OFF", ""), 0},
		{"large rollback", myisam, "BEGIN; UPDATE t SET v = 9; SAVEPOINT a; " + large + "; " + irreversible + "; ROLLBACK TO a; COMMIT", onMariaDB},
		{"large XA", "", "XA START 'x'; " + large + "; DELETE FROM t WHERE id > 105; XA END 'x'; XA PREPARE 'x'; XA COMMIT 'x'", 1},
	} {
		t.Run(tt.name, func(t *testing.T) {
			s := s.fresh(t, createT, fillT)
			if tt.before != "" {
				s.exec(t, strings.Split(tt.before, "; ")...)
			}
			f := s.follow(t, followT)
			f.catchUp()
			f.stream.Close() // the catalog gets ahead of the log
			s.exec(t, strings.Split(tt.statements, "; ")...)
			f.reconnect()
			f.catchUp()
			s.exec(t, "INSERT INTO t (id, s) VALUES (50, '[50]')", "UPDATE t SET s = '[11]' WHERE id = 11")
			f.reconnect()
			f.verify()
			f.wantSnapshots(1 + tt.repairs)
		})
	}
}

func testXA(t *testing.T, s *testDB) {
	s = s.fresh(t, createT, fillT)
	f := s.follow(t, followT)
	f.catchUp()
	prepare := func(id string) *testDB {
		other := s.session(t)
		other.exec(t, "XA START '"+id+"'", "DELETE FROM t WHERE id = "+id, "XA END '"+id+"'", "XA PREPARE '"+id+"'")
		return other
	}
	first, second, third := prepare("1"), prepare("2"), prepare("11")
	f.verify()
	second.exec(t, "XA COMMIT '2'")
	first.exec(t, "XA ROLLBACK '1'", "XA START 'x'", "UPDATE t SET v = 9 WHERE id = 1", "XA END 'x'", "XA COMMIT 'x' ONE PHASE")
	f.verify()
	f.wantSnapshots(1)
	f.reconnect()
	third.exec(t, "XA COMMIT '11'")
	f.verify()
	f.wantSnapshots(2)
}

func testCascades(t *testing.T, s *testDB) {
	s = s.fresh(t, "CREATE TABLE a (id int PRIMARY KEY, x int)",
		"CREATE TABLE b (id int PRIMARY KEY, FOREIGN KEY (id) REFERENCES a (id) ON DELETE CASCADE ON UPDATE CASCADE)",
		"CREATE TABLE t (id int PRIMARY KEY, b int, FOREIGN KEY (b) REFERENCES b (id) ON DELETE SET NULL ON UPDATE CASCADE)",
		"INSERT INTO a VALUES (1, 1), (2, 2)", "INSERT INTO b VALUES (1), (2)", "INSERT INTO t VALUES (1, 1), (2, 2)")
	f := s.follow(t, "t id b")
	f.catchUp()
	s.exec(t, "UPDATE a SET x = 5", "INSERT INTO a VALUES (3, 3)")
	f.verify()
	f.wantSnapshots(1)
	for _, statement := range []string{"DELETE FROM a WHERE id = 1", "UPDATE a SET id = 7 WHERE id = 2"} {
		s.exec(t, statement)
		f.verify()
	}
}

func testResumedSnapshot(t *testing.T, s *testDB) {
	const rows = chunkRows + 3000
	s = s.fresh(t, "CREATE TABLE t (k varchar(4) COLLATE latin1_german2_ci, id bigint unsigned, v int, PRIMARY KEY (k, id))",
		"INSERT INTO t SELECT IF(n < 10, 'Z', elt(n % 2 + 1, 'ä', 'AE')), 18446744073709551615 - n, n FROM "+numbers(rows))
	f := s.follow(t, "t k id v")
	if p := f.step(); !p.Withheld {
		t.Fatal("the first position is after the snapshot")
	}
	f.stream.Close()
	s.exec(t, "DELETE FROM t WHERE v % 1000 = 1", "UPDATE t SET k = 'a' WHERE v % 1000 = 2", "UPDATE t SET k = 'y' WHERE v % 1000 = 3")
	f.reconnect()
	f.verify()
	if f.received > rows+200 {
		t.Errorf("received %d changes for %d rows", f.received, rows)
	}
}

// testConcurrentWriters moves amounts between a table with a key and one without, while the reader reconnects and
// takes snapshots. The total must be zero at every position.
func testConcurrentWriters(t *testing.T, s *testDB) {
	s = s.fresh(t, "CREATE TABLE t (id int PRIMARY KEY, v int)", "CREATE TABLE u (v int)", "INSERT INTO t SELECT n, 0 FROM "+numbers(50))
	var writers sync.WaitGroup
	ctx, stop := context.WithCancel(t.Context())
	defer writers.Wait()
	defer stop()
	for seed := range uint64(3) {
		c, random := s.session(t).admin, rand.New(rand.NewPCG(seed, 0))
		writers.Go(func() {
			for i := 0; i < 5000 && ctx.Err() == nil; i++ {
				amount := 1 + random.IntN(9)
				for _, statement := range []string{
					"BEGIN", fmt.Sprintf("UPDATE t SET v = v - %d WHERE id = %d", amount, random.IntN(50)), fmt.Sprintf("INSERT INTO u VALUES (%d)", amount), "COMMIT",
				} {
					if err := c.exec(t.Context(), statement); err != nil {
						t.Error(err)
						return
					}
				}
			}
		})
	}
	f := s.follow(t, "t v", "u v")
	for step := 1; f.snapshots < 8; step++ {
		before, total := f.snapshots, 0
		f.step()
		for _, c := range f.tables {
			for row, count := range c.rows {
				v, err := strconv.Atoi(row)
				f.must(err)
				total += v * count
			}
		}
		if total != 0 {
			t.Fatalf("the total is %d at %s", total, f.position)
		}
		if f.snapshots > before {
			s.exec(t, "ALTER TABLE "+f.tables[before%2].name+" MODIFY v int")
		}
		if step&(step-1) == 0 { // less and less often, so that the reader catches up
			f.reconnect()
		}
	}
	stop()
	writers.Wait()
	f.verify()
}

func testChangedPipeline(t *testing.T, s *testDB) {
	s = s.fresh(t, createT, fillT, "CREATE TABLE u SELECT * FROM t")
	f := s.follow(t, "t id later")
	f.catchUp()
	s.exec(t, "ALTER TABLE t ADD later int DEFAULT 5")
	f.verify()
	f.add("u id v")
	f.reconnect()
	f.verify()
	s.exec(t, "ALTER TABLE t DROP later")
	f.wantStop("column later, which the pipeline reads, was dropped")
}

func testRefusals(t *testing.T, s *testDB) {
	cases := map[string]string{"CREATE TABLE t (id int) ENGINE=MyISAM": "MyISAM", "CREATE VIEW t AS SELECT 1 AS id": "VIEW", "CREATE TABLE t (op int)": "column named op"}
	if s.server.MariaDB {
		cases["CREATE TABLE t (id int) WITH SYSTEM VERSIONING"] = "SYSTEM VERSIONED"
		cases["CREATE TABLE t (id int, x text COMPRESSED)"] = "COMPRESSED"
	}
	for create, cause := range cases {
		s.fresh(t, create).follow(t, "t id").wantStop(cause)
	}
	s = s.fresh(t, createT)
	f := s.newFollower(t, followT)
	f.endpoint.Usage.NotNull = []string{"s"}
	f.reconnect()
	f.catchUp()
	s.exec(t, fillT)
	f.wantStop("null")

	f = s.follow(t, followT)
	f.catchUp()
	s.exec(t, "SET GLOBAL binlog_row_metadata = MINIMAL", "DELETE FROM t")
	f.wantStop("binlog_row_metadata=MINIMAL")
	s.exec(t, "SET GLOBAL binlog_row_metadata = FULL")
	f.reconnect()
	f.verify()
}

func testPrivileges(t *testing.T, s *testDB) {
	s = s.fresh(t, createT, fillT, "CREATE USER follower IDENTIFIED BY 'planted' REQUIRE SSL", "GRANT SELECT ON shop.t TO follower")
	f := s.newFollower(t, followT)
	f.endpoint.Auth = "follower:planted"
	for _, privilege := range []string{"REPLICATION CLIENT", "REPLICATION SLAVE"} {
		f.reconnect()
		f.wantStop(privilege)
		s.exec(t, "GRANT "+privilege+" ON *.* TO follower")
	}
	f.reconnect()
	f.verify()
	s.exec(t, "UPDATE t SET v = 9")
	f.verify()
}

func testSilentConnection(t *testing.T, s *testDB) {
	s = s.fresh(t, createT, fillT)
	relay := servers.StartRelay(t, s.server.Address)
	f := s.newFollower(t, followT)
	s.timeout, f.endpoint.URI = 3*time.Second, "mysql://"+relay.Address+"/shop"
	f.reconnect()
	f.catchUp()
	f.stream.ToEnd()
	relay.Silence()
	s.exec(t, "UPDATE t SET v = 9")
	if e := f.stream.Failure(); e.Permanent || !strings.Contains(e.Error(), "timeout") {
		t.Errorf("stopped with %+v, want a timeout that is retried", *e)
	}
	f.reconnect()
	f.verify()
}

// testPipeline runs a captured and a polled source through the compiler and the engine.
func testPipeline(t *testing.T, s *testDB) {
	s = s.fresh(t, "CREATE TABLE t (id bigint unsigned PRIMARY KEY, price decimal(6,2), at datetime, doc json, wide decimal(60,2), s text)",
		`INSERT INTO t VALUES (1, 1.5, '2024-05-31 08:15:00', '{"a": [1.0]}', 7, '')`, "SET sql_mode = ''",
		"INSERT INTO t (id, at) VALUES (2, 0)", "CREATE TABLE u (id bigint unsigned PRIMARY KEY)")
	connectortest.InstallConnector(t, "mysql")
	t.Setenv("MYSQL_PWD", s.server.Password)
	dir, dsl := t.TempDir(), "@checkpoint(every=20ms)\nScenario: test\n\n"
	for _, source := range [][2]string{{"captured", "table=t"}, {"empty", "table=u"}, {"polled", "table=t, growing=id"}} {
		dsl += fmt.Sprintf("@source(\"mysql://%s@%s/shop\", follow=true, null=\"0000-00-00 00:00:00\", %s, name=%s)\n\n@sink(\"file://%[4]s.jsonl\", from=%[4]s, name=to_%[4]s)\n\n",
			s.server.User, s.server.Address, source[1], source[0])
	}
	dsl += `@dlq("file://rejected.jsonl")`
	o := local.StreamOptions{State: filepath.Join(dir, "state")}
	r := connectortest.Start(t, dir, dsl, o)
	r.Await("captured", 2)
	r.Await("polled", 2)
	r.Stop()
	s.exec(t, "UPDATE t SET price = 2 WHERE id = 1", "ALTER TABLE u MODIFY id bigint", "INSERT INTO u VALUES (5)")
	r = connectortest.Start(t, dir, dsl, o)
	r.Await("empty", 1)
	r.Stop()
	read := func(name string) string {
		content, err := os.ReadFile(filepath.Join(dir, name+".jsonl"))
		if err != nil {
			t.Fatal(err)
		}
		return string(content)
	}
	inserts := strings.ReplaceAll(read("polled"), "}\n", `,"op":"insert"}`+"\n")
	first, _, _ := strings.Cut(inserts, "\n")
	want := inserts + strings.NewReplacer("1.50", "2.00", "insert", "update").Replace(first) + "\n" + `{"id":5,"op":"insert"}` + "\n"
	if got := read("captured") + read("empty"); got != want {
		t.Errorf("got\n%swant\n%s", got, want)
	}
}
