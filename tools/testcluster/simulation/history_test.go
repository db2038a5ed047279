package simulation

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"runtime/debug"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// history records what a simulation did and what its nodes logged. It writes straight to files, so that they are
// complete even after a panic.
type history struct {
	t      *testing.T
	events *slog.Logger // writes to both files
	logs   *slog.Logger
	// skipped lets years pass without a check every second that time advances.
	skipped atomic.Int64
}

func (h *history) event(format string, args ...any) { h.events.Info(fmt.Sprintf(format, args...)) }

// violation fails the test. Any goroutine may call it.
func (h *history) violation(format string, args ...any) {
	h.t.Helper()
	text := fmt.Sprintf(format, args...)
	h.events.Error("VIOLATION: " + text)
	h.t.Errorf("at %s: %s", time.Now().Format(time.StampMilli), text)
}

// simulate calls f under virtual time, with a cluster that has no nodes yet.
func simulate(t *testing.T, seed uint64, f func(*cluster)) {
	dir, err := filepath.Abs(filepath.Join("../../../build/simulation", t.Name()))
	if err := errors.Join(err, os.MkdirAll(dir, 0o755)); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("the history and the logs are in %s", dir)
		} else if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	})
	events, logs := logFile(t, dir, "history.txt"), logFile(t, dir, "logs.txt")
	var advanced atomic.Bool
	go panicIfTimeStops(t, &advanced)
	defer allowAbandonedGoroutines()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, &history{t: t, events: slog.New(slog.NewMultiHandler(events, logs)), logs: slog.New(logs)}, seed)
		c.background.Go(func() {
			for ; t.Context().Err() == nil; time.Sleep(time.Second + time.Duration(c.skipped.Swap(0))) {
				advanced.Store(true)
			}
		})
		f(c)
	})
}

func logFile(t *testing.T, dir, name string) slog.Handler {
	f, err := os.Create(filepath.Join(dir, name))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := f.Close(); err != nil {
			t.Error(err)
		}
	})
	level := slog.LevelInfo
	if os.Getenv("RUNINK_DEBUG") != "" {
		level = slog.LevelDebug
	}
	return slog.NewTextHandler(f, &slog.HandlerOptions{Level: level})
}

// panicIfTimeStops prints all stacks if a virtual second, which needs milliseconds, takes minutes.
func panicIfTimeStops(t *testing.T, advanced *atomic.Bool) {
	for {
		select {
		case <-t.Context().Done():
			return
		case <-time.After(3 * time.Minute):
		}
		if !advanced.Swap(false) {
			debug.SetTraceback("all")
			panic(t.Name() + ": virtual time has stopped; look for a goroutine in the bubble whose state is not durable")
		}
	}
}
