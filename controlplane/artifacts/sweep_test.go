package artifacts

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/errs"
)

// watched is a store whose events and sweeps the test drives.
type watched struct {
	*Store
	t      *testing.T
	events *barn.Watcher
}

func watch(t *testing.T) *watched {
	t.Helper()
	s, b := alone(t, func(c *Config) { c.Grace = time.Hour })
	w := &watched{Store: s, t: t}
	w.must(b.Raise(t.Context(), barn.StateVersion))
	var err error
	w.events, err = b.Watch(t.Context(), blobPrefix, w.view().Cursor())
	w.must(err)
	return w
}

func (w *watched) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *watched) view() barn.View {
	w.t.Helper()
	v, err := w.cfg.Barn.View(w.t.Context(), barn.Linearizable)
	w.must(err)
	return v
}

func (w *watched) pass(data string) {
	w.t.Helper()
	_, err := w.Pass(w.t.Context(), "h", digestOf(data), int64(len(data)), bytesOf(data))
	w.must(err)
}

func (w *watched) upload(data string) {
	w.t.Helper()
	_, err := w.Upload(w.t.Context(), "p", "h", digestOf(data), int64(len(data)), 0, bytesOf(data))
	w.must(err)
}

func (w *watched) do(kind, data string) {
	w.t.Helper()
	_, err := w.cfg.Barn.Propose(w.t.Context(), barn.Command{Kind: "test." + kind, Version: 1, Payload: []byte(data), Time: time.Now()})
	w.must(err)
	evs, _, err := w.events.Next(w.t.Context())
	w.must(err)
	for _, e := range evs {
		(&follower{Store: w.Store, pulls: true}).changed(w.t.Context(), e)
	}
}

// after sweeps as if a time had passed, and reports whether a blob's file is there then.
func (w *watched) after(d time.Duration, data string) bool {
	w.t.Helper()
	w.must(w.sweep(w.t.Context(), time.Now().Add(d)))
	_, held, err := w.Held(digestOf(data))
	w.must(err)
	return held
}

func TestHowLongAFileStays(t *testing.T) {
	const forever = 0
	for name, c := range map[string]struct {
		do    func(*watched)
		stays time.Duration
	}{
		"never adopted": {func(w *watched) { w.pass("x") }, PassingFor},
		"adopted":       {func(w *watched) { w.pass("x"); w.do("adopt", "x") }, forever},
		"dropped": {func(w *watched) {
			w.pass("x")
			w.do("adopt", "x")
			w.after(PassingFor, "x")
			w.do("drop", "x")
		}, PassingFor},
		"dropped and adopted again": {func(w *watched) {
			w.pass("x")
			w.do("adopt", "x")
			w.do("drop", "x")
			w.pass("x")
			w.do("adopt", "x")
		}, forever},
		"promised to an ordinary upload, and stored again": {func(w *watched) {
			w.pass("x")
			_, _, err := w.Promise(digestOf("x"))
			w.must(err)
			w.pass("x")
		}, time.Hour},
		"uploaded, and dropped before its uploader refers to it": {func(w *watched) {
			w.pass("x")
			w.do("adopt", "x")
			w.upload("x")
			w.do("drop", "x")
		}, forever},
		"there before this process, whatever the clock says": {func(w *watched) {
			w.pass("x")
			w.disk.doubts.until = nil
			clockSet := time.Now().Add(-100 * time.Hour)
			w.must(os.Chtimes(w.disk.path(digestOf("x")), clockSet, clockSet))
			w.must(w.doubtStrays(w.view()))
		}, time.Hour},
	} {
		t.Run(name, func(t *testing.T) {
			w := watch(t)
			c.do(w)
			if !w.after(c.stays/2, "x") {
				t.Fatal("it was removed too early")
			}
			if c.stays == forever {
				if !w.after(100*time.Hour, "x") {
					t.Error("it was removed")
				}
			} else if w.after(c.stays, "x") {
				t.Error("it is still there")
			}
			if n := len(w.disk.doubts.until) + len(w.passed); n != 0 {
				t.Errorf("%d notes of it are left in memory", n)
			}
		})
	}
}

func TestABlobStoredDuringASweepStays(t *testing.T) {
	var d doubts
	d.keep("x", 0)
	now := time.Now()
	due := d.due(now)
	d.keep("x", time.Minute)
	if err := d.settle(due[0], now, func() error { return errors.New("it was removed") }); err != nil {
		t.Error(err)
	}
}

func TestABackupHoldsItsBlobsOnly(t *testing.T) {
	w := watch(t)
	w.pass("before")
	w.do("adopt", "before")
	_, release, err := w.Hold(t.Context())
	w.must(err)
	w.pass("after")
	w.do("adopt", "after")
	w.do("drop", "before")
	w.do("drop", "after")
	if !w.after(time.Hour, "before") || w.after(time.Hour, "after") {
		t.Error("the hold keeps other blobs than those of its state")
	}
	release()
	if w.after(time.Hour, "before") {
		t.Error("the blob stays after the backup")
	}
}

func TestPassingBlobsCountInTheQuota(t *testing.T) {
	w := watch(t)
	room := func(when string, want int64) {
		t.Helper()
		if _, err := w.Reserve(t.Context(), "h", digestOf("other"), want+1, 10); !errors.Is(err, errs.Exhausted) {
			t.Errorf("%s, %d bytes: %v", when, want+1, err)
		}
		release, err := w.Reserve(t.Context(), "h", digestOf("other"), want, 10)
		w.must(err)
		release()
	}
	before := w.view().Index()
	w.pass("abc")
	if after := w.view().Index(); after != before {
		t.Errorf("storing took %d entries", after-before)
	}
	room("stored", 7)
	w.do("adopt", "abc")
	room("adopted", 7)
	w.do("drop", "abc")
	room("dropped", 10)
	w.pass("abcd")
	w.after(PassingFor, "abcd")
	room("never adopted", 10)
}

func TestABrokenPassingUploadLeavesNothing(t *testing.T) {
	w := watch(t)
	if _, err := w.Pass(t.Context(), "h", digestOf("abc"), 3, bytesOf("ab")); !errors.Is(err, errs.Invalid) {
		t.Fatal(err)
	}
	if left, err := os.ReadDir(filepath.Join(w.cfg.Dir, "partial")); err != nil || len(left) > 0 {
		t.Errorf("left behind: %v, %v", left, err)
	}
}
