package postgres

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/runink/runink/sdk/connector/wire"
	"github.com/runink/runink/tools/connectortest"
	"github.com/runink/runink/tools/servers"
)

func startNewest(t *testing.T) *servers.Postgres {
	t.Helper()
	if _, err := exec.LookPath("micromamba"); err != nil {
		t.Skip("micromamba is required to install PostgreSQL 18 from conda-forge")
	}
	isolateEnv(t)
	return servers.StartNewestPostgres(t)
}

func TestPublicationBlocksNoWrites(t *testing.T) {
	server := startNewest(t)
	const update = "UPDATE t SET n = n + 1"
	start := func(t *testing.T, name string) (*schema, *connectortest.Stream) {
		s := newSchema(t, server, name)
		s.exec(t, "SET search_path = "+name)
		s.create(t, "id int PRIMARY KEY, n int, twice int GENERATED ALWAYS AS (2 * n) STORED")
		s.exec(t, "INSERT INTO t VALUES (1, 1)")
		stream := s.follow(t, nil)
		stream.Rows(1)
		return s, stream
	}
	wantBlocked := func(t *testing.T, s *schema) {
		t.Helper()
		if _, err := s.admin.Exec(t.Context(), update); err == nil {
			t.Fatal("the server has accepted the update, so the test shows nothing")
		}
	}
	// pg_upgrade leaves a publication like this.
	upgrade := func(t *testing.T, s *schema) {
		s.exec(t, "ALTER PUBLICATION "+s.slot()+" SET (publish_generated_columns = none)")
		wantBlocked(t, s)
	}
	t.Run("upgraded", func(t *testing.T) {
		s, first := start(t, "upgraded")
		first.Close()
		upgrade(t, s)
		stream := s.follow(t, first.Positions)
		defer stream.Close()
		stream.ToEnd()
		s.exec(t, update)
		wantLines(t, stream.Rows(1), `{"id":1,"n":2,"twice":4,"op":"update"}`)
	})
	t.Run("upgraded without its slot", func(t *testing.T) {
		s, first := start(t, "slotless")
		first.Close()
		upgrade(t, s)
		s.dropSlots(t)
		wantPermanent(t, s.follow(t, first.Positions).Failure(), "no longer exists")
		s.exec(t, update)
	})
	t.Run("another owner", func(t *testing.T) {
		s, first := start(t, "owner")
		first.Close()
		upgrade(t, s)
		s.exec(t, "CREATE USER follower REPLICATION PASSWORD 'planted'")
		e := s.endpoint()
		e.Auth = "follower:planted"
		failure := connectortest.Follow(t, s, e, wire.Stream{ID: s.name, From: first.Positions}).Failure()
		_, statement, _ := strings.Cut(wantPermanent(t, failure, "refuse every UPDATE").Hint, ": ")
		s.exec(t, statement+"; "+update)
	})
	for name, tt := range map[string]struct{ statement, want string }{
		"virtual": {"ALTER TABLE t ADD thrice int GENERATED ALWAYS AS (3 * n)", "virtual generated column thrice"},
		"keyless": {"ALTER TABLE t REPLICA IDENTITY DEFAULT, DROP CONSTRAINT t_pkey", "no usable replica identity"},
	} {
		t.Run(name+" while running", func(t *testing.T) {
			s, stream := start(t, name+"_running")
			s.exec(t, tt.statement)
			wantPermanent(t, stream.Failure(), tt.want)
			s.exec(t, update)
		})
		t.Run(name+" while stopped", func(t *testing.T) {
			s, stream := start(t, name+"_stopped")
			stream.Close()
			s.exec(t, tt.statement)
			wantBlocked(t, s)
			wantPermanent(t, s.follow(t, stream.Positions).Failure(), tt.want)
			s.exec(t, update)
		})
	}
}
