package postgres

import (
	"encoding/csv"
	"encoding/json"
	"errors"
	"fmt"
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

//test:covers pipeline/compile/cdc pipeline/connect pipeline/engine/streaming sdk/connector
func TestFollowTables(t *testing.T) {
	isolateEnv(t)
	server := servers.StartPostgres(t)
	for name, test := range map[string]func(*testing.T, *schema){
		"changes": testChanges, "first_snapshot": testFirstSnapshot, "long_transaction": testLongTransaction, "same_values": testSameValues,
		"quiet": testIdleTable, "large_values": testLargeValues, "skipped": testSkipped, "broken": testBreakingChanges,
		"unfollowable": testUnsupportedTables, "rights": testPrivileges, "local_stream": testLocalStream, "before_truncate": testBeforeTruncate,
		"without_op": testAppendWithoutOperation, "expiring_totals": testExpiringTotalsAreRefused, "marks": testMarksSurviveChanges,
		"go_steps": testGoStepsBeforeACopy, "no_new_rows": testChangesAreNotNewRows, "copies": testCopiesStayConsistent, "every_value": testCopyKeepsEveryValue, "in_a_file": testChangesInAFile,
		"empty_arrays": testEmptyTableWithArrays, "rejected": testRejectedChangeEndsTheRun, "corrections": testCorrections, "not_late": testFirstRowsAreNotLate,
		"unlogged": testUnloggedChanges, "restored_sink": testRestoredSink, "restored_copy": testRestoredCopy, "silent": testStalledConnection,
		"unique_values": testUniqueValuesMove, "deferred_key": testDeferrableKey, "null_keys": testNullKeys, "renamed": testRenamedSourceLeavesSlot,
		"early": testEarlyResults, "versions": testDeleteEndsVersion, "star": testStarOmitsOperation,
		"window_update": testUpdateEndsAWindowOverEvents, "rejected_in_join": testRejectionInAJoinEndsACopy,
		"interrupted": testInterrupted, "slots": testSlotsAreDropped, "lost_state": testStartWithoutState,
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
	t.Run("server", func(t *testing.T) { testServerFailures(t, newSchema(t, server, "server")) })
}

func (s *schema) dropSlots(t *testing.T) {
	t.Helper()
	s.exec(t, "SELECT pg_terminate_backend(active_pid, 60000) FROM pg_replication_slots; SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots")
}

// create creates table t with the settings that change data capture requires.
func (s *schema) create(t *testing.T, columns string) {
	t.Helper()
	s.exec(t, fmt.Sprintf("DROP TABLE IF EXISTS %s.t; CREATE TABLE %[1]s.t (%s); ALTER TABLE %[1]s.t REPLICA IDENTITY FULL", s.name, columns))
}

func (s *schema) follow(t *testing.T, from map[string]string) *connectortest.Stream {
	t.Helper()
	return connectortest.Follow(t, s, s.endpoint(), wire.Stream{ID: s.name, From: from})
}

func (s *schema) slot() string { return string(slotOf(s.name, "")) }

func wantLines(t *testing.T, got string, want ...string) {
	t.Helper()
	if strings.TrimSuffix(got, "\n") != strings.Join(want, "\n") {
		t.Errorf("got rows\n%.2000s\nwant\n%.2000s", got, strings.Join(want, "\n"))
	}
}

func testChanges(t *testing.T, s *schema) {
	s.create(t, "id int PRIMARY KEY, v text")
	s.exec(t, "INSERT INTO t VALUES (1, 'a')")
	stream := s.follow(t, nil)
	wantLines(t, stream.Rows(1), `{"id":1,"v":"a","op":"insert"}`)
	committed := maps.Clone(stream.Positions)
	s.exec(t, "BEGIN; INSERT INTO t VALUES (9, 'undone'); ROLLBACK")
	s.exec(t, "INSERT INTO t VALUES (2, NULL); UPDATE t SET v = '' WHERE id = 2; UPDATE t SET id = 3 WHERE id = 1; DELETE FROM t WHERE id = 2")
	changes := []string{
		`{"id":2,"v":null,"op":"insert"}`, `{"id":2,"v":"","op":"update"}`,
		`{"id":1,"v":"a","op":"delete"}`, `{"id":3,"v":"a","op":"insert"}`, `{"id":2,"v":"","op":"delete"}`,
	}
	wantLines(t, stream.Rows(1), changes...)
	wantLines(t, stream.ToEnd()+stream.ToEnd())
	stream.Close()

	// Changes that were sent but not committed are sent again.
	resumed := s.follow(t, committed)
	wantLines(t, resumed.ToEnd(), changes...)
	resumed.Close()
	s.exec(t, "INSERT INTO t VALUES (4, 'b')")
	wantLines(t, s.follow(t, stream.Positions).ToEnd(), `{"id":4,"v":"b","op":"insert"}`)

	second := connectortest.Follow(t, s, s.endpoint(), wire.Stream{ID: s.name, Copy: 1, Copies: 2})
	if head, _ := second.Next(); head.Splits == nil || len(*head.Splits) > 0 {
		t.Errorf("first frame of the second copy = %+v, want an empty split list", head)
	}
}

// The snapshot has a position only at its end, so it restarts after a failure. It excludes rows that are written
// while it is being read.
func testFirstSnapshot(t *testing.T, s *schema) {
	const rows = 30_000
	s.create(t, "id int PRIMARY KEY")
	s.exec(t, fmt.Sprintf("INSERT INTO t SELECT generate_series(1, %d)", rows))
	var stream *connectortest.Stream
	var first string
	for i := range 2 {
		stream = s.follow(t, nil)
		stream.Next() // the list of splits
		if _, first = stream.Next(); first == "" || len(stream.Positions) > 0 {
			t.Fatalf("first piece = %d bytes with positions %v, want data and no position", len(first), stream.Positions)
		}
		s.exec(t, fmt.Sprintf("INSERT INTO t VALUES (%d)", -i))
		if i == 0 {
			stream.Close()
		}
	}
	if n := strings.Count(first+stream.Rows(1), "\n"); n != rows+1 {
		t.Errorf("snapshot rows = %d, want %d", n, rows+1)
	}
	wantLines(t, stream.Rows(1), `{"id":-1,"op":"insert"}`)
}

func testLongTransaction(t *testing.T, s *schema) {
	const rows = 100_000
	s.create(t, "id int")
	stream := s.follow(t, nil)
	stream.ToEnd()
	s.exec(t, fmt.Sprintf("INSERT INTO t SELECT generate_series(1, %d)", rows))
	for n := 0; n < rows; {
		head, data := stream.Next()
		if n += strings.Count(data, "\n"); len(data) > 3*connector.PieceSize || 0 < n && n < rows && (head.Position != "" || head.AtEnd) {
			t.Fatalf("piece of %d bytes ending at row %d has header %+v; want a bounded size, and no position inside the transaction", len(data), n, head)
		}
	}
}

// A row has the same JSON line whether it comes from a change, the snapshot or the compiler's sample. Its values
// have the same text as in a batch read, regardless of the database's settings.
func testSameValues(t *testing.T, s *schema) {
	s.exec(t, `CREATE TYPE mood AS ENUM ('very "happy"'); CREATE TYPE pair AS (a int, b text); CREATE DOMAIN flag AS bool; CREATE DOMAIN numbers AS int[];
		ALTER DATABASE postgres SET TimeZone = 'America/New_York'; ALTER DATABASE postgres SET DateStyle = 'German'`)
	defer s.exec(t, "ALTER DATABASE postgres RESET ALL")
	var columns, values []string
	for i, x := range [][2]string{
		{"numeric", "12345678901234567890123456789012345678901234567890.10"},
		{"numeric(6,2)", "-1.5"},
		{"bigint", "-9223372036854775808"},
		{"float8", "0.1"},
		{"float4", "1e-7"},
		{"bool", "t"},
		{"flag", "f"},
		{"text", "007"},
		{"text", "é,\"b\"\n\\c\x01"},
		{"char(3)", "a"},
		{"timestamptz", "2024-05-31 08:15:00.123456+02"},
		{"timestamp", "2024-05-31 08:15:00"},
		{"date", "2024-05-31"},
		{"interval", "1 month -2 days 03:00:01.5"},
		{"uuid", "A0EEBC99-9C0B-4EF8-BB6D-6BB9BD380A11"},
		{"json", "{\"b\":\n1.0}"},
		{"jsonb", `{"a": [1]}`},
		{"bytea", `\x00ff`},
		{"int[]", "{1,3}"},
		{"numbers", "{2}"},
		{"text[]", `{a,"b,c"}`},
		{"timestamptz[]", `{2024-05-31 08:15:00+02}`},
		{"mood", `very "happy"`},
		{"pair", `(1,x)`},
		{"money", "1200.50"},
		{"inet", "10.0.0.1/8"},
	} {
		columns, values = append(columns, fmt.Sprintf("c%d %s", i, x[0])), append(values, "'"+x[1]+"'")
	}
	s.create(t, strings.Join(columns, ", "))
	stream := s.follow(t, nil)
	wantLines(t, stream.ToEnd())
	s.exec(t, "INSERT INTO t VALUES ("+strings.Join(values, ", ")+"); INSERT INTO t DEFAULT VALUES")
	changes := stream.Rows(2)
	stream.Close()
	wantLines(t, s.follow(t, nil).ToEnd(), strings.TrimSpace(changes))

	e := s.endpoint()
	e.Follow = true
	wantLines(t, s.read(t, e)[0], strings.TrimSpace(changes))
	if _, err := s.Splits(t.Context(), e); err != nil {
		t.Fatal(err)
	}
	types, err := s.Types(t.Context(), e)
	s.releaseSnapshot(t.Context())
	if err != nil || types[len(types)-1] != (connector.Column{Name: "op", Type: "string"}) {
		t.Fatalf("Types() = %v, %v; want op as the last column", types, err)
	}
	if facts, err := s.Plan(e); err != nil || facts.Format != "jsonl" {
		t.Errorf("Plan() format = %q, %v; want jsonl", facts.Format, err)
	}

	bounded, err := csv.NewReader(strings.NewReader(s.read(t, s.endpoint())[0])).ReadAll()
	var row map[string]json.RawMessage
	if err = errors.Join(err, json.NewDecoder(strings.NewReader(changes)).Decode(&row)); err != nil {
		t.Fatal(err)
	}
	for i, name := range bounded[0] {
		got, want := string(row[name]), strings.ReplaceAll(bounded[1][i], "\n", " ")
		if types[i].Type == "string" && got[0] == '"' || types[i].Type == "time" {
			err, want = json.Unmarshal(row[name], &got), bounded[1][i]
		}
		if err != nil || got != want {
			t.Errorf("%s is %s in the stream, but %s in the batch read: %v", columns[i], got, want, err)
		}
	}
}

// The slot of an idle table must not retain the WAL of other tables, but only committed positions may advance it.
func testIdleTable(t *testing.T, s *schema) {
	s.create(t, "id int")
	stream := s.follow(t, nil)
	stream.ToEnd()
	s.exec(t, "CREATE TABLE other AS SELECT generate_series(1, 100000) n")
	end := strings.TrimSpace(s.rows(t, "SELECT pg_current_wal_flush_lsn()"))
	slotAdvanced := func() bool {
		return s.rows(t, fmt.Sprintf("SELECT confirmed_flush_lsn >= '%s' FROM pg_replication_slots WHERE slot_name = '%s'", end, s.slot())) == "t\n"
	}
	for range 3 {
		wantLines(t, stream.ToEnd())
	}
	if slotAdvanced() {
		t.Error("an uncommitted position was confirmed to the server")
	}
	for stream.Commit(); !slotAdvanced(); stream.Commit() {
		stream.Next()
	}
}

// An update message omits large values that did not change.
func testLargeValues(t *testing.T, s *schema) {
	large := strings.Repeat("x", 100_000)
	s.create(t, "n int, large text")
	s.exec(t, "ALTER TABLE t ALTER large SET STORAGE EXTERNAL; INSERT INTO t VALUES (1, '"+large+"')")
	stream := s.follow(t, nil)
	stream.ToEnd()
	s.exec(t, "UPDATE t SET n = 2")
	wantLines(t, stream.Rows(1), `{"n":2,"large":"`+large+`","op":"update"}`)
	s.exec(t, "ALTER TABLE t REPLICA IDENTITY DEFAULT; ALTER TABLE t ADD PRIMARY KEY (n); UPDATE t SET n = 3; ALTER TABLE t REPLICA IDENTITY FULL")
	wantPermanent(t, stream.Failure(), "complete rows")
}

// If replication starts before the slot's confirmed position, the server silently skips ahead. The connector must
// report an error instead.
func testSkipped(t *testing.T, s *schema) {
	s.create(t, "id int")
	stream := s.follow(t, nil)
	stream.ToEnd()
	backup := maps.Clone(stream.Positions)
	s.exec(t, "INSERT INTO t VALUES (1)")
	stream.Rows(1)
	stream.Commit()
	lsn, _, _ := strings.Cut(stream.Positions[stream.Splits[0]], " ")
	for s.rows(t, "SELECT confirmed_flush_lsn FROM pg_replication_slots") != lsn+"\n" {
		stream.Next()
	}
	stream.Close()
	wantPermanent(t, s.follow(t, backup).Failure(), "from a backup")
}

// Each of these statements must make the stream fail, both while it is running and when it resumes.
func testBreakingChanges(t *testing.T, s *schema) {
	for statement, want := range map[string]string{
		"DROP PUBLICATION " + s.slot() + "; INSERT INTO t VALUES (1)": "was dropped or altered",
		"TRUNCATE t":                   "TRUNCATE",
		"ALTER TABLE t RENAME id TO v": "table's columns have changed",
		"ALTER TABLE t ALTER id TYPE text; INSERT INTO t VALUES ('a')":               "table's columns have changed",
		"DROP TABLE t; CREATE TABLE t (id int); ALTER TABLE t REPLICA IDENTITY FULL": "recreated",
		"DROP PUBLICATION " + s.slot():                                               "was dropped or altered",
	} {
		s.create(t, "id int")
		stream := s.follow(t, nil)
		stream.ToEnd()
		s.exec(t, statement)
		wantPermanent(t, stream.Failure(), want)
		if hint := wantPermanent(t, s.follow(t, stream.Positions).Failure(), want).Hint; !strings.Contains(hint, "--reread") {
			t.Errorf("%s: hint = %q, want it to mention --reread", statement, hint)
		}
	}
	stream := s.follow(t, nil)
	stream.ToEnd()
	stream.Close()
	for range 2 {
		if err := s.Release(t.Context(), s.endpoint(), s.name); err != nil {
			t.Fatal(err)
		}
	}
	wantPermanent(t, s.follow(t, stream.Positions).Failure(), "no longer exists")
}

func testUnsupportedTables(t *testing.T, s *schema) {
	const full = "; ALTER TABLE t REPLICA IDENTITY FULL"
	for statement, want := range map[string]string{
		"CREATE TABLE t (id int)":                                                  "no usable replica identity",
		"CREATE TABLE t (id int PRIMARY KEY DEFERRABLE)":                           "no usable replica identity",
		"CREATE TABLE t (op text)" + full:                                          "has a column named op",
		"CREATE TABLE t (n int, m int GENERATED ALWAYS AS (n) STORED PRIMARY KEY)": "no usable replica identity",
		"CREATE UNLOGGED TABLE t (id int)" + full:                                  "change data capture does not support",
		"CREATE TABLE t (id int); CREATE TABLE child () INHERITS (t)" + full:       "change data capture does not support",
	} {
		s.exec(t, "DROP TABLE IF EXISTS t CASCADE; "+statement)
		e := s.endpoint()
		e.Follow = true
		_, err := s.Splits(t.Context(), e)
		wantPermanent(t, err, want)
		wantPermanent(t, s.follow(t, nil).Failure(), want)
	}
	for _, e := range []connector.Endpoint{s.query(t, "SELECT 1"), s.endpoint("growing", "id")} {
		e.Follow = true
		_, err := s.Plan(e)
		wantPermanent(t, err, "follow=true")
	}
}

// Each error's hint contains the statement that fixes it.
func testPrivileges(t *testing.T, s *schema) {
	s.create(t, "id int")
	s.exec(t, "INSERT INTO t VALUES (1); CREATE USER follower PASSWORD 'planted'; GRANT USAGE ON SCHEMA rights TO follower")
	e := s.endpoint()
	e.Auth = "follower:planted"
	follow := func() *connectortest.Stream { return connectortest.Follow(t, s, e, wire.Stream{ID: s.name}) }
	applyHint := func(want string) {
		t.Helper()
		_, statement, _ := strings.Cut(wantPermanent(t, follow().Failure(), want).Hint, ": ")
		s.exec(t, statement)
	}
	applyHint("not allowed to use replication")
	wantPermanent(t, follow().Failure(), "permission denied")
	s.exec(t, "GRANT SELECT ON t TO follower; ALTER TABLE t ENABLE ROW LEVEL SECURITY")
	wantPermanent(t, follow().Failure(), "row-level security")
	s.exec(t, "ALTER TABLE t DISABLE ROW LEVEL SECURITY")
	s.want(t, "SELECT count(*) FROM pg_replication_slots", "0\n")
	applyHint("not allowed to create a publication")
	s.exec(t, "REVOKE SELECT ON pg_stat_activity FROM PUBLIC")
	wantLines(t, follow().ToEnd(), `{"id":1,"op":"insert"}`)
}

// The server crashes, then invalidates the slot, and finally loses its wal_level setting.
func testServerFailures(t *testing.T, s *schema) {
	restart := func() {
		s.server.Stop(t)
		s.server.Restart(t)
		s.connect(t)
	}
	s.create(t, "id int")
	stream := s.follow(t, nil)
	s.exec(t, "INSERT INTO server.t VALUES (1)")
	stream.Rows(1)
	stream.Commit()
	restart()
	if e := stream.Failure(); e.Permanent {
		t.Errorf("a server outage was reported as a permanent error: %v", e)
	}
	s.exec(t, "INSERT INTO server.t VALUES (2)")
	stream = s.follow(t, stream.Positions)
	wantLines(t, stream.ToEnd(), `{"id":2,"op":"insert"}`)
	stream.Close()

	s.exec(t, "ALTER SYSTEM SET max_slot_wal_keep_size = 0")
	restart()
	for range 2 {
		s.exec(t, "INSERT INTO server.t VALUES (3); SELECT pg_switch_wal()")
		s.exec(t, "CHECKPOINT")
	}
	wantPermanent(t, s.follow(t, stream.Positions).Failure(), "invalidated")

	s.dropSlots(t)
	s.exec(t, "ALTER SYSTEM SET wal_level = replica")
	restart()
	wantPermanent(t, s.follow(t, nil).Failure(), "wal_level=replica")
}

// A run captures the changes of an initially empty table, holds no locks on its tables, and publishes the rows that
// precede a TRUNCATE.
func testLocalStream(t *testing.T, s *schema) {
	s.install(t)
	s.create(t, "id int PRIMARY KEY, n numeric")
	s.exec(t, "CREATE TABLE names (id int NOT NULL, name text); INSERT INTO names VALUES (1, 'a'), (2, 'b')")
	dir, done := t.TempDir(), make(chan error, 1)
	go func() {
		_, err := connectortest.Run(t, dir, fmt.Sprintf(`@checkpoint(every=1h)
Scenario: names

@source("postgres://%s/postgres", table=local_stream.t, follow=true, name=t)

@source("postgres://%[1]s/postgres", table=local_stream.names, name=names)

@step("join", from=t, with=names, on=id)

@sink("file://out.csv")

@dlq("file://rejected.jsonl")`, s.server.Address))
		done <- err
	}()
	for streaming := false; !streaming; {
		select {
		case err := <-done:
			t.Fatal(err)
		case <-time.After(10 * time.Millisecond):
		}
		if err := s.admin.QueryRow(t.Context(), "SELECT count(*) > 0 FROM pg_stat_replication WHERE state = 'streaming'").Scan(&streaming); err != nil {
			t.Fatal(err)
		}
	}
	s.exec(t, "SET lock_timeout = '1min'; BEGIN; INSERT INTO t VALUES (1, 1.5); COMMIT; BEGIN; INSERT INTO t VALUES (2, 2); COMMIT; TRUNCATE t, names")
	if err := <-done; err == nil || !strings.Contains(err.Error(), "TRUNCATE") {
		t.Errorf("run error = %v, want a TRUNCATE error", err)
	}
	if out, err := os.ReadFile(filepath.Join(dir, "out.csv")); string(out) != "id,n,op,name\n1,1.5,insert,a\n2,2,insert,b\n" {
		t.Errorf("sink content = %q, %v; want the two joined rows", out, err)
	}
}

// A lagging stream receives many transactions at once.
func testBeforeTruncate(t *testing.T, s *schema) {
	s.create(t, "id int")
	stream := s.follow(t, nil)
	stream.ToEnd()
	stream.Close()
	s.exec(t, strings.Repeat("BEGIN; INSERT INTO t VALUES (1); COMMIT; ", 200)+"INSERT INTO t VALUES (2); TRUNCATE t")
	stream = s.follow(t, stream.Positions)
	if got := stream.Rows(200); got != strings.Repeat(`{"id":1,"op":"insert"}`+"\n", 200) {
		t.Errorf("rows = %s, want 200 inserts of id 1", got)
	}
	wantPermanent(t, stream.Failure(), "TRUNCATE")
}
