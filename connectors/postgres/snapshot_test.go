package postgres

import (
	"encoding/json"
	"fmt"
	"maps"
	"strings"
	"testing"

	"github.com/runink/runink/pipeline/scratch"
	"github.com/runink/runink/pipeline/state"
	"github.com/runink/runink/pipeline/state/rowstore"
	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/sdk/connector/wire"
	"github.com/runink/runink/tools/connectortest"
	"github.com/runink/runink/tools/servers"
)

// pieceReader reads table t (id, v) piece by piece, as the engine does. Its row store has 64 KiB of memory.
type pieceReader struct {
	*schema
	t      *testing.T
	stream *connectortest.Stream
	store  *rowstore.Store
	rows   map[string]string
	bytes  int // received since the last start
}

func (s *schema) readPieces(t *testing.T) *pieceReader {
	table := state.New(scratch.Dir(t.TempDir()), 64<<10, false)
	t.Cleanup(func() {
		if err := table.Close(); err != nil {
			t.Error(err)
		}
	})
	cfg := rowstore.Config{Operation: "op", OnWithhold: func() {}, OnMissing: func() { t.Error("a missing row was patched") }}
	r := &pieceReader{schema: s, t: t, store: rowstore.New(table, cfg), rows: map[string]string{}}
	r.start(nil)
	return r
}

func (r *pieceReader) start(from map[string]string) {
	e := r.endpoint()
	e.Follow = true
	endpoint, err := json.Marshal(e)
	if err != nil {
		r.t.Fatal(err)
	}
	tables := []wire.Table{{Endpoint: endpoint, Wanted: []string{"id", "v"}, New: from == nil}}
	r.stream, r.bytes = connectortest.Follow(r.t, r.schema, e, wire.Stream{ID: r.name, From: from, Tables: tables}), 0
}

// toPosition applies the pieces up to the next position.
func (r *pieceReader) toPosition() wire.PieceHead {
	for {
		head, data := r.stream.Next()
		lines, changes, err := head.CutSections([]byte(data))
		if err != nil || len(data) > 3*connector.PieceSize {
			r.t.Fatalf("piece of %d bytes: %v", len(data), err)
		}
		r.bytes += len(data)
		r.apply(lines)
		if len(changes) > 0 {
			r.store.Begin("", changes[0])
			r.drain()
		}
		if head.Consistent {
			r.store.Release()
			r.drain()
		}
		if head.Position != "" {
			return head
		}
	}
}

func (r *pieceReader) drain() {
	for r.store.Busy() {
		lines, err := r.store.Next()
		if err != nil {
			r.t.Fatal(err)
		}
		r.apply(lines)
	}
}

func (r *pieceReader) apply(lines []byte) {
	for line := range strings.Lines(string(lines)) {
		var row struct{ ID, V, Op string }
		err := json.Unmarshal([]byte(line), &row)
		old, exists := r.rows[row.ID]
		if err != nil || exists == (row.Op == opInsert) || row.Op == opDelete && old != row.V {
			r.t.Fatalf("%s of %q does not fit the earlier rows: %v", row.Op, row.ID, err)
		}
		r.rows[row.ID] = row.V
		if row.Op == opDelete {
			delete(r.rows, row.ID)
		}
	}
}

func (r *pieceReader) wantTable() {
	r.t.Helper()
	var want map[string]string
	if err := r.admin.QueryRow(r.t.Context(), "SELECT json_object_agg(id, v) FROM "+r.name+".t").Scan(&want); err != nil || !maps.Equal(r.rows, want) {
		r.t.Errorf("the %d rows differ from the table's %d: %v", len(r.rows), len(want), err)
	}
}

// The connector is killed twice, and rows on both sides of its last key change meanwhile.
func testResumedSnapshot(t *testing.T, s *schema) {
	const moveIn = "UPDATE t SET id = 'a' || id WHERE id = (SELECT max(id) FROM t)"
	for name, c := range map[string]struct {
		setup   string
		resumes bool
	}{
		"complete rows":            {"ALTER TABLE t REPLICA IDENTITY FULL", true},
		"stored rows":              {"SELECT", true},
		"a large value is omitted": {"INSERT INTO t VALUES ('zy', repeat('x', 9000)), ('zz', repeat('y', 9000))", false},
	} {
		t.Run(name, func(t *testing.T) {
			s.exec(t, `DROP TABLE IF EXISTS t; CREATE TABLE t (id text COLLATE "en-x-icu" PRIMARY KEY, v text); ALTER TABLE t ALTER v SET STORAGE EXTERNAL;
				INSERT INTO t SELECT (ARRAY['b', 'B', 'c', 'C'])[n % 4 + 1] || '''\"' || n, repeat('v', 1000) FROM generate_series(1, 1000) n; `+c.setup)
			r := s.readPieces(t)
			for range 2 {
				if head := r.toPosition(); head.Consistent || !head.Unordered {
					t.Fatalf("first position = %+v, want one within the snapshot", head)
				}
				r.stream.Close()
				s.exec(t, `UPDATE t SET v = v || '!' WHERE id LIKE '%11'; DELETE FROM t WHERE id LIKE '%22'; `+moveIn+`;
					UPDATE t SET id = 'x' || id WHERE id LIKE '%33'; INSERT INTO t SELECT id || '+', 'new' FROM t WHERE id LIKE '%44' ON CONFLICT DO NOTHING`)
				r.start(r.stream.Positions)
			}
			for consistent := false; !consistent; {
				consistent = r.toPosition().Consistent
			}
			r.wantTable()
			if c.resumes && r.bytes > 600_000 {
				t.Errorf("the last attempt read %d bytes, want about half of the table", r.bytes)
			}
		})
	}
}

func testTransactionLargerThanMemory(t *testing.T, s *schema) {
	s.exec(t, "CREATE TABLE t (id text PRIMARY KEY, v text); ALTER DATABASE postgres SET logical_decoding_work_mem = '64kB'")
	defer s.exec(t, "ALTER DATABASE postgres RESET ALL")
	r := s.readPieces(t)
	r.toPosition()
	const fill = "INSERT INTO t SELECT n, repeat('v', 1000) FROM generate_series(1, 2000) n; "
	s.exec(t, fill+"TRUNCATE t; "+fill+"UPDATE t SET id = id || 'x' WHERE id < '5'")
	for len(r.rows) == 0 {
		r.toPosition()
	}
	r.wantTable()
	if memory, disk := r.store.Table.Usage(); disk < 10*memory {
		t.Errorf("the store has %d bytes in memory and %d on disk", memory, disk)
	}
}

func TestFailover(t *testing.T) {
	isolateEnv(t)
	s := newSchema(t, servers.StartPostgres(t), "failover")
	s.exec(t, "CREATE TABLE failover.t (id text PRIMARY KEY, v text)")
	r := s.readPieces(t)
	r.toPosition()
	standby := s.server.Standby(t)
	s.server.Stop(t)
	if err := r.stream.Failure(); err.Permanent {
		t.Errorf("the loss of the primary is a permanent error: %v", err)
	}
	s.server = standby
	s.connect(t)
	s.exec(t, "SELECT pg_promote()")
	s.exec(t, "INSERT INTO failover.t VALUES ('lost', '')")
	r.start(r.stream.Positions)
	wantPermanent(t, r.stream.Failure(), "failed over")

	// A new slot of the same name lacks the changes since the failover.
	s.exec(t, fmt.Sprintf("SELECT pg_create_logical_replication_slot('%s', 'pgoutput')", sharedSlotOf(s.name, "")))
	r.start(r.stream.Positions)
	wantPermanent(t, r.stream.Failure(), "has only read up to")
}
