package barn

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/tools/testenv"
)

func backup(t testing.TB, b *Barn) []byte {
	t.Helper()
	var buf bytes.Buffer
	v, err := b.View(t.Context(), Stale)
	if err != nil {
		t.Fatal(err)
	}
	if err := v.Backup(t.Context(), &buf); err != nil {
		t.Fatal(err)
	}
	return buf.Bytes()
}

func TestRestoreReplacesTheClusterState(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	c := newCluster(t, 3, 2) // With the race detector, a restore takes longer than the election timeout at testScale.
	l := c.leader(nil)
	if err := l.barn().RaiseStateVersion(t.Context(), StateVersion); err != nil {
		t.Fatal(err)
	}
	mustPropose(t, l.barn(), cmd("put", "a=1"))
	mustPropose(t, l.barn(), cmd("put", "b=1"))
	saved := backup(t, l.barn())
	before, _ := l.barn().View(t.Context(), Stale)
	mustPropose(t, l.barn(), cmd("put", "a=2"))
	mustPropose(t, l.barn(), cmd("del", "b"))
	last := mustPropose(t, l.barn(), cmd("put", "c=2")).Index
	w, err := l.barn().Watch(t.Context(), "", before.Cursor())
	if err != nil {
		t.Fatal(err)
	}

	restore := cmd("put", "by=operator")
	restore.Principal, restore.RequestID = "operator:me", "restore-1"
	first, err := l.barn().Restore(t.Context(), bytes.NewReader(saved), restore, nil)
	if err != nil {
		t.Fatal(err)
	}
	mustPropose(t, l.barn(), cmd("put", "a=1"))
	mustPropose(t, l.barn(), cmd("put", "a=3"))
	// A retry returns the same result and does not restore again.
	again, err := l.barn().Restore(t.Context(), bytes.NewReader(saved), restore, nil)
	if err != nil || again.Index != first.Index || !again.Replayed {
		t.Errorf("retry returned %+v, %v; the first attempt returned %+v", again, err, first)
	}
	if got := get(t, l.barn(), "a", Linearizable); got != "3" {
		t.Errorf("a = %s after a retried restore, want 3", got)
	}
	// Reusing the request ID with a different backup is rejected.
	if _, err := l.barn().Restore(t.Context(), bytes.NewReader(backup(t, l.barn())), restore, nil); !errors.Is(err, errs.Conflict) {
		t.Errorf("different backup with the same request ID: got %v, want Conflict", err)
	}
	mustPropose(t, l.barn(), cmd("put", "a=1"))
	// If the command is rejected, the backup is not restored.
	if _, err := l.barn().Restore(t.Context(), bytes.NewReader(saved), cmd("reject", "a=9"), nil); err == nil {
		t.Error("the restore succeeded although its command was rejected")
	}
	want := map[string]string{"a": "1", "b": "1", "c": "(absent)", "by": "operator"}
	check := func(when string) {
		t.Helper()
		for _, n := range c.nodes {
			eventually(t, fmt.Sprintf("%s %s has the backup", n.id, when), func() bool {
				for k, v := range want {
					if get(t, n.barn(), k, Stale) != v {
						return false
					}
				}
				return true
			})
		}
	}
	check("after the restore")
	if _, _, err := w.Next(t.Context()); !errors.Is(err, ErrCompacted) || !errors.Is(err, errs.Conflict) {
		t.Errorf("watch from before the restore: got %v, want ErrCompacted", err)
	}
	if _, err := l.barn().Watch(t.Context(), "", Cursor{Index: last}); !errors.Is(err, ErrCompacted) {
		t.Errorf("cursor from the discarded history: got %v, want ErrCompacted", err)
	}

	// Restarts must not replay the entries that the restore discarded.
	rng := rand.New(rand.NewPCG(1, 1))
	for _, n := range c.nodes {
		n.crash(rng)
	}
	for _, n := range c.nodes {
		n.start()
	}
	l = c.leader(nil)
	check("after a power cut")
	r := mustPropose(t, l.barn(), cmd("put", "d=3"))
	if r.Index <= last {
		t.Errorf("index %d was reused; the last index before the restore was %d", r.Index, last)
	}
	want["d"] = "3"
	check("after a further write")
	requireConverged(t, c)
}

// A partitioned leader must not restore a backup. It would be the only replica with the backup, and could not follow
// the next leader.
func TestRestoreOnPartitionedLeader(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	c := newCluster(t, 3, testScale)
	l := c.leader(nil)
	mustPropose(t, l.barn(), cmd("put", "a=1"))
	saved := backup(t, l.barn())
	mustPropose(t, l.barn(), cmd("put", "a=2"))
	c.isolate(l, true, true)
	if _, err := l.barn().Restore(t.Context(), bytes.NewReader(saved), cmd("put", "by=operator"), nil); !errors.Is(err, errs.Unavailable) {
		t.Errorf("restore without a majority: got %v, want Unavailable", err)
	}
	mustPropose(t, c.leader(l).barn(), cmd("put", "a=3"))
	c.heal()
	eventually(t, "the old leader follows the new one", func() bool { return get(t, l.barn(), "a", Stale) == "3" })
	requireConverged(t, c)
}

// A disk has the marker of a restore that no other replica has seen. The power failed while or just after the backup
// was written to the tables.
func TestInterruptedRestoreWithIntactLog(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	for _, written := range []bool{false, true} {
		t.Run(fmt.Sprintf("written=%v", written), func(t *testing.T) {
			c := newCluster(t, 3, testScale)
			l := c.leader(nil)
			mustPropose(t, l.barn(), cmd("put", "a=1"))
			saved := backup(t, l.barn())
			mustPropose(t, l.barn(), cmd("put", "a=2"))
			b := l.barn()
			if err := b.Close(); err != nil {
				t.Fatal(err)
			}
			// Reproduce what Raft has done up to that point.
			restoreIndex := b.raft.LastIndex() + 1
			sink, err := b.snaps.Create(raft.SnapshotVersionMax, restoreIndex, b.raft.CurrentTerm(), b.raft.GetConfiguration().Configuration(), 1, l.trans)
			if err != nil {
				t.Fatal(err)
			}
			if _, err := sink.Write(saved); err != nil {
				t.Fatal(err)
			}
			if err := errors.Join(sink.Close(), os.WriteFile(filepath.Join(b.dir, restoringFile), nil, 0o600)); err != nil {
				t.Fatal(err)
			}
			if written {
				s, err := readSnapshot(bytes.NewReader(saved))
				if err != nil {
					t.Fatal(err)
				}
				tables, err := openTables(b.dir, b.disk)
				if err != nil {
					t.Fatal(err)
				}
				s.index = restoreIndex
				if err := errors.Join(tables.replace(s), tables.close()); err != nil {
					t.Fatal(err)
				}
			}
			mustPropose(t, c.leader(l).barn(), cmd("put", "b=3"))
			l.start()
			requireConverged(t, c)
		})
	}
}

// A command from the Leadership before a restore is not applied to the restored state.
func TestRestoreRejectsInFlightProposals(t *testing.T) {
	b := openSingle(t, testConfig(t, "n1", t.TempDir()))
	mustPropose(t, b, cmd("put", "a=1"))
	if err := b.RaiseStateVersion(t.Context(), StateVersion); err != nil {
		t.Fatal(err)
	}
	leadership, err := b.WaitLeadership(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	proposed := make(chan error, 1)
	if _, err := b.Restore(t.Context(), bytes.NewReader(backup(t, b)), cmd("put", "by=operator"), func(*Tx, View) error {
		go func() {
			_, err := b.Propose(leadership.Context(), cmd("put", "a=2"))
			proposed <- err
		}()
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	if err := <-proposed; err == nil || errors.Is(err, ErrUnknownOutcome) {
		t.Errorf("command from the previous leadership: got %v, want a definite rejection", err)
	}
	if got := get(t, b, "a", Stale); got != "1" {
		t.Errorf("a = %s, want 1", got)
	}
}

// A retry that arrives while the restore is running does not cause a second restore.
func TestRestoreWithConcurrentRetry(t *testing.T) {
	b := openSingle(t, testConfig(t, "n1", t.TempDir()))
	mustPropose(t, b, cmd("put", "a=1"))
	saved := backup(t, b)
	c := cmd("put", "by=operator")
	c.Principal, c.RequestID = "operator:me", "restore-1"
	again := make(chan Result, 1)
	read := make(chan struct{})
	first, err := b.Restore(t.Context(), bytes.NewReader(saved), c, func(*Tx, View) error {
		go func() {
			r := io.MultiReader(bytes.NewReader(saved), onReadFunc(func() { close(read) }))
			res, err := b.Restore(t.Context(), r, c, nil)
			if err != nil {
				t.Error(err)
			}
			again <- res
		}()
		<-read
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	if got := <-again; !got.Replayed || got.Index != first.Index {
		t.Errorf("retry returned %+v; the first attempt returned %+v", got, first)
	}
}

// onReadFunc is an empty reader that calls the function when it is read.
type onReadFunc func()

func (f onReadFunc) Read([]byte) (int, error) { f(); return 0, io.EOF }

func TestRestoreOfAnotherClustersBackup(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	a := openSingle(t, testConfig(t, "n1", t.TempDir()))
	for i := range 300 {
		mustPropose(t, a, cmd("put", fmt.Sprintf("k%d=%d", i%7, i)))
	}
	saved := backup(t, a)
	dir := t.TempDir()
	b := openSingle(t, testConfig(t, "n2", dir))
	mustPropose(t, b, cmd("put", "own=1"))
	if _, err := b.Restore(t.Context(), bytes.NewReader(saved), cmd("put", "by=operator"), nil); err != nil {
		t.Fatal(err)
	}
	mustPropose(t, b, cmd("put", "after=1"))
	if err := b.Close(); err != nil {
		t.Fatal(err)
	}
	b = openSingle(t, testConfig(t, "n2", dir))
	for k, want := range map[string]string{"k6": "293", "own": "(absent)", "after": "1", "by": "operator"} {
		if got := get(t, b, k, Linearizable); got != want {
			t.Errorf("%s = %s, want %s", k, got, want)
		}
	}
}

func TestRestoreRejectsInvalidBackup(t *testing.T) {
	b := openSingle(t, testConfig(t, "n1", t.TempDir()))
	mustPropose(t, b, cmd("put", "a=1"))
	good := backup(t, b)
	mustPropose(t, b, cmd("put", "a=2"))
	flip := func(i int) []byte {
		bad := bytes.Clone(good)
		bad[i] ^= 1
		return bad
	}
	for name, data := range map[string][]byte{
		"empty":      nil,
		"text":       []byte("hello, this is not a snapshot of anything"),
		"truncated":  good[:len(good)-1],
		"one byte":   flip(len(good) / 2),
		"checksum":   flip(len(good) - 1),
		"trailing":   append(bytes.Clone(good), 0),
		"huge value": append(bytes.Clone(good[:snapshotHeader]), 1, 'k', 0xff, 0xff, 0xff, 0xff, 0x7f),
	} {
		_, err := b.Restore(t.Context(), bytes.NewReader(data), cmd("put", "by=operator"), nil)
		if !errors.Is(err, errs.Corrupt) || errs.HintOf(err) == "" {
			t.Errorf("%s: got %v, want Corrupt with a hint", name, err)
		}
	}
	if got := get(t, b, "a", Linearizable); got != "2" {
		t.Errorf("a = %s, want 2", got)
	}
}

// TestInstallSnapshot makes a replica miss more entries than the log retains.
func TestInstallSnapshot(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	c := newCluster(t, 3, testScale)
	l := c.leader(nil)
	mustPropose(t, l.barn(), cmd("put", "a=1"))
	f := c.nodes[0]
	if f == l {
		f = c.nodes[1]
	}
	eventually(t, "the follower has a", func() bool { return get(t, f.barn(), "a", Stale) == "1" })
	v, _ := f.barn().View(t.Context(), Stale)
	w, err := f.barn().Watch(t.Context(), "k", v.Cursor())
	if err != nil {
		t.Fatal(err)
	}
	c.isolate(f, true, true)
	l = c.leader(f)
	bulk := strings.Repeat("x", 1000) // the log is truncated only in whole 32 KiB segments
	for i := range 200 {              // the log retains 64 entries
		mustPropose(t, l.barn(), cmd("put", fmt.Sprintf("k%d=%d%s", i%9, i, bulk)))
	}
	if err := l.barn().raft.Snapshot().Error(); err != nil {
		t.Fatal(err)
	}
	c.heal()
	eventually(t, "the follower has caught up", func() bool { return get(t, f.barn(), "k1", Stale) == "199"+bulk })
	if _, _, err := w.Next(t.Context()); !errors.Is(err, ErrCompacted) {
		t.Errorf("watch across the installed snapshot: got %v, want ErrCompacted", err)
	}
	requireConverged(t, c)
	f.crash(rand.New(rand.NewPCG(2, 2)))
	f.start()
	requireConverged(t, c)
}

func FuzzReadSnapshot(f *testing.F) {
	s := newTestFSM(f, testRegistry())
	s.apply(cmd("put", "a=1"), cmd("put", "b=2"), cmd("reject", "c"))
	var good bytes.Buffer
	if err := writeSnapshot(&good, s.published.Load()); err != nil {
		f.Fatal(err)
	}
	f.Add(good.Bytes())
	f.Add([]byte(snapshotMagic))
	f.Add(good.Bytes()[:good.Len()/2])
	f.Fuzz(func(t *testing.T, data []byte) {
		st, err := readSnapshot(bytes.NewReader(data))
		if err != nil {
			if !errors.Is(err, errs.Corrupt) {
				t.Fatalf("got %v, want a Corrupt error", err)
			}
			return
		}
		var again strings.Builder
		if err := writeSnapshot(&again, st); err != nil {
			t.Fatal(err)
		}
		back, err := readSnapshot(strings.NewReader(again.String()))
		if err != nil || back.kv.Len() != st.kv.Len() || back.index != st.index {
			t.Fatalf("the snapshot did not round-trip: %v", err)
		}
	})
}

// TestLateSnapshot sends a follower a snapshot that is older than the entries it has already acknowledged. The
// follower must not lose any entries, because it becomes the next leader.
func TestLateSnapshot(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	c := newCluster(t, 3, 1) // long timeouts keep the leader stable on a busy machine
	l := c.leader(nil)
	bulk := strings.Repeat("x", 500)
	for i := range 100 {
		mustPropose(t, l.barn(), cmd("put", fmt.Sprintf("k%d=%d%s", i%9, i, bulk)))
	}
	if err := l.barn().raft.Snapshot().Error(); err != nil {
		t.Fatal(err)
	}
	meta, err := l.barn().snaps.newest()
	if err != nil {
		t.Fatal(err)
	}
	last := mustPropose(t, l.barn(), cmd("put", "last=here")).Index
	var f *node
	for _, n := range c.nodes {
		if n != l {
			f = n
		}
	}
	eventually(t, "the follower has the last write", func() bool { return get(t, f.barn(), "last", Stale) == "here" })

	meta, r, err := l.barn().snaps.Open(meta.ID)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	req := &raft.InstallSnapshotRequest{
		RPCHeader:       raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(l.id), Addr: []byte(l.id)},
		SnapshotVersion: meta.Version, Term: l.barn().raft.CurrentTerm(), LastLogIndex: meta.Index, LastLogTerm: meta.Term,
		Size: meta.Size, Configuration: raft.EncodeConfiguration(meta.Configuration), ConfigurationIndex: meta.ConfigurationIndex,
	}
	var resp raft.InstallSnapshotResponse
	if err := l.trans.InstallSnapshot(raft.ServerID(f.id), raft.ServerAddress(f.id), req, &resp, r); err != nil || !resp.Success {
		t.Fatalf("InstallSnapshot = %+v, %v; want success", resp, err)
	}
	var entry raft.Log
	if err := f.barn().store.GetLog(last, &entry); err != nil {
		t.Errorf("the follower lost entry %d, which it had acknowledged: %v", last, err)
	}
	if err := l.barn().TransferLeadership(t.Context(), f.id); err != nil {
		t.Fatal(err)
	}
	waitLeadership(t, f.barn())
	if got := get(t, f.barn(), "last", Linearizable); got != "here" {
		t.Errorf("last = %s, want here", got)
	}
	requireConverged(t, c)
	rng := rand.New(rand.NewPCG(4, 4))
	f.crash(rng)
	f.start()
	requireConverged(t, c)
}
