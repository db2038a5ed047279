//go:build cluster

package sqlendpoint

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	v1 "github.com/runink/runink/api/runink/v1"
)

const largeQuery = "SELECT n FROM generate_series(1, 1000000000000) AS n"

func declareLarge(t *testing.T, conn *pgconn.PgConn, name string) {
	t.Helper()
	expectRows(t, conn, fmt.Sprintf("DECLARE %s CURSOR WITH HOLD FOR %s; FETCH 1 FROM %[1]s", name, largeQuery), "1")
}

//test:covers cmd/runink/sqlendpoint cmd/runink/sql_listen.go
func TestOneHerdCannotStopAnother(t *testing.T) {
	s := newSite(t, "--max-queries", "2", "--max-cursors", "4", "--max-connections", "4")
	greedy := s.as("viewer")
	first, second, third, fourth := greedy.connect(t), greedy.connect(t), greedy.connect(t), greedy.connect(t)
	if _, err := greedy.dial(t.Context(), ""); codeOf(err) != "53300" {
		t.Errorf("a fifth connection gives %v, want SQLSTATE 53300", err)
	}

	// Idle cursors give up their places, and get them back.
	for _, conn := range []*pgconn.PgConn{first, second} {
		declareLarge(t, conn, "a")
		declareLarge(t, conn, "b")
	}
	expectRows(t, third, "SELECT 1", "1")
	expectRows(t, first, "MOVE 100000 IN a; FETCH 1 FROM a", "100002")

	// A cursor beyond a limit keeps its place, and the session's cursors take turns in it.
	declareLarge(t, first, "c")
	expectMessage(t, first, "SELECT 1", "the session has more than 2 unfinished cursors (SQLSTATE 53400)")
	expectRows(t, first, "FETCH 1 FROM b; FETCH 1 FROM c", "2")
	declareLarge(t, third, "a")
	expectMessage(t, third, "SELECT 1", "herd dev has more than 4 unfinished cursors (SQLSTATE 53400)")
	s.awaitRunning(6)

	ctx, cancel := context.WithCancel(t.Context())
	var waiting sync.WaitGroup
	waiting.Go(func() { _, _ = tryQuery(ctx, fourth, endlessQuery) }) // It ends with ctx.
	defer waiting.Wait()
	defer cancel()

	s.run("herd", "put", "other")
	key, err := s.CreateKey(t.Context(), "other", "viewer")
	check(t, err)
	other := login{s.address, s.certificate, "other", key.GetSecret()}.connect(t)
	expectRows(t, other, "SELECT 1", "1")
	declareLarge(t, other, "a")
	expectRows(t, other, "SELECT 2", "2")
}

//test:covers cmd/runink/sqlendpoint
func TestClosedConnectionCancelsItsQuery(t *testing.T) {
	s := newSite(t, "--max-queries", "1", "--query-timeout", "24h")
	viewer := s.as("viewer")
	for _, unread := range [][]pgproto3.FrontendMessage{nil, {&pgproto3.Query{String: endlessQuery}, &pgproto3.Terminate{}}} {
		conn := viewer.connect(t)
		conn.Frontend().Send(&pgproto3.Query{String: endlessQuery})
		check(t, conn.Frontend().Flush())
		s.awaitRunning(1)
		for _, m := range unread {
			conn.Frontend().Send(m)
		}
		check(t, conn.Frontend().Flush())
		check(t, conn.Conn().Close())
		expectRows(t, viewer.connect(t), "SELECT 1", "1")
		s.awaitRunning(0)
	}

	// A client that has closed only its own direction must not take the rows so far for the whole result.
	conn := viewer.connect(t)
	conn.Frontend().Send(&pgproto3.Query{String: endlessQuery})
	check(t, conn.Frontend().Flush())
	check(t, conn.Conn().(*tls.Conn).NetConn().(*net.TCPConn).CloseWrite())
	var err error
	for err == nil {
		var m pgproto3.BackendMessage
		m, err = conn.ReceiveMessage(t.Context())
		if _, ok := m.(*pgproto3.CommandComplete); ok {
			t.Fatal("the query has succeeded")
		}
	}
	if codeOf(err) != "08006" {
		t.Errorf("got %v, want SQLSTATE 08006", err)
	}
}

//test:covers cmd/runink/sqlendpoint cmd/runink/sqlcmd/worker
func TestSizeLimitsAreNamed(t *testing.T) {
	conn := newSite(t, "--query-memory", "768Mi", "--query-disk", "1Mi").as("viewer").connect(t)
	expectMessage(t, conn, "SELECT n, repeat(md5(n::text), 16) AS s FROM generate_series(1, 100000000) AS n ORDER BY s",
		"more than 1Mi of temporary files (SQLSTATE 53100)")
	const want = "is 1Mi (SQLSTATE 54000)"
	long := strings.Repeat("x", 2<<20)
	expectMessage(t, conn, "SELECT '"+long+"'", want)
	for text, params := range map[string][][]byte{"SELECT '" + long + "'": nil, "SELECT $1": {[]byte(long)}} {
		if err := conn.ExecParams(t.Context(), text, params, nil, nil, nil).Read().Err; !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%.20s: got %v, want an error with %q", text, err, want)
		}
	}
	expectRows(t, conn, "SELECT 1", "1")
}

//test:covers cmd/runink/sqlendpoint controlplane/services/queries controlplane/services/forgetting
func TestCursorsEndWithTheirAccess(t *testing.T) {
	s := newSite(t, "--query-timeout", "24h")
	s.run("run", "testdata/people.dsl", "--herd", herd, "--wait")
	s.run("account", "put", "bi", "--herd", herd, "--role", "runner")
	keys := v1.NewIdentityServiceClient(s.API)
	key, err := keys.CreateKey(t.Context(), &v1.CreateKeyRequest{Herd: herd, Account: "bi"})
	check(t, err)
	bi := login{s.address, s.certificate, herd, key.GetSecret()}
	conn, idle := bi.connect(t), bi.connect(t)

	expectRows(t, conn, "DECLARE c CURSOR WITH HOLD FOR SELECT id FROM people ORDER BY id; FETCH c", "1")
	declareLarge(t, idle, "a")
	s.run("forget", "ann@example.org", "--herd", herd)
	expectCode(t, conn, "FETCH ALL c", "40001")
	s.awaitRunning(0) // The idle cursor ends without a FETCH.

	const reopen = "CLOSE c; DECLARE c CURSOR WITH HOLD FOR SELECT id FROM people"
	query(t, conn, reopen)
	expectRows(t, conn, "FETCH c", "2")
	query(t, conn, reopen)
	s.run("account", "put", "bi", "--herd", herd, "--role", "viewer")
	expectCode(t, conn, "FETCH c", "40001")

	query(t, conn, reopen)
	_, err = keys.RevokeKey(t.Context(), &v1.RevokeKeyRequest{Id: key.GetKey().GetId()})
	check(t, err)
	expectCode(t, conn, "FETCH c", "28P01")
	if _, err := idle.ReceiveMessage(t.Context()); codeOf(err) != "28P01" {
		t.Errorf("the idle session gets %v, want SQLSTATE 28P01", err)
	}
}
