package barn

import (
	"log/slog"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/runink/runink/tools/testcluster/residue"
)

func TestPurgeLeavesNoDeletedValueOnDisk(t *testing.T) {
	const marker = "zq7marker"
	reg := &Registry{}
	reg.Handle("set", 1, JSONAction(func(tx *Tx, pair [2]string) error {
		tx.SetAuditLimit(2)
		tx.Put(pair[0], []byte(pair[1]))
		return nil
	}))
	dir := t.TempDir()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	open := func(isNew bool) *Barn {
		address, transport := raft.NewInmemTransport("n1")
		b, err := Open(t.Context(), Config{ID: "n1", Dir: dir, Registry: reg, Transport: Transport{Custom: transport}, SegmentSize: 1 << 20, Logger: slog.New(slog.DiscardHandler)})
		must(err)
		if isNew {
			must(b.Bootstrap([]Member{{ID: "n1", Addr: string(address), Voter: true}}))
		}
		_, err = b.WaitLeadership(t.Context())
		must(err)
		return b
	}
	b := open(true)
	set := func(key, value string) {
		must(b.ProposeJSON(t.Context(), Command{Kind: "set", Version: 1}, [2]string{key, value}, nil))
	}
	must(b.RaiseStateVersion(t.Context(), StateVersion))
	set("/a", marker)
	must(b.EnsureSnapshot(t.Context()))
	b.tables.writeMu.Lock()
	reader, err := b.tables.version() // A large state always has such a reader, which keeps old pages in use.
	b.tables.writeMu.Unlock()
	must(err)
	set("/a", "erased")
	if paths, err := residue.Find(dir, marker); err != nil || len(paths) != 3 {
		t.Fatalf("before the purge, the value is in %q, want the log, the snapshot and the tables: %v", paths, err)
	}

	index, err := b.PadLog(t.Context())
	must(err)
	set("/b", "before")
	must(b.Purge(t.Context(), index))
	if paths, err := residue.Find(dir, marker); err != nil || len(paths) > 0 {
		t.Errorf("after the purge, the value is in %q: %v", paths, err)
	}
	if v, _ := reader.get("/a"); string(v.Data) != marker {
		t.Errorf("the reader now gets %q", v.Data)
	}
	set("/c", "after")
	must(b.Close())

	b = open(false)
	defer func() { must(b.Close()) }()
	v, err := b.View(t.Context(), Linearizable)
	must(err)
	for key, want := range map[string]string{"/a": "erased", "/b": "before", "/c": "after"} {
		if got, _ := v.Get(key); string(got.Data) != want {
			t.Errorf("after a restart, %s is %q, want %q", key, got.Data, want)
		}
	}
	newestUnaudited, _ := v.Get("/a")
	if removedTo, err := v.AuditRemovedTo(); err != nil || removedTo != newestUnaudited.Rev {
		t.Errorf("audit records are removed up to %d, want %d: %v", removedTo, newestUnaudited.Rev, err)
	}
}
