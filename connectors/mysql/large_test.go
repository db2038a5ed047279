package mysql

import (
	"runtime"
	"testing"

	"github.com/runink/runink/pipeline/scratch"
	"github.com/runink/runink/pipeline/state"
	"github.com/runink/runink/pipeline/state/rowstore"
	"github.com/runink/runink/sdk/connector"
)

func liveHeap() int64 {
	var stats runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

// Each transaction is read twice: first in part, to measure the memory and to break off, and then into a row store that
// spills. Its first position must show all of it.
func testTransactionLargerThanMemory(t *testing.T, s *testDB) {
	const size, width = 4 * maxBuffered, 16000
	s = s.fresh(t, "CREATE TABLE t (id int PRIMARY KEY, s text)")
	f := s.newFollower(t, "t s")
	table, c := state.New(scratch.Dir(t.TempDir()), 1<<20, false), f.tables[0]
	defer func() { f.must(table.Close()) }()
	c.store = rowstore.New(table, rowstore.Config{Operation: "op", Changelog: true, OnWithhold: func() {}})
	f.reconnect()
	f.catchUp()
	for _, statements := range [][]string{
		{"INSERT INTO t SELECT n, repeat('x', 16000) FROM " + numbers(size/width)},
		{
			s.either("SET GLOBAL log_bin_compress = ON", "SET binlog_transaction_compression = ON"),
			"UPDATE t SET id = -id, s = repeat('y', 16000) WHERE id % 2 = 1", s.either("SET GLOBAL log_bin_compress = OFF", "DO 0"),
		},
		{"BEGIN", "DELETE FROM t WHERE id < 0", "SAVEPOINT a", "DELETE FROM t", "ROLLBACK TO a", "UPDATE t SET s = repeat('z', 16000)", "COMMIT"},
	} {
		f.stream.Close()
		s.exec(t, statements...)
		before := liveHeap()
		f.reconnect()
		for received, measured := 0, 0; received < size/3; {
			head, data := f.stream.Next()
			if received += len(data); received > 0 && head.Position != "" {
				t.Fatalf("%q: a position after %d bytes divides the transaction", statements, received)
			}
			if received > measured {
				measured += 16 * connector.PieceSize
				if used := liveHeap() - before; used > size*3/4 {
					t.Fatalf("%q: the reader uses %d bytes", statements, used)
				}
			}
		}
		f.reconnect()
		for received := f.received; f.received == received; {
			f.step()
		}
		received := f.received
		if f.verify(); f.received != received {
			t.Errorf("%q: %d changes follow the first position", statements, f.received-received)
		}
	}
	f.wantSnapshots(1)
	if memory, disk := table.Usage(); disk < memory {
		t.Errorf("the store has %d bytes in memory and %d on disk", memory, disk)
	}
}
