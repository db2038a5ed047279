package barn

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/runink/runink/controlplane/barn/simdisk"
	"github.com/runink/runink/tools/testenv"
)

func testLog(t *testing.T, dir string, d *simdisk.Disk) (*logStore, *health) {
	t.Helper()
	h := newHealth(func(error) {}, testLogger(t))
	disk := diskOf(d)
	s, err := openLog(dir, 4<<10, &disk, h, newHCLogger(testLogger(t)))
	if err != nil {
		t.Fatal(err)
	}
	return s, h
}

// runInGoroutine runs fn on a separate goroutine and waits for it, because a failed write exits the calling
// goroutine.
func runInGoroutine(fn func()) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		fn()
	}()
	<-done
}

// TestCrashAroundSegmentEnds fails the disk at each sync in turn while the log fills segments, rotates them and
// truncates its tail. It checks that the log reopens with every stored entry and accepts new ones.
func TestCrashAroundSegmentEnds(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	for _, file := range []string{fileLog, fileLogMeta} {
		for nth := 1; nth <= 30; nth++ {
			for seed := range uint64(6) {
				d := simdisk.New()
				dir := t.TempDir()
				s, h := testLog(t, dir, d)
				d.FailSync(file, nth)
				rng := rand.New(rand.NewPCG(uint64(nth), seed))
				stored, attempted := uint64(0), uint64(0) // highest acknowledged index, and highest attempted index
				truncated := false
				runInGoroutine(func() {
					for !truncated || stored < 40 {
						var logs []*raft.Log
						for range 1 + rng.IntN(3) {
							attempted++
							logs = append(logs, &raft.Log{Index: attempted, Term: 1, Data: bytes.Repeat([]byte{byte(attempted)}, 100+rng.IntN(300))})
						}
						if err := s.StoreLogs(logs); err != nil {
							return
						}
						stored = attempted
						if stored > 25 && !truncated {
							truncated = true
							stored -= 4
							if err := s.DeleteRange(stored+1, attempted); err != nil {
								return
							}
							attempted = stored
						}
					}
				})
				failed := !h.ok()
				d.PowerOff()
				_ = s.close()
				d.PowerOn(rng)

				s, h = testLog(t, dir, d)
				name := fmt.Sprintf("%s, sync %d, seed %d, failed %v", file, nth, seed, failed)
				last, err := s.LastIndex()
				if err != nil || last < stored {
					t.Fatalf("%s: the log ends at %d, but %d was stored (%v)", name, last, stored, err)
				}
				for i := uint64(1); i <= last; i++ {
					var l raft.Log
					if err := s.GetLog(i, &l); err != nil || l.Index != i || len(l.Data) == 0 || l.Data[0] != byte(i) {
						t.Fatalf("%s: entry %d of %d is missing or has the wrong content (error: %v)", name, i, last, err)
					}
				}
				wrote := false
				runInGoroutine(func() {
					for i := last + 1; i < last+40; i++ {
						if err := s.StoreLogs([]*raft.Log{{Index: i, Term: 2, Data: bytes.Repeat([]byte{byte(i)}, 200)}}); err != nil {
							return
						}
					}
					wrote = true
				})
				if !wrote {
					t.Fatalf("%s: cannot append after recovery: %v", name, *h.cause.Load())
				}
				if err := s.close(); err != nil {
					t.Fatal(err)
				}
				if s, _ = testLog(t, dir, d); s != nil {
					if got, _ := s.LastIndex(); got != last+39 {
						t.Fatalf("%s: after reopening, the log ends at %d, want %d", name, got, last+39)
					}
					if err := s.close(); err != nil {
						t.Fatal(err)
					}
				}
			}
		}
	}
}

// The process dies before each sync in turn, and the next one reads the append from the page cache. Raft treats all
// that it finds as durable, so it must survive a power cut.
func TestPowerCutAfterRestart(t *testing.T) {
	for nth := range 8 {
		for seed := range uint64(3) {
			d, dir, syncs := simdisk.New(), t.TempDir(), 0
			dying := Disk{LogFiles: d, BeforeSync: func(file string) error {
				if file == fileLog {
					if syncs++; syncs > nth {
						return simdisk.ErrSync
					}
				}
				return nil
			}}
			s, err := openLog(dir, 4<<10, &dying, newHealth(func(error) {}, testLogger(t)), newHCLogger(testLogger(t)))
			if err != nil {
				t.Fatal(err)
			}
			runInGoroutine(func() {
				for i := uint64(1); s.StoreLog(&raft.Log{Index: i, Term: 1, Data: bytes.Repeat([]byte{byte(i)}, 1500)}) == nil; {
					i++
				}
			})
			for _, after := range []string{"the restart", "the power cut"} {
				if err := s.close(); err != nil {
					t.Fatal(err)
				}
				if after == "the power cut" {
					d.PowerOn(rand.New(rand.NewPCG(uint64(nth), seed)))
				}
				s, _ = testLog(t, dir, d)
				for i := uint64(1); i <= uint64(syncs); i++ {
					var l raft.Log
					if err := s.GetLog(i, &l); err != nil || !bytes.Equal(l.Data, bytes.Repeat([]byte{byte(i)}, 1500)) {
						t.Errorf("seed %d: entry %d of %d is damaged after %s: %v", seed, i, syncs, after, err)
					}
				}
			}
			if err := s.close(); err != nil {
				t.Fatal(err)
			}
		}
	}
}
