package artifacts

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/tools/testenv"
)

// manualStore is a store whose event handling and sweeps are driven by the test.
type manualStore struct {
	*Store
	t      *testing.T
	events *barn.Watcher
}

func newManualStore(t *testing.T) *manualStore {
	t.Helper()
	s, b := newSingleNodeStore(t, func(c *Config) { c.Grace = time.Hour })
	w := &manualStore{Store: s, t: t}
	w.must(b.RaiseStateVersion(t.Context(), barn.StateVersion))
	var err error
	w.events, err = b.Watch(t.Context(), blobPrefix, w.view().Cursor())
	w.must(err)
	return w
}

func (w *manualStore) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *manualStore) view() barn.View {
	w.t.Helper()
	v, err := w.cfg.Barn.View(w.t.Context(), barn.Linearizable)
	w.must(err)
	return v
}

func (w *manualStore) uploadTemporary(data string) {
	w.t.Helper()
	_, err := w.UploadTemporary(w.t.Context(), "h", digestOf(data), int64(len(data)), bytesOf(data))
	w.must(err)
}

func (w *manualStore) upload(data string) {
	w.t.Helper()
	_, err := w.Upload(w.t.Context(), "p", "h", digestOf(data), int64(len(data)), 0, bytesOf(data))
	w.must(err)
}

func (w *manualStore) do(kind, data string) {
	w.t.Helper()
	_, err := w.cfg.Barn.Propose(w.t.Context(), barn.Command{Kind: "test." + kind, Version: 1, Payload: []byte(data), Time: time.Now()})
	w.must(err)
	evs, _, err := w.events.Next(w.t.Context())
	w.must(err)
	for _, e := range evs {
		(&follower{Store: w.Store, shouldPull: true}).handleEvent(w.t.Context(), e)
	}
}

// existsAfter sweeps as if d had elapsed, and reports whether the blob's file still exists.
func (w *manualStore) existsAfter(d time.Duration, data string) bool {
	w.t.Helper()
	w.must(w.sweep(w.t.Context(), time.Now().Add(d)))
	_, held, err := w.LocalSize(digestOf(data))
	w.must(err)
	return held
}

func TestFileLifetime(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	const forever = 0
	for name, c := range map[string]struct {
		do    func(*manualStore)
		stays time.Duration
	}{
		"never adopted": {func(w *manualStore) { w.uploadTemporary("x") }, TemporaryTTL},
		"adopted":       {func(w *manualStore) { w.uploadTemporary("x"); w.do("adopt", "x") }, forever},
		"dropped": {func(w *manualStore) {
			w.uploadTemporary("x")
			w.do("adopt", "x")
			w.existsAfter(TemporaryTTL, "x")
			w.do("drop", "x")
		}, TemporaryTTL},
		"dropped and adopted again": {func(w *manualStore) {
			w.uploadTemporary("x")
			w.do("adopt", "x")
			w.do("drop", "x")
			w.uploadTemporary("x")
			w.do("adopt", "x")
		}, forever},
		"promised to an ordinary upload, and stored again": {func(w *manualStore) {
			w.uploadTemporary("x")
			_, _, err := w.PinLocalCopy(digestOf("x"))
			w.must(err)
			w.uploadTemporary("x")
		}, time.Hour},
		"uploaded, and dropped before its uploader refers to it": {func(w *manualStore) {
			w.uploadTemporary("x")
			w.do("adopt", "x")
			w.upload("x")
			w.do("drop", "x")
		}, forever},
		"left by an earlier process, with an old modification time": {func(w *manualStore) {
			w.uploadTemporary("x")
			w.disk.sweepQueue.until = nil
			clockSet := time.Now().Add(-100 * time.Hour)
			w.must(os.Chtimes(w.disk.path(digestOf("x")), clockSet, clockSet))
			w.must(w.queueStrayFiles(w.view()))
		}, time.Hour},
	} {
		t.Run(name, func(t *testing.T) {
			w := newManualStore(t)
			c.do(w)
			if !w.existsAfter(c.stays/2, "x") {
				t.Fatal("the file was removed too early")
			}
			if c.stays == forever {
				if !w.existsAfter(100*time.Hour, "x") {
					t.Error("the file was removed")
				}
			} else if w.existsAfter(c.stays, "x") {
				t.Error("the file was not removed")
			}
			if n := len(w.disk.sweepQueue.until) + len(w.temporary); n != 0 {
				t.Errorf("%d entries for the blob remain in memory", n)
			}
		})
	}
}

func TestBlobStoredDuringSweepIsKept(t *testing.T) {
	var d sweepQueue
	d.keep("x", 0)
	now := time.Now()
	due := d.due(now)
	d.keep("x", time.Minute)
	if err := d.resolve(due[0], now, func() error { return errors.New("it was removed") }); err != nil {
		t.Error(err)
	}
}

func TestBackupHoldsOnlyItsBlobs(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	w := newManualStore(t)
	w.uploadTemporary("before")
	w.do("adopt", "before")
	_, release, err := w.Hold(t.Context(), barn.Linearizable)
	w.must(err)
	w.uploadTemporary("after")
	w.do("adopt", "after")
	w.do("drop", "before")
	w.do("drop", "after")
	if !w.existsAfter(time.Hour, "before") || w.existsAfter(time.Hour, "after") {
		t.Error("the hold must keep exactly the blobs of its state")
	}
	release()
	if w.existsAfter(time.Hour, "before") {
		t.Error("the blob was not removed after the hold was released")
	}
}

func TestTemporaryBlobsCountTowardsQuota(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	w := newManualStore(t)
	checkRemaining := func(when string, want int64) {
		t.Helper()
		if _, err := w.Reserve(t.Context(), "h", digestOf("other"), want+1, 10); !errors.Is(err, errs.Exhausted) {
			t.Errorf("%s: Reserve(%d bytes) = %v, want Exhausted", when, want+1, err)
		}
		release, err := w.Reserve(t.Context(), "h", digestOf("other"), want, 10)
		w.must(err)
		release()
	}
	before := w.view().Index()
	w.uploadTemporary("abc")
	if after := w.view().Index(); after != before {
		t.Errorf("storing a temporary blob wrote %d log entries, want 0", after-before)
	}
	checkRemaining("stored", 7)
	w.do("adopt", "abc")
	checkRemaining("adopted", 7)
	w.do("drop", "abc")
	checkRemaining("dropped", 10)
	w.uploadTemporary("abcd")
	w.existsAfter(TemporaryTTL, "abcd")
	checkRemaining("never adopted", 10)
}

func TestFailedTemporaryUploadLeavesNoFile(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	w := newManualStore(t)
	if _, err := w.UploadTemporary(t.Context(), "h", digestOf("abc"), 3, bytesOf("ab")); !errors.Is(err, errs.Invalid) {
		t.Fatal(err)
	}
	if entries, err := os.ReadDir(filepath.Join(w.cfg.Dir, "partial")); err != nil || len(entries) > 0 {
		t.Errorf("partial files were left behind: %v, %v", entries, err)
	}
}
