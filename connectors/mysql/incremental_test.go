package mysql

import (
	"strings"
	"testing"

	"github.com/runink/runink/internal/sqldb"
	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/tools/connectortest"
	"github.com/runink/runink/tools/servers"
)

// Each run reads only the rows added since the previous run, with a cursor column of any type.
func testIncrementalRead(t *testing.T, s *testDB) {
	for _, c := range []struct{ column, first, second string }{
		{"bigint", "9007199254740992", "9007199254740993"}, // equal when compared as floats
		{"bigint unsigned", "18446744073709551614", "18446744073709551615"},
		{"decimal(40,20)", "12345678901234567890.1", "12345678901234567890.10000000000000000001"},
		{"float", "0.1", "0.2"},
		{"double", "0.1", "0.30000000000000004"},
		{"datetime(6)", "2024-05-31 23:59:59.999999", "2024-06-01"},
		{"timestamp NULL", "2024-05-31 23:59:59", "2024-06-01"},
		{"date", "2024-05-31", "2024-06-01"},
		{"varchar(20)", `it's\`, `it's\n`},
		{"varchar(20) charset latin1", "é", "éa"},
		{"binary(2)", "a", "b"},
		{"year", "2024", "2025"},
	} {
		t.Run(c.column, func(t *testing.T) {
			s.exec(t, "DROP TABLE IF EXISTS t", "CREATE TABLE t (n int, at "+c.column+", shape geometry DEFAULT (point(1, 2)), bytes blob, flags bit(3))")
			e, position := s.endpoint("table=t", "growing=at"), connector.Position{}
			e.Resume = true
			run := func(want string) {
				t.Helper()
				from := position.At
				text := connectortest.Continue(t, s, e, &position, func() {})
				var got []string
				for line := range strings.Lines(text) {
					n, _, _ := strings.Cut(line, ",")
					got = append(got, n)
				}
				if joined := strings.Join(got, " "); joined != want {
					t.Errorf("from %q: got %q, want %q", from, joined, want)
				}
			}
			insert := func(n, at string) {
				s.exec(t, "INSERT INTO t (n, at) VALUES ("+n+", '"+strings.NewReplacer("'", "''", `\`, `\\`).Replace(at)+"')")
			}
			run("")
			insert("1", c.first)
			run("n 1")
			run("")
			insert("2", c.second)
			run("n 2")
		})
	}
	e, position := s.endpoint("query=SELECT n, at FROM t WHERE n < 9", "growing=n"), connector.Position{}
	e.Resume = true
	if got := connectortest.Continue(t, s, e, &position, func() {}); strings.Count(got, "\n") != 3 || position.At != "2" {
		t.Errorf("read of a query = %q up to position %s, want 2 rows up to position 2", got, position.At)
	}
	e = s.endpoint()
	e.Resume = true
	_, err := s.Plan(e)
	if planErr := wantPermanent(t, err, "requires a cursor column"); planErr.Field != "resume" {
		t.Errorf("error without a cursor column = %+v, want field resume", planErr)
	}
}

func withLimits(l sqldb.Limits) connector.Continuer { return database{limits: l} }

func (s *testDB) incrementalEndpoint(column string) connector.Endpoint {
	e := s.endpoint("table=t", "growing="+column)
	e.Resume = true
	return e
}

func testLateRows(t *testing.T, s *testDB) {
	connectortest.IncrementalReads(t, connectortest.Database{
		Connector: withLimits, Endpoint: s.incrementalEndpoint, Serial: "bigint AUTO_INCREMENT",
		Connect: func(t *testing.T) func(string) error {
			session := *s
			session.connect(t)
			t.Cleanup(session.admin.disconnect)
			return func(statement string) error { return session.admin.exec(t.Context(), statement) }
		},
	})
}

// The test inserts the second server's rows itself. To a reader, that server is indistinguishable from a replica.
func testReplica(t *testing.T, s *testDB) {
	replica := &testDB{server: servers.StartMySQL(t)}
	replica.connect(t)
	for _, server := range []*testDB{s, replica} {
		server.exec(t, "CREATE TABLE t (id int PRIMARY KEY)", "INSERT INTO t VALUES (1)")
	}
	const insertMore = "INSERT INTO t VALUES (2), (3)"
	s.exec(t, insertMore)
	connectortest.LaggingReplica(t, withLimits, s.incrementalEndpoint("id"), replica.incrementalEndpoint("id"), func() { replica.exec(t, insertMore) })
}
