package mysql

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"

	"github.com/runink/runink/internal/sqldb"
	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/tools/connectortest"
	"github.com/runink/runink/tools/servers"
)

func TestMain(m *testing.M) { connectortest.Main(m, database{}) }

// isolateEnv hides the MySQL settings of the user who runs the tests.
func isolateEnv(t *testing.T) {
	t.Helper()
	for _, name := range []string{"MYSQL_HOST", "MYSQL_TCP_PORT", "MYSQL_PWD"} {
		t.Setenv(name, "")
	}
	t.Setenv("HOME", t.TempDir())
}

// testDB is the test database on a real server, with its own admin connection.
type testDB struct {
	database
	server *servers.MySQL
	admin  *connection
}

func (s *testDB) connect(t *testing.T) {
	t.Helper()
	e := s.endpoint()
	p, err := parseEndpoint(e)
	if err == nil {
		s.admin, err = connect(t.Context(), &p, e.Auth)
	}
	if err != nil {
		t.Fatal(err)
	}
}

func (s *testDB) exec(t *testing.T, statements ...string) {
	t.Helper()
	for _, statement := range statements {
		if err := s.admin.exec(t.Context(), statement); err != nil {
			t.Fatalf("%s: %v", statement, err)
		}
	}
}

func (s *testDB) endpoint(keys ...string) connector.Endpoint {
	if len(keys) == 0 {
		keys = []string{"table=t"}
	}
	return connector.Endpoint{URI: "mysql://" + s.server.Address + "/shop", Auth: s.server.User + ":" + s.server.Password, Options: options(keys...)}
}

// read returns the content of a source.
func (s *testDB) read(t *testing.T, e connector.Endpoint) string {
	t.Helper()
	splits, err := s.Splits(t.Context(), e)
	if err != nil {
		t.Error(err)
		return ""
	}
	var out bytes.Buffer
	for _, split := range splits {
		if err := s.Read(t.Context(), e, split, &out); err != nil {
			t.Error(err)
		}
	}
	return out.String()
}

func TestServer(t *testing.T) {
	isolateEnv(t)
	s := &testDB{database: database{limits: sqldb.DefaultLimits()}, server: servers.StartMySQL(t)}
	s.connect(t)
	for _, test := range []struct {
		name string
		run  func(*testing.T, *testDB)
	}{
		{"types", testTypes},
		{"queries", testQueries},
		{"snapshot", testSnapshot},
		{"refused", testAccessErrors},
		{"environment", testEnvironment},
		{"tls", testTLS},
		{"incremental read", testIncrementalRead},
		{"late rows", testLateRows},
		{"replica", testReplica},
		{"declared", testDeclaredTypes},
		{"relations", testRelations},
		{"divided", testDivided},
		{"parameters", testParams},
		{"mutual TLS", testMutualTLS},
		{"restart", testRestart},
	} {
		s.exec(t, "DROP TABLE IF EXISTS t")
		t.Run(test.name, func(t *testing.T) { test.run(t, s) })
	}
}

// Each case has a type, a value in SQL syntax, and the text that the connector must produce.
func testTypes(t *testing.T, s *testDB) {
	s.exec(t, "SET time_zone = '-05:00'", "SET sql_mode = ''") // otherwise, zero dates are rejected
	const (
		mariadb = 1 << iota
		mysql
	)
	for _, tt := range []struct {
		kind, value, want string
		only              int
	}{
		{"decimal(38,12)", "12345678901234567890123456.100000000000", "12345678901234567890123456.100000000000", 0},
		{"bigint unsigned", "18446744073709551615", "18446744073709551615", 0},
		{"bigint", "-9223372036854775808", "-9223372036854775808", 0},
		{"int unsigned", "4294967295", "4294967295", 0},
		{"int unsigned zerofill", "7", "7", 0},
		{"mediumint", "-8388608", "-8388608", 0},
		{"smallint unsigned", "65535", "65535", 0},
		{"tinyint", "-128", "-128", 0},
		{"bool", "1", "1", 0},
		{"double", "0.1", "0.1", 0},
		{"float", "16777215", "16777215", 0},
		{"float", "0.1", "0.1", 0},
		{"varchar(20)", "", `""`, 0},
		{"varchar(20)", "a,\"b\"\nc", "\"a,\"\"b\"\"\nc\"", 0},
		{"varchar(20) charset latin1", "é", "é", 0},
		{"text", "Zürich 🚆", "Zürich 🚆", 0},
		{"char(3)", "a", "a", 0},
		{"datetime(6)", "2024-05-31 08:15:00.123456", "2024-05-31 08:15:00.123456", 0},
		{"datetime", "2024-05-31 08:15:00", "2024-05-31 08:15:00", 0},
		{"datetime(3)", "0000-00-00", "0000-00-00 00:00:00.000", 0},
		{"timestamp(3) NULL", "2024-05-31 08:15:00.5", "2024-05-31 13:15:00.500", 0},
		{"date", "2024-05-31", "2024-05-31", 0},
		{"date", "0000-00-00", "0000-00-00", 0},
		{"date", "2024-05-00", "2024-05-00", 0},
		{"time", "-838:59:59", "-838:59:59", 0},
		{"time(1)", "08:15:00.5", "08:15:00.5", 0},
		{"time", "0", "00:00:00", 0},
		{"year", "2024", "2024", 0},
		{"year", "0000", "0", 0},
		{"bit(1)", "1", "1", 0},
		{"bit(64)", "18446744073709551615", "18446744073709551615", 0},
		{"enum('small','very \"large\"')", `very "large"`, `"very ""large"""`, 0},
		{"set('a','b','c')", "a,c", `"a,c"`, 0},
		{"binary(2)", "a", `\x6100`, 0},
		{"varbinary(2)", "", `\x`, 0},
		{"blob", "é", `\xc3a9`, 0},
		{"json", `{"b": 1, "a": [1.0]}`, `"{""a"": [1.0], ""b"": 1}"`, mysql},
		{"json", `{"b": 1, "a": [1.0]}`, `"{""b"": 1, ""a"": [1.0]}"`, mariadb},
		{"uuid", "A0EEBC99-9C0B-4EF8-BB6D-6BB9BD380A11", "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11", mariadb},
		{"inet6", "::1", "::1", mariadb},
	} {
		if tt.only == mariadb && !s.server.MariaDB || tt.only == mysql && s.server.MariaDB {
			continue
		}
		value := "'" + tt.value + "'"
		if strings.HasPrefix(tt.kind, "bit") {
			value = tt.value
		}
		s.exec(t, "DROP TABLE IF EXISTS t", "CREATE TABLE t (x "+tt.kind+", `A, null` int)", "INSERT INTO t (x) VALUES ("+value+")")
		if got, want := s.read(t, s.endpoint()), "x,\"A, null\"\n"+tt.want+",\n"; got != want {
			t.Errorf("%s %s is read as\n%swant\n%s", tt.kind, tt.value, got, want)
		}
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

func testQueries(t *testing.T, s *testDB) {
	s.exec(t, "CREATE TABLE t (n int, price decimal(5,2))", "INSERT INTO t VALUES (1, 1.5), (2, 3), (3, 4.5)", "CREATE OR REPLACE VIEW v AS SELECT n FROM t WHERE n < 3")
	for query, want := range map[string]string{
		"query=SELECT price, n AS `the \"n\"` FROM t WHERE n > 1 ORDER BY n DESC -- the last ones\n;": "price,\"the \"\"n\"\"\"\n4.50,3\n3.00,2\n",
		"query=WITH x AS (SELECT 7 AS a) SELECT a FROM x":                                             "a\n7\n",
		"query=SELECT n FROM t WHERE n > 3":                                                           "n\n",
		"table=v":                                                                                     "n\n1\n2\n",
		"table=`shop`.v":                                                                              "n\n1\n2\n",
	} {
		if got := s.read(t, s.endpoint(query)); got != want {
			t.Errorf("read with %s = %q, want %q", query, got, want)
		}
	}
	for query, want := range map[string]string{
		"SELECT nothing FROM t":                   "nothing",
		"SELECT FROM WHERE":                       "syntax",
		"SELECT 1 AS a, 2 AS a":                   "Duplicate column name",
		"DELETE FROM t":                           "syntax",
		"SELECT n FROM t) AS q; DROP TABLE t; --": "syntax",
	} {
		_, err := s.Splits(t.Context(), s.endpoint("query="+query))
		wantPermanent(t, err, want)
	}
	// A query cannot write, even through a function.
	s.exec(t, "DROP FUNCTION IF EXISTS f", "CREATE FUNCTION f() RETURNS int DETERMINISTIC MODIFIES SQL DATA BEGIN DELETE FROM t; RETURN 1; END")
	err := s.Read(t.Context(), s.endpoint("query=SELECT f()"), connector.Split{}, io.Discard)
	wantPermanent(t, err, "READ ONLY")
}

// manyRows is enough rows for 16 MB, which exceeds the buffers between the server and the test.
const manyRows = 1 << 14

// fill creates a table with manyRows rows.
func (s *testDB) fill(t *testing.T) {
	t.Helper()
	s.exec(t, "CREATE TABLE t (n int PRIMARY KEY, x varchar(1000))", "INSERT INTO t VALUES (0, repeat('x', 1000))")
	for n := 1; n < manyRows; n *= 2 {
		s.exec(t, fmt.Sprintf("INSERT INTO t SELECT n + %d, x FROM t", n))
	}
}

// A read does not see concurrent writes.
func testSnapshot(t *testing.T, s *testDB) {
	s.fill(t)
	changed := false
	var got bytes.Buffer
	err := s.Read(t.Context(), s.endpoint(), connector.Split{}, writerFunc(func(p []byte) (int, error) {
		if !changed {
			changed = true
			s.exec(t, "UPDATE t SET x = 'changed'", "INSERT INTO t VALUES (-1, 'new')")
		}
		return got.Write(p)
	}))
	if lines := strings.Count(got.String(), "\n"); err != nil || lines != manyRows+1 || strings.Contains(got.String(), "changed") || !changed {
		t.Errorf("got %d lines, %v; want the header and the original rows only", lines, err)
	}
}

type writerFunc func([]byte) (int, error)

func (w writerFunc) Write(p []byte) (int, error) { return w(p) }

func testAccessErrors(t *testing.T, s *testDB) {
	s.exec(t, "CREATE TABLE t (a int)", "CREATE USER IF NOT EXISTS 'poor' IDENTIFIED BY 'planted'", "GRANT CREATE VIEW ON shop.* TO 'poor'",
		"CREATE USER IF NOT EXISTS 'elsewhere'@'10.9.8.7' IDENTIFIED BY 'planted'")
	for name, tt := range map[string]struct {
		change func(*connector.Endpoint)
		want   string
	}{
		"wrong password": {func(e *connector.Endpoint) { e.Auth = "runink:planted" }, "Access denied"},
		"another host":   {func(e *connector.Endpoint) { e.Auth = "elsewhere:planted" }, "Access denied"},
		"no password":    {func(e *connector.Endpoint) { e.Auth = "planted" }, "invalid format"},
		"no database":    {func(e *connector.Endpoint) { e.URI += "x" }, "Unknown database 'shopx'"},
		"no table":       {func(e *connector.Endpoint) { e.Options["table"] = "missing" }, "doesn't exist"},
		"no privilege":   {func(e *connector.Endpoint) { e.Auth = "poor:planted" }, "SELECT command denied"},
	} {
		t.Run(name, func(t *testing.T) {
			e := s.endpoint()
			tt.change(&e)
			_, err := s.Splits(t.Context(), e)
			if wantPermanent(t, err, tt.want).Hint == "" {
				t.Error("the error has no hint")
			}
		})
	}
}

// Without a secret, the connector uses the same credentials as the mysql client.
func testEnvironment(t *testing.T, s *testDB) {
	s.exec(t, "CREATE TABLE t SELECT 1 AS a")
	e := s.endpoint()
	e.Auth = ""
	t.Setenv("MYSQL_PWD", s.server.Password)
	e.URI = "mysql://" + s.server.User + "@" + s.server.Address + "/shop"
	if got := s.read(t, e); got != "a\n1\n" {
		t.Errorf("read with environment variables = %q, want one row", got)
	}
	t.Setenv("MYSQL_PWD", "wrong")
	e.URI = "mysql:///shop"
	host, port, _ := net.SplitHostPort(s.server.Address)
	writeOptionFile(t, fmt.Sprintf("[client]\nhost=%s\nport=%s\nuser=%s\npassword=%s\n", host, port, s.server.User, s.server.Password))
	if got := s.read(t, e); got != "a\n1\n" {
		t.Errorf("read with ~/.my.cnf = %q, want one row", got)
	}
}

// The sslmode values behave as they do in the mysql client.
func testTLS(t *testing.T, s *testDB) {
	const cipher = "query=SELECT variable_value <> '' AS s FROM "
	status := "information_schema.session_status"
	if !s.server.MariaDB {
		status = "performance_schema.session_status"
	}
	query := cipher + status + " WHERE variable_name = 'Ssl_cipher'"
	for mode, want := range map[string]string{"disabled": "0", "preferred": "1", "required": "1"} {
		if got := s.read(t, s.endpoint(query, "sslmode="+mode)); got != "s\n"+want+"\n" {
			t.Errorf("sslmode=%s: TLS status = %q, want %s", mode, got, want)
		}
	}
	for _, mode := range []string{"verify_ca", "verify_identity"} {
		e := s.endpoint(query, "sslmode="+mode)
		writeOptionFile(t, "")
		_, err := s.Splits(t.Context(), e)
		if wantPermanent(t, err, "certificate").Hint == "" {
			t.Error("the error has no hint")
		}
		writeOptionFile(t, "[client]\nssl-ca="+s.server.Certificate+"\n")
		if got := s.read(t, e); got != "s\n1\n" {
			t.Errorf("sslmode=%s with a trusted certificate: TLS status = %q, want 1", mode, got)
		}
	}
	_, port, _ := net.SplitHostPort(s.server.Address)
	e := s.endpoint(query, "sslmode=verify_identity")
	e.URI = "mysql://localhost:" + port + "/shop" // the certificate is for 127.0.0.1
	_, err := s.Splits(t.Context(), e)
	wantPermanent(t, err, "localhost")
	e.Options["sslmode"] = "verify_ca"
	if got := s.read(t, e); got != "s\n1\n" {
		t.Errorf("verify_ca with a different host name: TLS status = %q, want 1", got)
	}
}

func testMutualTLS(t *testing.T, s *testDB) {
	s.exec(t, "CREATE TABLE t (a int)", "CREATE USER certified IDENTIFIED BY 'planted' REQUIRE X509", "GRANT SELECT ON shop.* TO certified")
	for _, mode := range []string{"preferred", "verify_ca", "verify_identity"} {
		e := s.endpoint("table=t", "sslmode="+mode)
		e.Auth = "certified:planted"
		connectortest.MutualTLS(t, e, s.server.Certificate, s.server.Key)
	}
	e := s.endpoint("table=t", "sslmode=disabled")
	e.Auth = connectortest.Secret(t, e.Auth, "ca", s.server.Certificate)
	_, err := s.Splits(t.Context(), e)
	wantPermanent(t, err, "would not use TLS")
}

// A server outage is a retryable error.
func testRestart(t *testing.T, s *testDB) {
	s.fill(t)
	stopped := false
	err := s.Read(t.Context(), s.endpoint(), connector.Split{Name: "table t"}, writerFunc(func(p []byte) (int, error) {
		if !stopped {
			stopped = true
			s.server.Stop(t)
		}
		return len(p), nil
	}))
	wantRetryable(t, err, "the connection was lost: ")
	_, err = s.Splits(t.Context(), s.endpoint())
	wantRetryable(t, err, "connection refused")
	s.server.Restart(t)
	s.connect(t)
	if got := s.read(t, s.endpoint("query=SELECT 1 AS a")); got != "a\n1\n" {
		t.Errorf("read after the restart = %q, want one row", got)
	}
}

func wantRetryable(t *testing.T, err error, want string) {
	t.Helper()
	if e, ok := errors.AsType[*connector.Error](err); err == nil || ok && e.Permanent || !strings.Contains(err.Error(), want) {
		t.Errorf("got %v, want a retryable error that contains %q", err, want)
	}
}
