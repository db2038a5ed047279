package postgres

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/runink/runink/internal/checkpoint"
	"github.com/runink/runink/pipeline/local"
	"github.com/runink/runink/tools/connectortest"
	"github.com/runink/runink/tools/servers"
)

// releasedTable recreates the source table of an earlier release's capture on a new server, with the same OID. The
// stored position is after the second WAL switch, so the slot must be created before that switch.
func releasedTable(t *testing.T, releaseDir string, capturing bool, setup ...string) (s *schema, put func(n int)) {
	isolateEnv(t)
	s = newSchema(t, servers.StartPostgres(t), "shop")
	s.create(t, "id int PRIMARY KEY, shop text NOT NULL, amount numeric NOT NULL, at timestamptz NOT NULL")
	put = func(n int) {
		if n < 0 {
			s.exec(t, fmt.Sprint("DELETE FROM shop.t WHERE id = ", -n))
			return
		}
		s.exec(t, fmt.Sprintf("INSERT INTO shop.t SELECT * FROM json_populate_record(NULL::shop.t, '%s')", connectortest.Sale(n)))
	}
	for n := 1; n <= 3; n++ {
		put(n)
	}
	s.exec(t, "CREATE TABLE shop.c (LIKE shop.t INCLUDING ALL)")
	for _, statement := range setup {
		s.exec(t, statement)
	}
	switches := 2
	s.install(t)
	if !capturing {
		last, err := local.ReadState(filepath.Join(releaseDir, "state"), "t")
		if err != nil {
			t.Fatal(err)
		}
		name := sharedSlotOf(last.ID, "sales")
		if strings.HasSuffix(releaseDir, "aeef829d") { // Sources had no shared slots yet.
			name = slotOf(last.ID, "sales")
		}
		s.exec(t, fmt.Sprintf("CREATE PUBLICATION %s FOR TABLE shop.t", name))
		s.exec(t, fmt.Sprintf("SELECT pg_create_logical_replication_slot('%s', 'pgoutput')", name))
		switches++
	}
	for range switches {
		s.exec(t, "SELECT pg_logical_emit_message(false, '', ''), pg_switch_wal()")
	}
	return s, put
}

func releasedSource(t *testing.T, releaseDir string, capturing bool) (string, func(int)) {
	s, put := releasedTable(t, releaseDir, capturing)
	return `@source("postgres://` + s.server.Address + `/postgres", table=shop.t, follow=true, name=sales)`, put
}

func TestReleasedPosition(t *testing.T) { connectortest.Sales(releasedSource, nil).Test(t) }

func TestReleasedTotals(t *testing.T) { connectortest.Totals(releasedSource, nil).Test(t) }

// The earlier release's checkpoint has committed rows that its sink has not yet published.
func TestReleasedCopy(t *testing.T) {
	var s *schema
	connectortest.Stored{
		Name: "copy",
		Begin: func(t *testing.T, releaseDir string, capturing bool) string {
			s, _ = releasedTable(t, releaseDir, capturing)
			if capturing {
				s.exec(t, "BEGIN; LOCK shop.c IN SHARE MODE")
			}
			t.Setenv("PGHOST", "127.0.0.1") // A sink's URI must stay the same.
			t.Setenv("PGPORT", s.server.Address[len("127.0.0.1:"):])
			return `@checkpoint(every=20ms)
Scenario: copy

@source("postgres:///postgres", table=shop.t, follow=true, name=sales)

@sink("postgres:///postgres", table=shop.c, mode=upsert, key=id, operation=op, name=copy)

@dlq("file://rejected.jsonl")`
		},
		Captured: (*checkpoint.Stream).Unpublished,
		Resume: func(t *testing.T, dir, dsl string) {
			r := connectortest.Start(t, dir, dsl, local.StreamOptions{State: filepath.Join(dir, "state")})
			s.exec(t, "UPDATE shop.t SET amount = 10.5, at = 'infinity' WHERE id = 1")
			r.Await("sales", 4)
			r.Stop()
			s.want(t, "TABLE shop.c ORDER BY id", s.rows(t, "TABLE shop.t ORDER BY id"))
		},
	}.Test(t)
}
