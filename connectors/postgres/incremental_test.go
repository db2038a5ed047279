package postgres

import (
	"errors"
	"strings"
	"testing"

	"github.com/runink/runink/internal/sqldb"
	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/tools/connectortest"
)

// Each run reads only the rows added since the previous run, with a cursor column of any type.
func testIncrementalRead(t *testing.T, s *schema) {
	for _, c := range []struct{ column, first, second string }{
		{"bigint", "2", "10"},
		{"timestamptz", "2024-05-31 23:59:59.999999+02", "2024-06-01"},
		{"text", "it's", "it's'"},
		{"numeric", "0.1", "0.10000000000000000001"},
		{"uuid", "0190a000-0000-7000-8000-000000000001", "0190a000-0000-7000-8000-00000000000a"},
	} {
		t.Run(c.column, func(t *testing.T) {
			s.exec(t, "DROP TABLE IF EXISTS growing.t; CREATE TABLE growing.t (n int, at "+c.column+")")
			e, position := s.endpoint("growing", "at"), connector.Position{}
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
			insert := func(n, at string) { s.exec(t, "INSERT INTO growing.t VALUES ("+n+", "+session{}.Literal(at)+")") }
			run("")
			insert("1", c.first)
			run("n 1")
			run("")
			insert("2", c.second)
			run("n 2")
		})
	}
	e := s.endpoint()
	e.Resume = true
	_, err := s.Plan(e)
	if planErr, ok := errors.AsType[*connector.Error](err); !ok || planErr.Field != "resume" {
		t.Errorf("error without a cursor column = %v, want field resume", err)
	}
}

func withLimits(l sqldb.Limits) connector.Continuer { return &database{limits: l} }

func (s *schema) incrementalEndpoint(column string) connector.Endpoint {
	e := s.endpoint("growing", column)
	e.Resume = true
	return e
}

func testLateRows(t *testing.T, s *schema) {
	connectortest.IncrementalReads(t, connectortest.Database{
		Connector: withLimits, Endpoint: s.incrementalEndpoint, Serial: "bigserial",
		Connect: func(t *testing.T) func(string) error {
			session := *s
			session.connect(t)
			t.Cleanup(func() { closeNow(t.Context(), session.admin) })
			session.exec(t, "SET search_path = "+s.name)
			return func(statement string) error {
				_, err := session.admin.Exec(t.Context(), statement)
				return err
			}
		},
	})
}

func testStandby(t *testing.T, s *schema) {
	s.exec(t, "CREATE TABLE standby.t (id int PRIMARY KEY); INSERT INTO standby.t VALUES (1)")
	standby := &schema{server: s.server.Standby(t), name: s.name}
	standby.connect(t)
	standby.exec(t, "SELECT pg_wal_replay_pause()")
	for standby.rows(t, "SELECT pg_get_wal_replay_pause_state()") != "paused\n" {
		t.Log("the standby is still replaying")
	}
	s.exec(t, "INSERT INTO standby.t VALUES (2), (3)")
	connectortest.LaggingReplica(t, withLimits, s.incrementalEndpoint("id"), standby.incrementalEndpoint("id"), func() { standby.exec(t, "SELECT pg_wal_replay_resume()") })
}
