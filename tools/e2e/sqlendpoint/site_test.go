//go:build cluster

package sqlendpoint

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/runink/runink/tools/bench/devcluster"
	"github.com/runink/runink/tools/bench/measure"
	"github.com/runink/runink/tools/servers"
	"github.com/runink/runink/tools/testenv"
)

// herd is also the name of the database and of its owner in PostgreSQL.
const herd = "dev"

// site is a cluster with an endpoint.
type site struct {
	t *testing.T
	*devcluster.Cluster
	address, certificate, cacheDir, stateDir string
	endpointPID                              int
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func inRepository(t *testing.T, elements ...string) string {
	t.Helper()
	path, err := filepath.Abs(filepath.Join(append([]string{"..", "..", ".."}, elements...)...))
	check(t, err)
	return path
}

func newSite(t *testing.T, flags ...string) *site {
	t.Helper()
	testenv.Needs(t, testenv.Root)
	certificate, key := servers.Certificate(t, t.TempDir(), "127.0.0.1")
	s := &site{t: t, certificate: certificate, cacheDir: t.TempDir(), stateDir: t.TempDir()}
	s.startCluster()
	t.Cleanup(func() { check(t, s.Stop()) })
	endpoint, err := s.StartSQLEndpoint(t.Context(), append(flags, "--cert", certificate, "--key", key, "--cache-dir", s.cacheDir)...)
	check(t, err)
	t.Cleanup(func() {
		check(t, endpoint.Stop())
		if left, err := os.ReadDir(s.cacheDir); err != nil || len(left) > 0 {
			t.Errorf("the cache directory has %v (%v), want nothing", left, err)
		}
	})
	s.address, s.endpointPID = endpoint.Address, endpoint.PID()
	return s
}

func (s *site) startCluster() {
	s.t.Helper()
	cluster, err := devcluster.Open(s.t.Context(), &measure.Bench{Root: inRepository(s.t), Dir: s.stateDir, Log: io.Discard})
	check(s.t, err)
	s.Cluster = cluster
}

func (s *site) run(args ...string) string {
	s.t.Helper()
	out, err := s.CLI.Run(s.t.Context(), args...)
	check(s.t, err)
	return out
}

func (s *site) write(table, query string, flags ...string) {
	s.t.Helper()
	s.run(append([]string{"sql", query, "--language", "0.5", "--dialect", "postgres", "--herd", herd, "--out", "table://" + table}, flags...)...)
}

// login says how to connect to a server.
type login struct{ address, certificate, database, password string }

func (s *site) as(role string) login {
	s.t.Helper()
	key, err := s.CreateKey(s.t.Context(), herd, role)
	check(s.t, err)
	return login{s.address, s.certificate, herd, key.GetSecret()}
}

// withPostgres gives the tables in testdata to the endpoint and to a new PostgreSQL server, which is then read-only.
func withPostgres(t *testing.T) (ours, theirs login) {
	t.Helper()
	s, db := newSite(t), servers.StartPostgres(t)
	admin, err := pgconn.Connect(t.Context(), fmt.Sprintf("postgres://%s:%s@%s/postgres?sslmode=disable", db.User, db.Password, db.Address))
	check(t, err)
	defer admin.Close(t.Context())
	query(t, admin, "CREATE ROLE dev SUPERUSER LOGIN PASSWORD 'dev'")
	query(t, admin, "CREATE DATABASE dev")
	theirs = login{db.Address, db.Certificate, herd, "dev"}
	owner := theirs.connect(t)
	query(t, owner, "CREATE SCHEMA shop; ALTER SCHEMA public OWNER TO dev")
	for _, table := range []string{"orders", "shop.customers"} {
		text, err := os.ReadFile(filepath.Join("testdata", table+".sql"))
		check(t, err)
		s.write(table, string(text))
		query(t, owner, "CREATE TABLE "+table+" AS "+string(text))
	}
	query(t, owner, "ALTER ROLE dev SET timezone = 'UTC'; ALTER ROLE dev SET default_transaction_read_only = on")
	return s.as("viewer"), theirs
}

func (l login) dial(ctx context.Context, options string) (*pgconn.PgConn, error) {
	host, port, _ := net.SplitHostPort(l.address)
	return pgconn.Connect(ctx, fmt.Sprintf("host=%s port=%s user=dev dbname=%s password='%s' sslmode=verify-full sslrootcert=%s %s",
		host, port, l.database, l.password, l.certificate, options))
}

func (l login) connect(t *testing.T) *pgconn.PgConn {
	t.Helper()
	conn, err := l.dial(t.Context(), "")
	check(t, err)
	t.Cleanup(func() { conn.Close(context.Background()) })
	return conn
}

// tryQuery returns the rows of the last statement, with | between values and ; between rows.
func tryQuery(ctx context.Context, conn *pgconn.PgConn, text string) (string, error) {
	results, err := conn.Exec(ctx, text).ReadAll()
	if err != nil {
		return "", err
	}
	var rows []string
	for _, row := range results[len(results)-1].Rows {
		var values []string
		for _, value := range row {
			if value == nil {
				value = []byte("NULL")
			}
			values = append(values, string(value))
		}
		rows = append(rows, strings.Join(values, "|"))
	}
	return strings.Join(rows, ";"), nil
}

func query(t *testing.T, conn *pgconn.PgConn, text string) string {
	t.Helper()
	rows, err := tryQuery(t.Context(), conn, text)
	if err != nil {
		t.Fatalf("%s: %v", text, err)
	}
	return rows
}

func expectRows(t *testing.T, conn *pgconn.PgConn, text, want string) {
	t.Helper()
	if got := query(t, conn, text); got != want {
		t.Errorf("%s = %q, want %q", text, got, want)
	}
}

func codeOf(err error) string {
	if e, ok := errors.AsType[*pgconn.PgError](err); ok {
		return e.Code
	}
	return fmt.Sprint(err)
}

func expectCode(t *testing.T, conn *pgconn.PgConn, text, want string) {
	t.Helper()
	if rows, err := tryQuery(t.Context(), conn, text); codeOf(err) != want {
		t.Errorf("%s = %.100q, %v; want SQLSTATE %s", text, rows, err, want)
	}
}

func expectMessage(t *testing.T, conn *pgconn.PgConn, text, want string) {
	t.Helper()
	if rows, err := tryQuery(t.Context(), conn, text); !strings.Contains(fmt.Sprint(err), want) {
		t.Errorf("%.100s = %.100q, %v; want an error with %q", text, rows, err, want)
	}
}
