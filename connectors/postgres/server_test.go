package postgres

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"golang.org/x/sync/errgroup"

	"github.com/runink/runink/internal/sqldb"
	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/tools/connectortest"
	"github.com/runink/runink/tools/servers"
	"github.com/runink/runink/tools/testenv"
)

// isolateEnv hides the PostgreSQL settings of the user who runs the tests.
func isolateEnv(t *testing.T) {
	t.Helper()
	for _, v := range os.Environ() {
		if name, _, _ := strings.Cut(v, "="); strings.HasPrefix(name, "PG") {
			t.Setenv(name, "")
			if err := os.Unsetenv(name); err != nil {
				t.Fatal(err)
			}
		}
	}
	t.Setenv("HOME", t.TempDir())
}

// schema is a schema on a real server, with its own admin connection.
type schema struct {
	*database
	server *servers.Postgres
	name   string
	admin  *pgx.Conn
}

func newSchema(t *testing.T, server *servers.Postgres, name string) *schema {
	t.Helper()
	s := &schema{database: &database{splitBlocks: 4, snapshotChunk: connector.PieceSize, limits: sqldb.DefaultLimits()}, server: server, name: name}
	s.connect(t)
	s.exec(t, "CREATE SCHEMA "+name)
	return s
}

func (s *schema) connect(t *testing.T) {
	t.Helper()
	admin, err := pgx.Connect(t.Context(), fmt.Sprintf("postgres://%s:%s@%s/postgres", s.server.User, s.server.Password, s.server.Address))
	if err != nil {
		t.Fatal(err)
	}
	s.admin = admin
}

func (s *schema) exec(t *testing.T, statements string) {
	t.Helper()
	if _, err := s.admin.PgConn().Exec(t.Context(), statements).ReadAll(); err != nil {
		t.Fatalf("%s: %v", statements, err)
	}
}

func (s *schema) endpoint(options ...string) connector.Endpoint {
	e := connector.Endpoint{
		URI: "postgres://" + s.server.Address + "/postgres", Auth: s.server.User + ":" + s.server.Password,
		Options: map[string]string{"table": s.name + ".t"},
	}
	for i := 0; i < len(options); i += 2 {
		e.Options[options[i]] = options[i+1]
	}
	return e
}

func (s *schema) query(t *testing.T, query string) connector.Endpoint {
	t.Helper()
	e := s.endpoint("query", query)
	delete(e.Options, "table")
	return e
}

// read returns the content of each split.
func (s *schema) read(t *testing.T, e connector.Endpoint) []string {
	t.Helper()
	splits, err := s.Splits(t.Context(), e)
	if err != nil {
		t.Fatal(err)
	}
	out := make([]string, len(splits))
	for i, split := range splits {
		var text bytes.Buffer
		if err := s.Read(t.Context(), e, split, &text); err != nil {
			t.Fatal(err)
		}
		out[i] = text.String()
	}
	s.releaseSnapshot(t.Context()) // the snapshot would prevent the table from being dropped
	return out
}

// rows returns the result of a query, one row per line.
func (s *schema) rows(t *testing.T, query string) string {
	t.Helper()
	var out bytes.Buffer
	if _, err := s.admin.PgConn().CopyTo(t.Context(), &out, "COPY ("+query+") TO STDOUT"); err != nil {
		t.Fatal(err)
	}
	return out.String()
}

//test:covers internal/sqldb sdk/connector tools/connectortest
func TestPostgresServer(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	isolateEnv(t)
	server := servers.StartPostgres(t)
	for name, test := range map[string]func(*testing.T, *schema){
		"types": testTypes, "splits": testSplits, "snapshot": testSnapshot, "queries": testQueries, "modes": testModes,
		"written": testWrittenValues, "values": testInvalidValues, "killed": testKilled, "refused": testAccessErrors, "environment": testEnvironment, "tls": testTLS, "together": testConcurrentPublishers, "view": testView, "growing": testIncrementalRead,
		"sieve": testRejectedRows, "sieve_order": testForwardReferences, "sieve_many": testTooManyRejectedRows, "sieve_killed": testRejectedRowsKilled, "local": testLocal, "failing_run": testFailingRun, "read_on": testReadAfterSample, "known_types": testKnownTypes,
		"late_rows": testLateRows, "standby": testStandby, "declared": testDeclaredTypes, "cascade": testCascade, "identity": testIdentity, "private": testMutualTLS,
		"series": testSeries, "series_killed": testSeriesKilled, "at_least_once": testAtLeastOnce, "deletes": testDeletes, "relations": testRelations,
		"divided": testDivided, "overwrite": testOverwrite, "read_range": testReadRange, "params": testParams, "estimates": testEstimates, "hung": testHungPublisher,
	} {
		t.Run(name, func(t *testing.T) { test(t, newSchema(t, server, name)) })
	}
	t.Run("restart", func(t *testing.T) { testRestart(t, newSchema(t, server, "restart")) })
}

// Each case has a type, a value in PostgreSQL's syntax, and the text that the connector must produce.
func testTypes(t *testing.T, s *schema) {
	s.exec(t, `SET TimeZone = 'America/New_York'; SET search_path = types; CREATE TYPE mood AS ENUM ('sad', 'very "happy"'); CREATE TYPE pair AS (a int, b text)`)
	for _, tt := range []struct{ kind, value, want string }{
		{"numeric", "12345678901234567890.123456789000", "12345678901234567890.123456789000"},
		{"numeric", "NaN", "NaN"},
		{"bigint", "-9223372036854775808", "-9223372036854775808"},
		{"float8", "0.1", "0.1"},
		{"float4", "1e-7", "1e-07"},
		{"bool", "t", "true"},
		{"text", "", `""`},
		{"text", "a,\"b\"\nc", "\"a,\"\"b\"\"\nc\""},
		{"timestamptz", "2024-05-31 08:15:00.123456+02", "2024-05-31 06:15:00.123456+00"},
		{"timestamp", "2024-05-31 08:15:00", "2024-05-31 08:15:00"},
		{"date", "2024-05-31", "2024-05-31"},
		{"interval", "1 month -2 days 03:00:01.5", "P1M-2DT3H1.5S"},
		{"uuid", "A0EEBC99-9C0B-4EF8-BB6D-6BB9BD380A11", "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11"},
		{"json", `{"b": 1, "a": 1.0}`, `"{""b"": 1, ""a"": 1.0}"`},
		{"bytea", `\x00ff`, `\x00ff`},
		{"int[]", "{1,NULL,3}", `"[1,null,3]"`},
		{"text[]", `{a,"b,c",""}`, `"[""a"",""b,c"",""""]"`},
		{"timestamptz[]", `{2024-05-31 08:15:00+02}`, `"[""2024-05-31T06:15:00+00:00""]"`},
		{"mood", `very "happy"`, `"very ""happy"""`},
		{"mood[]", `{sad}`, `"[""sad""]"`},
		{"pair", `(1,x)`, `"{""a"":1,""b"":""x""}"`},
		{"money", "12.50", "12.50"},
		{"inet", "10.0.0.1/8", "10.0.0.1/8"},
	} {
		s.exec(t, "DROP TABLE IF EXISTS t; CREATE TABLE t (x "+tt.kind+`, "A, null" int); INSERT INTO t VALUES ('`+tt.value+"')")
		if got, want := s.read(t, s.endpoint()), "x,\"A, null\"\n"+tt.want+",\n"; got[0] != want {
			t.Errorf("%s %s is read as\n%swant\n%s", tt.kind, tt.value, got[0], want)
		}
	}
}

func testSplits(t *testing.T, s *schema) {
	// Unless it is given a query, COPY omits data that is not stored in the table itself.
	s.exec(t, `CREATE TABLE splits.parent (n int, m int GENERATED ALWAYS AS (n + 1) STORED); CREATE TABLE splits.child () INHERITS (splits.parent);
		INSERT INTO splits.parent VALUES (1); INSERT INTO splits.child VALUES (2); CREATE TABLE splits.parts (n int) PARTITION BY LIST (n);
		CREATE TABLE splits.part PARTITION OF splits.parts FOR VALUES IN (3); INSERT INTO splits.parts VALUES (3); CREATE TABLE splits.made (LIKE splits.parent INCLUDING ALL);
		INSERT INTO splits.made VALUES (4)`)
	for table, want := range map[string]string{"parent": "n,m\n1,2\n2,3\n", "parts": "n\n3\n", "made": "n,m\n4,5\n"} {
		if got := s.read(t, s.endpoint("table", "splits."+table)); len(got) != 1 || got[0] != want {
			t.Errorf("content of %s = %q, want %q", table, got, want)
		}
	}
	s.exec(t, "CREATE TABLE splits.t AS SELECT n FROM generate_series(1, 20000) n; CREATE TABLE splits.empty (n int)")
	got := s.read(t, s.endpoint())
	wantRow := 1
	for _, text := range got {
		lines := strings.Split(strings.TrimSpace(text), "\n")
		if lines[0] != "n" || len(lines) == 1 {
			t.Fatalf("split has header %q and %d lines, want header n and at least one row", lines[0], len(lines))
		}
		for _, line := range lines[1:] {
			if line != fmt.Sprint(wantRow) {
				t.Fatalf("got row %s, want %d", line, wantRow)
			}
			wantRow++
		}
	}
	if wantRow != 20001 || len(got) < 10 {
		t.Errorf("got %d rows in %d splits, want 20000 rows in at least 10 splits", wantRow-1, len(got))
	}
	if got := s.read(t, s.endpoint("table", "splits.empty")); len(got) != 1 || got[0] != "n\n" {
		t.Errorf("empty table content = %q, want only the header", got)
	}
}

// Every split, in any process, returns the rows that existed when the splits were listed.
func testSnapshot(t *testing.T, s *schema) {
	s.exec(t, "CREATE TABLE snapshot.t AS SELECT 1 AS n")
	splits, err := s.Splits(t.Context(), s.endpoint())
	if err != nil {
		t.Fatal(err)
	}
	s.exec(t, "UPDATE snapshot.t SET n = 2; INSERT INTO snapshot.t VALUES (3)")
	otherProcess := &database{}
	var got bytes.Buffer
	if err := otherProcess.Read(t.Context(), s.endpoint(), splits[0], &got); err != nil || got.String() != "n\n1\n" {
		t.Errorf("Read() = %q, %v; want the row as of the snapshot", got.String(), err)
	}
	s.releaseSnapshot(t.Context())
	for deadline := time.Now().Add(time.Minute); err == nil && time.Now().Before(deadline); { // the server notices the disconnect after a short delay
		err = otherProcess.Read(t.Context(), s.endpoint(), splits[0], &got)
	}
	if err == nil || !strings.Contains(err.Error(), "when the run started") {
		t.Errorf("Read() after the snapshot was released: error = %v, want a lost snapshot error", err)
	}
}

func testQueries(t *testing.T, s *schema) {
	s.exec(t, "CREATE TABLE queries.t AS SELECT n, n * 1.50 AS price FROM generate_series(1, 3) n")
	got := s.read(t, s.query(t, "SELECT price, ARRAY[n] AS l FROM queries.t WHERE n > 1 ORDER BY n DESC -- the last ones\n;"))
	if len(got) != 1 || got[0] != "price,l\n4.50,[3]\n3.00,[2]\n" {
		t.Errorf("query result = %q, want rows 3 and 2", got)
	}
	for query, want := range map[string]string{
		"SELECT nothing FROM queries.t":                         `column "nothing" does not exist`,
		"SELECT FROM WHERE":                                     "syntax error",
		"SELECT 1 AS a, 2 AS a":                                 "ambiguous",
		"WITH x AS (DELETE FROM queries.t RETURNING n) TABLE x": "must be at the top level",
	} {
		_, err := s.Splits(t.Context(), s.query(t, query))
		wantPermanent(t, err, want)
	}
}

// wantPermanent fails the test unless err is a permanent error that contains want. The error must not leak a secret;
// the secrets in these tests contain the word "planted".
func wantPermanent(t *testing.T, err error, want string) *connector.Error {
	t.Helper()
	e, ok := errors.AsType[*connector.Error](err)
	if !ok || !e.Permanent || !strings.Contains(err.Error(), want) || strings.Contains(err.Error()+e.Hint, "planted") {
		t.Errorf("error = %v (%#v), want a permanent error that contains %q and no secret", err, err, want)
		return &connector.Error{}
	}
	return e
}

func publication(t *testing.T, id string, parts ...string) connector.Publication {
	t.Helper()
	p := connector.Publication{ID: id}
	for _, text := range parts {
		p.Parts = append(p.Parts, connectortest.Part(t, text, int64(strings.Count(text, "\n")-1)))
	}
	return p
}

func (s *schema) sink(columns []connector.Column, options ...string) connector.Endpoint {
	e := s.endpoint(options...)
	e.Sink, e.Columns = true, columns
	return e
}

func testModes(t *testing.T, s *schema) {
	columns := []connector.Column{{Name: "id", Type: "int64"}, {Name: "name", Type: "string", Nullable: true}}
	parts := []string{"id,name\n1,new\n2,\"\"\n", "id,name\n4,a\n4,b\n"}
	for mode, want := range map[string]string{
		"append":  "0\told\n1\told\n1\tnew\n2\t\n4\ta\n4\tb\n",
		"replace": "1\tnew\n2\t\n4\ta\n4\tb\n",
		"upsert":  "0\told\n1\tnew\n2\t\n4\tb\n",
	} {
		t.Run(mode, func(t *testing.T) {
			s.exec(t, "DROP TABLE IF EXISTS modes.t; CREATE TABLE modes.t (name text, n serial, id int); INSERT INTO modes.t VALUES ('old', 0, 0), ('old', 0, 1)")
			e := s.sink(columns, "mode", mode)
			if mode == "upsert" {
				e.Options["key"] = "id"
				wantPermanent(t, s.Publish(t.Context(), e, publication(t, mode, parts...)), "no unique")
				s.exec(t, "ALTER TABLE modes.t ADD PRIMARY KEY (id)")
			}
			for range 2 {
				if err := s.Publish(t.Context(), e, publication(t, mode, parts...)); err != nil {
					t.Fatal(err)
				}
			}
			if got := s.rows(t, "SELECT id, name FROM modes.t ORDER BY id, name = 'new', name"); got != want {
				t.Errorf("table content = %q, want %q", got, want)
			}
		})
	}
}

// Each value that the engine writes is stored exactly in the column's type.
func testWrittenValues(t *testing.T, s *schema) {
	s.exec(t, "CREATE DOMAIN written.tags AS text[]; CREATE DOMAIN written.pause AS interval; CREATE TYPE written.pair AS (a int, b text)")
	for _, tt := range []struct{ engine, text, kind, want string }{
		{"decimal(9)", "12345678901234567890.123456789", "numeric", "12345678901234567890.123456789"},
		{"bool", "true", "bool", "t"},
		{"time", "2024-05-31T06:15:00.123456Z", "timestamptz", "2024-05-31 06:15:00.123456+00"},
		{"time", "2024-05-31T06:15:00Z", "timestamp", "2024-05-31 06:15:00"},
		{"duration", "-1h30m0.5s", "interval", "-01:30:00.5"},
		{"duration", "15µs", "interval", "00:00:00.000015"},
		{"duration", "1h30m0s", "text", "1h30m0s"},
		{"string", "P1M-2DT3H", "interval", "1 mon -2 days +03:00:00"},
		{"string", `\x00ff`, "bytea", `\\x00ff`},
		{"string", "", "text", `\N`},
		{"string", `""`, "text", ""},
		{"json", `"{""b"": 1.0}"`, "jsonb", `{"b": 1.0}`},
		{"[]string", `"[""a"",""b,c"",""""]"`, "text[]", `{a,"b,c",""}`},
		{"[]string", `"[""a""]"`, "varchar(3)[]", `{a}`},
		{"[]string", `"[""a""]"`, "written.tags", `{a}`},
		{"duration", "-1h30m", "written.pause", "-01:30:00"},
		{"json", `"[[1,2],[3,4]]"`, "int[][]", "{{1,2},{3,4}}"},
		{"json", `"{""a"":1,""b"":""x""}"`, "written.pair", "(1,x)"},
		{"json", "", "written.pair", `\N`},
		{"json", `"[{""a"":1,""b"":""x""}]"`, "written.pair[]", `{"(1,x)"}`},
		{"string", `"(1,x)"`, "written.pair", "(1,x)"},
		{"[]int64", "[]", "int[]", "{}"},
		{"[]int64", "", "int[]", `\N`},
		{"json", "\"[1,null,3]\"", "numeric[]", "{1,NULL,3}"},
		{"[]string", `"[""a""]"`, "jsonb", `["a"]`},
	} {
		s.exec(t, "SET TimeZone = 'UTC'; DROP TABLE IF EXISTS written.t; CREATE TABLE written.t (x "+tt.kind+", y int)")
		columns := []connector.Column{{Name: "x", Type: tt.engine}, {Name: "y", Type: "int"}}
		if err := s.Publish(t.Context(), s.sink(columns), publication(t, tt.kind+tt.text, "x,y\n"+tt.text+",1\n")); err != nil {
			t.Errorf("%s %s: %v", tt.kind, tt.text, err)
			continue
		}
		if got := s.rows(t, "SELECT x FROM written.t"); got != tt.want+"\n" {
			t.Errorf("%s %s is written as %swant %s", tt.kind, tt.text, got, tt.want)
		}
	}
}

// The error for a rejected value identifies its row and column, and nothing is written.
func testInvalidValues(t *testing.T, s *schema) {
	s.exec(t, `CREATE TABLE values.t (id int PRIMARY KEY, amount numeric(5,2) NOT NULL CHECK (amount > 0), short varchar(3), l int[])`)
	columns := []connector.Column{{Name: "id"}, {Name: "amount"}, {Name: "short"}, {Name: "l"}}
	const head = "id,amount,short,l\n"
	first := head + "1,1,\"a\nb\",\n2,2,,\n"
	for row, want := range map[string]string{
		"x,1,,":                `row 4, column id: invalid input syntax for type integer: "x"`,
		"4,1000,,":             "row 4, column amount: numeric field overflow",
		"4,,,":                 "row 4, column amount: null value",
		"4,1,long,":            "row 4, column short: value too long",
		"4,1,,[1":              "row 4, column l: invalid input syntax for type json",
		"4,-1,,":               "t_amount_check",
		"3,1,,":                "Key (id)=(3) already exists",
		"4,1,,\"[\"\"x\"\"]\"": `invalid input syntax for type integer: "x"`,
	} {
		p := publication(t, row, first, head+"3,3,,\n"+row+"\n5,5,,\n")
		p.Parts[0].Rows = 2
		wantPermanent(t, s.Publish(t.Context(), s.sink(columns), p), want)
	}
	plain := columns[:3] // without an array column, rows are copied directly into the table
	for text, want := range map[string]string{
		"id,amount,short\n1,1,\n1,2,\n":         "row 2: duplicate key value",
		"id,amount,short\n1,1,\n2,-1,\n3,1,":    "row 2: new row for relation",
		"id,amount,short\n1,1,\"a\nb\"\n2,x,\n": "row 2, column amount: invalid input syntax",
		"id,amount,short\n1,1,\n2,x,\n":         "row 2, column amount: invalid input syntax",
	} {
		wantPermanent(t, s.Publish(t.Context(), s.sink(plain), publication(t, text, text)), want)
	}
	if got := s.rows(t, "SELECT (SELECT count(*) FROM values.t) + (SELECT count(*) FROM values.runink_published)"); got != "0\n" {
		t.Errorf("got %s rows in the table and the ledger, want 0", got)
	}
	// Servers before version 18 treat this line as the end-of-data marker.
	s.exec(t, "CREATE TABLE values.one (x text)")
	if err := s.Publish(t.Context(), s.sink([]connector.Column{{Name: "x"}}, "table", "values.one"), publication(t, "end", "x\na\n\\.\nb\n")); err != nil {
		t.Error(err)
	}
	if got := s.rows(t, "TABLE values.one"); got != "a\n\\\\.\nb\n" {
		t.Errorf(`table content = %q, want a, \. and b`, got)
	}
}

// A publisher may be killed at any time. A partial publication is never visible, and each publication is eventually
// written exactly once.
func testKilled(t *testing.T, s *schema) {
	s.exec(t, "CREATE TABLE killed.t (run int, n int)")
	const rows = 10_000
	newPublication := func(i int) connector.Publication {
		var text strings.Builder
		text.WriteString("run,n\n")
		for n := range rows {
			fmt.Fprintf(&text, "%d,%d\n", i, n)
		}
		return publication(t, fmt.Sprint("run-", i), text.String())
	}
	published := 0
	e := s.sink([]connector.Column{{Name: "run"}, {Name: "n"}})
	connectortest.Killed(t, e, 20, newPublication, func(i int, done bool) {
		published = i + 1
		countBefore, countAfter := fmt.Sprintln(rows*i), fmt.Sprintln(rows*(i+1))
		if got := s.rows(t, "SELECT count(*) FROM killed.t"); got != countAfter && (done || got != countBefore) {
			t.Fatalf("publication %d (done=%t): row count = %s, want complete publications only", i, done, got)
		}
	})
	if got := s.rows(t, "SELECT count(DISTINCT (run, n)) FROM killed.t"); got != fmt.Sprintln(rows*published) {
		t.Errorf("got %s distinct rows, want %d", got, rows*published)
	}
}

func testAccessErrors(t *testing.T, s *schema) {
	s.exec(t, `CREATE TABLE refused.t (a int); CREATE ROLE reader LOGIN PASSWORD 'planted'; GRANT USAGE ON SCHEMA refused TO reader`)
	for name, tt := range map[string]struct {
		change func(*connector.Endpoint)
		want   string
	}{
		"wrong password": {func(e *connector.Endpoint) { e.Auth = "runink:planted" }, "password authentication failed"},
		"no password":    {func(e *connector.Endpoint) { e.Auth = "planted" }, "invalid format"},
		"no database":    {func(e *connector.Endpoint) { e.URI += "x" }, `database "postgresx" does not exist`},
		"no table":       {func(e *connector.Endpoint) { e.Options["table"] = "refused.missing" }, "does not exist"},
		"no privilege":   {func(e *connector.Endpoint) { e.Auth = "reader:planted" }, "permission denied"},
	} {
		t.Run(name, func(t *testing.T) {
			e := s.endpoint()
			tt.change(&e)
			_, err := s.Splits(t.Context(), e)
			if wantPermanent(t, err, tt.want).Hint == "" {
				t.Error("the error has no hint")
			}
			e.Sink = true
			if name == "no privilege" {
				tt.want = "not allowed to create table"
			}
			if wantPermanent(t, s.Publish(t.Context(), e, connector.Publication{ID: "1"}), tt.want).Hint == "" {
				t.Error("the sink's error has no hint")
			}
		})
	}
	columns := []connector.Column{{Name: "a", Type: "int64"}, {Name: "tags", Type: "[]string", Nullable: true}}
	err := wantPermanent(t, s.Publish(t.Context(), s.sink(columns), connector.Publication{ID: "1"}), "no column tags")
	if !strings.HasSuffix(err.Hint, ": a") {
		t.Errorf("the hint does not list the table's columns: %s", err.Hint)
	}
	// The statement in the hint must work.
	e := s.sink(columns, "table", "refused.made")
	err = wantPermanent(t, s.Publish(t.Context(), e, publication(t, "1", "a,tags\n1,\n")), "table refused.made does not exist")
	s.exec(t, strings.TrimPrefix(err.Hint, "create it: "))
	if err := s.Publish(t.Context(), e, publication(t, "1", "a,tags\n1,\n")); err != nil {
		t.Error(err)
	}
}

// Without a secret, the connector uses the same credentials as psql.
func testEnvironment(t *testing.T, s *schema) {
	s.exec(t, "CREATE TABLE environment.t AS SELECT 1 AS a")
	e := s.endpoint()
	e.Auth = ""
	t.Setenv("PGUSER", s.server.User)
	t.Setenv("PGPASSWORD", s.server.Password)
	if got := s.read(t, e); got[0] != "a\n1\n" {
		t.Errorf("read with environment variables = %q, want one row", got)
	}
	t.Setenv("PGPASSWORD", "")
	passwords := filepath.Join(t.TempDir(), "passwords")
	if err := os.WriteFile(passwords, []byte("*:*:postgres:"+s.server.User+":"+s.server.Password+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PGPASSFILE", passwords)
	if got := s.read(t, e); got[0] != "a\n1\n" {
		t.Errorf("read with .pgpass = %q, want one row", got)
	}
	for _, auth := range []string{"postgres://%s:%s@elsewhere/x", "host=elsewhere user=%s password=%s"} {
		e.Auth = fmt.Sprintf(auth, s.server.User, s.server.Password)
		if got := s.read(t, e); got[0] != "a\n1\n" {
			t.Errorf("read with secret %s = %q, want one row", auth, got)
		}
	}
}

// The sslmode values behave as they do in psql.
func testTLS(t *testing.T, s *schema) {
	s.exec(t, "CREATE VIEW tls.t AS SELECT ssl FROM pg_stat_ssl WHERE pid = pg_backend_pid()")
	for mode, want := range map[string]string{"disable": "false", "prefer": "true", "require": "true"} {
		if got := s.read(t, s.endpoint("sslmode", mode)); got[0] != "ssl\n"+want+"\n" {
			t.Errorf("sslmode=%s: TLS status = %q, want %s", mode, got, want)
		}
	}
	e := s.endpoint("sslmode", "verify-full")
	_, err := s.Splits(t.Context(), e)
	if wantPermanent(t, err, "certificate").Hint == "" {
		t.Error("the error has no hint")
	}
	t.Setenv("PGSSLROOTCERT", s.server.Certificate)
	if got := s.read(t, e); got[0] != "ssl\ntrue\n" {
		t.Errorf("TLS status with a trusted certificate = %q, want true", got)
	}
}

func testMutualTLS(t *testing.T, s *schema) {
	s.exec(t, "CREATE TABLE private.t (a int); CREATE ROLE certified LOGIN SUPERUSER PASSWORD 'planted'")
	for _, mode := range []string{"prefer", "verify-ca", "verify-full"} {
		e := s.endpoint("sslmode", mode)
		e.Auth = "certified:planted"
		connectortest.MutualTLS(t, e, s.server.Certificate, s.server.Key)
	}
	e := s.endpoint("sslmode", "disable")
	e.Auth = connectortest.Secret(t, e.Auth, "ca", s.server.Certificate)
	_, err := s.Splits(t.Context(), e)
	wantPermanent(t, err, "would not use TLS")
}

// A publisher that was presumed dead and its replacement together write the rows exactly once.
func testConcurrentPublishers(t *testing.T, s *schema) {
	s.exec(t, "CREATE TABLE together.t (n int)")
	s.takeoverDelay = time.Hour
	e := s.sink([]connector.Column{{Name: "n"}})
	for range 20 { // repeat, because the race is rarely hit
		s.exec(t, "DROP TABLE IF EXISTS together.runink_published; TRUNCATE together.t")
		var g errgroup.Group
		for range 8 {
			p := publication(t, "1", "n\n1\n2\n")
			g.Go(func() error { return s.Publish(t.Context(), e, p) })
		}
		if err := g.Wait(); err != nil {
			t.Error(err)
		}
		if got := s.rows(t, "SELECT n FROM together.t"); got != "1\n2\n" {
			t.Errorf("table content = %q, want rows 1 and 2 once", got)
		}
	}
}

func testView(t *testing.T, s *schema) {
	s.exec(t, "CREATE TABLE view.base (n int, m int DEFAULT 7); CREATE VIEW view.t AS SELECT n FROM view.base")
	if err := s.Publish(t.Context(), s.sink([]connector.Column{{Name: "n"}}), publication(t, "1", "n\n1\n")); err != nil {
		t.Fatal(err)
	}
	if got := s.rows(t, "TABLE view.base"); got != "1\t7\n" {
		t.Errorf("base table content = %q, want 1 and the default 7", got)
	}
}

// A server outage is a retryable error, and uncommitted rows are not written.
func testRestart(t *testing.T, s *schema) {
	s.exec(t, "CREATE TABLE restart.t AS SELECT n, repeat('x', 1000) AS x FROM generate_series(1, 20000) n")
	e := s.endpoint()
	s.splitBlocks = 1 << 20
	splits, err := s.Splits(t.Context(), e)
	if err != nil {
		t.Fatal(err)
	}
	stopped := false
	err = s.Read(t.Context(), e, splits[0], writerFunc(func(p []byte) (int, error) {
		if !stopped {
			stopped = true
			s.server.Stop(t)
		}
		return len(p), nil
	}))
	wantRetryable(t, err)
	sink := s.sink([]connector.Column{{Name: "n"}, {Name: "x"}})
	p := publication(t, "1", "n,x\n0,x\n")
	wantRetryable(t, s.Publish(t.Context(), sink, p))
	s.server.Restart(t)
	s.connect(t)
	if err := s.Publish(t.Context(), sink, p); err != nil {
		t.Error(err)
	}
	if got := s.rows(t, "SELECT count(*) FROM restart.t"); got != "20001\n" {
		t.Errorf("row count = %s, want 20001", got)
	}
}

func wantRetryable(t *testing.T, err error) {
	t.Helper()
	if e, ok := errors.AsType[*connector.Error](err); err == nil || ok && e.Permanent {
		t.Errorf("got %v, want a retryable error", err)
	}
}

type writerFunc func([]byte) (int, error)

func (w writerFunc) Write(p []byte) (int, error) { return w(p) }
