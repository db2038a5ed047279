package postgres

import (
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/sdk/connector/wire"
	"github.com/runink/runink/tools/connectortest"
	"github.com/runink/runink/tools/servers"
)

// positionsAfterSnapshot runs a stream until it has read the table's snapshot, closes it, and returns its positions.
func (s *schema) positionsAfterSnapshot(t *testing.T) map[string]string {
	t.Helper()
	stream := s.follow(t, nil)
	defer stream.Close()
	stream.Rows(0)
	return stream.Positions
}

func testUnloggedChanges(t *testing.T, s *schema) {
	prepare := func() {
		s.exec(t, `DROP TABLE IF EXISTS t; DROP TYPE IF EXISTS pair, mood, hidden CASCADE;
			CREATE TYPE mood AS ENUM ('sad'); CREATE TYPE hidden AS ENUM ('x'); CREATE DOMAIN many AS hidden[]; CREATE TYPE pair AS (a int, b many)`)
		s.create(t, "id int PRIMARY KEY, price int, m mood, p pair, last text")
		s.exec(t, "INSERT INTO t VALUES (1, 5, 'sad', '(1,{x})', 'a'), (2, 5, NULL, NULL, NULL)")
	}
	for statements, want := range map[string]string{
		"ALTER TABLE t ALTER price TYPE int USING price * 100":                                                           "rewrote its rows",
		"ALTER TABLE t ALTER last TYPE text USING upper(last) | ALTER TABLE t ALTER last SET DEFAULT '' | VACUUM FULL t": "rewrote its rows",
		"ALTER TYPE mood RENAME VALUE 'sad' TO 'blue'":                                                                   "different labels",
		"ALTER TYPE hidden RENAME VALUE 'x' TO 'y'":                                                                      "different labels",
		"ALTER TYPE pair RENAME ATTRIBUTE a TO c":                                                                        "different labels or fields",
		"ALTER TABLE t DROP last, ADD last text DEFAULT 'b'":                                                             "a column was replaced",
		"ALTER PUBLICATION SLOT DROP TABLE t | DELETE FROM t | ALTER PUBLICATION SLOT ADD TABLE t":                       "was dropped or altered",
		"VACUUM FULL t | ALTER TABLE t ALTER price SET DEFAULT 1 | ALTER TYPE mood ADD VALUE 'glad' BEFORE 'sad'":        "",
		"UPDATE t SET price = 6 | CLUSTER t USING t_pkey | VACUUM FREEZE t":                                              "",
	} {
		prepare()
		from := s.positionsAfterSnapshot(t)
		for statement := range strings.SplitSeq(strings.ReplaceAll(statements, "SLOT", s.slot()), "|") {
			s.exec(t, statement)
		}
		stream := s.follow(t, from)
		if want != "" {
			wantPermanent(t, stream.Failure(), want)
		} else {
			stream.Rows(0)
		}
		stream.Close()
	}
	prepare()
	stream := s.follow(t, nil)
	stream.ToEnd()
	s.exec(t, "ALTER TABLE t ALTER price TYPE int USING price * 100")
	wantPermanent(t, stream.Failure(), "rewrote its rows")
}

func TestRestoredSource(t *testing.T) {
	isolateEnv(t)
	s := newSchema(t, servers.StartPostgres(t), "restored")
	s.create(t, "id int")
	first := s.positionsAfterSnapshot(t)
	restore := s.server.Backup(t)
	s.connect(t)
	stream := s.follow(t, first)
	s.exec(t, "INSERT INTO restored.t SELECT generate_series(1, 2000)")
	stream.Rows(2000)
	stream.ToEnd()
	stream.Close()
	from := maps.Clone(stream.Positions)
	wantResumeFails := func() {
		t.Helper()
		resumed := s.follow(t, from)
		defer resumed.Close()
		resumed.Commit()
		wantPermanent(t, resumed.Failure(), "restored from a backup")
	}
	restore()
	s.connect(t)
	wantResumeFails()
	s.exec(t, "CREATE TABLE restored.other AS SELECT generate_series(1, 50000)") // The WAL now extends past the stored position.
	wantResumeFails()
	wantResumeFails()

	restore()
	s.connect(t)
	s.exec(t, "INSERT INTO restored.t VALUES (1); COMMIT; CREATE TABLE restored.other AS SELECT generate_series(1, 50000)")
	wantResumeFails()
	stream = s.follow(t, first) // The server still has the history up to the backup.
	wantLines(t, stream.ToEnd(), `{"id":1,"op":"insert"}`)
}

func testRestoredSink(t *testing.T, s *schema) {
	s.exec(t, "CREATE TABLE t (n int); CREATE SCHEMA moved; CREATE TABLE moved.t (n int)")
	e := s.sink([]connector.Column{{Name: "n"}})
	following := func(number int) connector.Publication {
		p := seriesPublication(t, s.name, number, "n\n1\n")
		p.Follows = number > 1
		return p
	}
	for number := 1; number <= 4; number++ {
		s.publish(t, e, following(number))
	}
	for statement, want := range map[string]string{
		"UPDATE runink_series SET number = 1": "lost publications 2 to 4",
		"UPDATE runink_series SET number = 3": "lost publications 4 to 4",
		"DELETE FROM runink_series":           "lost publications 1 to 4",
	} {
		s.exec(t, statement)
		_, accept, _ := strings.Cut(wantPermanent(t, s.Publish(t.Context(), e, following(5)), want).Hint, "run: ")
		s.exec(t, accept)
		s.publish(t, e, following(5))
	}
	s.want(t, "SELECT count(*) FROM t", "7\n")
	closeNow(t.Context(), s.swapSession(nil).conn)
	e.Options["table"] = "moved.t"
	s.publish(t, e, following(6))
}

func testRestoredCopy(t *testing.T, schema *schema) {
	s := schema.pipelineEnv(t)
	s.create(t, "id int PRIMARY KEY")
	s.exec(t, "CREATE TABLE c (id int PRIMARY KEY); INSERT INTO t VALUES (1)")
	r := s.start(followTableT, copyToTableC)
	r.Await("c", 1)
	s.exec(t, "DELETE FROM c; DELETE FROM runink_series; INSERT INTO t VALUES (2)")
	r.AwaitFailure("has lost publications 1 to 1")
}

func testStalledConnection(t *testing.T, s *schema) {
	relay := servers.StartRelay(t, s.server.Address)
	s.watchdogInterval = 400 * time.Millisecond
	viaRelay := func(e connector.Endpoint) connector.Endpoint {
		e.URI, e.Follow = "postgres://"+relay.Address+"/postgres", true
		return e
	}
	s.create(t, "id int")
	// Slot creation waits for open transactions, and the server sends nothing during that time.
	s.exec(t, "BEGIN; INSERT INTO t VALUES (1)")
	stream := connectortest.Follow(t, s, viaRelay(s.endpoint()), wire.Stream{ID: s.name})
	stream.Next()
	s.exec(t, "SELECT pg_sleep(2); COMMIT")
	stream.Rows(1)
	relay.Silence()
	if err := stream.Failure(); err.Permanent || !strings.Contains(err.Error(), "has stalled") {
		t.Errorf("error for a stalled connection = %v, want a retryable errStalled", err)
	}
	s.exec(t, "INSERT INTO t VALUES (2)")
	wantLines(t, connectortest.Follow(t, s, viaRelay(s.endpoint()), wire.Stream{ID: s.name, From: stream.Positions}).Rows(1), `{"id":2,"op":"insert"}`)

	sink := viaRelay(s.sink([]connector.Column{{Name: "id"}}))
	s.publish(t, sink, seriesPublication(t, "a", 1, "id\n3\n"))
	relay.Silence()
	s.publish(t, sink, seriesPublication(t, "a", 2, "id\n4\n"))
	s.want(t, "SELECT count(*) FROM t", "4\n")
}

func testInterrupted(t *testing.T, schema *schema) {
	s := schema.pipelineEnv(t)
	relay := servers.StartRelay(t, s.server.Address)
	s.address = relay.Address
	s.create(t, "id int, filler text")
	const rows = "INSERT INTO t SELECT n, repeat('x', 1000) FROM generate_series(1, 3000) n"
	s.exec(t, rows)
	s.exec(t, "BEGIN; SELECT pg_current_xact_id()") // Slot creation waits for this transaction.
	r := s.start(followTableT, `@step("select", fields=[id, op])`, `@sink("file://out.csv", name=out)`)
	relay.CutAfter(2 << 20)
	s.exec(t, "COMMIT")
	r.Await("out", 3000)
	relay.CutAfter(2 << 20) // This time, cut the connection in the middle of a transaction.
	s.exec(t, rows)
	r.Await("out", 6000)
	r.Stop()
	out, err := os.ReadFile(filepath.Join(s.dir, "out.csv"))
	if n := strings.Count(string(out), "\n"); err != nil || n != 6001 || strings.Count(r.Log(), "restarting from the last checkpoint") != 2 {
		t.Errorf("sink has %d lines, %v; want 6001 lines and 2 restarts in the log:\n%s", n, err, r.Log())
	}
}

func testSlotsAreDropped(t *testing.T, schema *schema) {
	s := schema.pipelineEnv(t)
	s.create(t, "id int")
	s.exec(t, "INSERT INTO t VALUES (1)")
	publications := "SELECT count(*) FROM pg_publication_tables WHERE schemaname = '" + s.name + "'"
	run := func() *connectortest.Running {
		r := s.start(followTableT, `@sink("file://out.csv")`)
		r.Await("t", 1)
		return r
	}
	for _, s.options.Reread = range []bool{false, true} {
		run().Stop()
		s.want(t, "SELECT temporary FROM pg_replication_slots", "f\n")
		s.want(t, publications, "1\n")
	}
	s.dropSlots(t)
	s.options.State = ""
	r := run()
	s.want(t, "SELECT temporary FROM pg_replication_slots", "t\n")
	r.Stop()
	r = run()
	s.exec(t, "SELECT pg_terminate_backend(active_pid) FROM pg_replication_slots")
	r.AwaitFailure("and with it the temporary replication slot")
	s.want(t, "SELECT count(*) FROM pg_replication_slots", "0\n")
	s.want(t, publications, "1\n")
}
