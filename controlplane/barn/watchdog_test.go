package barn

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/runink/runink/controlplane/barn/simdisk"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/tools/testenv"
)

// When the leader's disk hangs, another replica takes over. After the disk recovers, no write has been lost or
// applied twice.
func TestHungDiskGivesUpLeadership(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	c := newCluster(t, 3, testScale)
	l := c.leader(nil)
	mustPropose(t, l.barn(), cmd("add", "n"))
	leadership := waitLeadership(t, l.barn())
	resume := l.disk.HangSyncs()
	defer resume()

	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	stuck := make(chan error, 1)
	go func() {
		_, err := l.barn().Propose(ctx, withID(cmd("add", "n"), "p", "1"))
		stuck <- err
	}()
	<-leadership.Context().Done()
	successor := c.leader(l)
	r := mustPropose(t, successor.barn(), withID(cmd("add", "n"), "p", "1"))
	if string(r.Data) != "2" {
		t.Errorf("length after the retry = %s, want 2", r.Data)
	}
	resume()
	if err := <-stuck; err == nil { // Raft may have replicated the write while the disk was hung
		t.Log("the hung leader's write was committed by its successor")
	}
	requireConverged(t, c)
	if got := get(t, c.leader(nil).barn(), "n", Linearizable); got != "xx" {
		t.Errorf("n = %s, want xx", got)
	}
	if !l.barn().health.ok() {
		t.Error("a hung disk stopped the replica")
	}
}

// A leader with a long DiskTimeout stays the leader while its disk hangs for much longer than the default timeout.
func TestLongDiskTimeoutKeepsLeadership(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	d := simdisk.New()
	cfg := testConfig(t, "n1", t.TempDir())
	cfg.Disk, cfg.DiskTimeout = diskOf(d), time.Hour
	b := openSingle(t, cfg)
	leadership := waitLeadership(t, b)
	resume := d.HangSyncs()
	defer resume()
	answered := make(chan error, 1)
	go func() {
		_, err := b.Propose(t.Context(), cmd("add", "n"))
		answered <- err
	}()
	eventually(t, "the write hangs for three times the default timeout", func() bool {
		return b.store.writeDuration() > 3*testScale.Apply(defaultDiskTimeout)
	})
	if leadership.Context().Err() != nil {
		t.Error("the replica gave up leadership")
	}
	resume()
	if err := <-answered; err != nil {
		t.Error(err)
	}
}

// A failed sync stops the replica before it acknowledges a write that depends on the sync.
func TestFailedSyncStopsTheReplica(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	for _, file := range []string{fileLog, fileTables} {
		t.Run(file, func(t *testing.T) {
			d := simdisk.New()
			cfg := testConfig(t, "n1", t.TempDir())
			cfg.Disk = diskOf(d)
			ended := make(chan error, 1)
			cfg.Fatal = func(err error) { ended <- err }
			b, err := Open(t.Context(), cfg)
			if err != nil {
				t.Fatal(err)
			}
			if err := b.Bootstrap([]Member{{ID: "n1", Addr: "n1"}}); err != nil {
				t.Fatal(err)
			}
			waitLeadership(t, b)
			mustPropose(t, b, cmd("put", "a=1"))
			d.FailSync(file, 1)
			_, err = b.Propose(t.Context(), cmd("put", "a=2"))
			if file == fileLog && !errors.Is(err, ErrUnknownOutcome) {
				t.Errorf("Propose returned %v, want ErrUnknownOutcome", err)
			}
			if err := <-ended; !errors.Is(err, simdisk.ErrSync) {
				t.Errorf("the replica stopped with %v, want simdisk.ErrSync", err)
			}
			if _, err := b.View(t.Context(), Stale); !errors.Is(err, ErrClosed) {
				t.Errorf("read after the failure: got %v, want ErrClosed", err)
			}
			if _, err := b.Propose(t.Context(), cmd("put", "a=3")); !errors.Is(err, ErrClosed) {
				t.Errorf("write after the failure: got %v, want ErrClosed", err)
			}
			_ = b.Close()
		})
	}
}

// Close must not block after a snapshot has failed.
func TestCloseAfterAFailedSnapshot(t *testing.T) {
	d := simdisk.New()
	cfg := testConfig(t, "n1", t.TempDir())
	cfg.Disk = diskOf(d)
	ended := make(chan error, 1)
	cfg.Fatal = func(err error) { ended <- err }
	b, err := Open(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	if err := b.Bootstrap([]Member{{ID: "n1", Addr: "n1"}}); err != nil {
		t.Fatal(err)
	}
	waitLeadership(t, b)
	b.tables.writeMu.Lock() // prevent flushLoop from flushing first
	mustPropose(t, b, cmd("put", "a=1"))
	d.FailSync(fileTables, 1)
	snapshot := b.raft.Snapshot()
	b.tables.writeMu.Unlock()
	if err := snapshot.Error(); err == nil {
		t.Log("flushLoop hit the failure before the snapshot did")
	}
	if err := <-ended; !errors.Is(err, simdisk.ErrSync) {
		t.Errorf("the replica stopped with %v, want simdisk.ErrSync", err)
	}
	_ = b.Close()
}

func TestNearlyFullDiskRejectsCommands(t *testing.T) {
	var free atomic.Uint64
	free.Store(1 << 30)
	cfg := testConfig(t, "n1", t.TempDir())
	cfg.DiskReserve = 100 << 20
	cfg.Disk.Free = func(string) (uint64, uint64, error) { return free.Load(), 2 << 30, nil }
	b := openSingle(t, cfg)
	mustPropose(t, b, cmd("put", "a=1"))

	free.Store(60 << 20)
	b.refreshFreeSpace()
	_, err := b.Propose(t.Context(), cmd("put", "a=2"))
	e, ok := errors.AsType[*errs.Error](err)
	if !ok || e.Kind != errs.Exhausted || e.Field != "disk" || e.Hint == "" || !strings.Contains(err.Error(), "60 MiB") {
		t.Errorf("below the watermark: got %v, want Exhausted with field disk, a hint and the free space", err)
	}
	if got := get(t, b, "a", Linearizable); got != "1" {
		t.Errorf("a = %s, want 1", got)
	}
	essential := cmd("del", "a")
	essential.Essential = true
	mustPropose(t, b, essential)

	free.Store(30 << 20)
	b.refreshFreeSpace()
	mustPropose(t, b, essential)
	free.Store(20 << 20)
	b.refreshFreeSpace()
	if _, err := b.Propose(t.Context(), essential); !errors.Is(err, errs.Exhausted) {
		t.Errorf("below a quarter of the watermark: got %v, want Exhausted", err)
	}
	free.Store(1 << 30)
	eventually(t, "the replica notices the free space", func() bool {
		_, err := b.Propose(t.Context(), cmd("put", "a=3"))
		return err == nil
	})
}

func TestDirectoryIsLocked(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	t.Parallel()
	dir := t.TempDir()
	openSingle(t, testConfig(t, "n1", dir))
	_, err := Open(t.Context(), testConfig(t, "n1", dir))
	if !errors.Is(err, errs.Conflict) || errs.HintOf(err) == "" {
		t.Errorf("second Open: got %v, want Conflict with a hint", err)
	}
}
