package tasks_test

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slicechan"
	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/engine/files"
	"github.com/runink/runink/pipeline/engine/stock"
	"github.com/runink/runink/pipeline/tasks"
	"github.com/runink/runink/pipeline/tasks/taskstest"
)

// failingStore becomes unavailable when it has served some files.
type failingStore struct {
	outage time.Duration

	mu     sync.Mutex
	served int
	until  time.Time
}

type storeSource struct {
	files.Source
	store *failingStore
}

func (s storeSource) Open(ctx context.Context, split files.Split, position int64) (files.Reader, error) {
	s.store.mu.Lock()
	defer s.store.mu.Unlock()
	if s.store.served == 5 && s.store.until.IsZero() {
		s.store.until = time.Now().Add(s.store.outage)
	}
	if time.Now().Before(s.store.until) {
		return nil, errs.E(errs.Unavailable, "read object", "connection refused")
	}
	s.store.served++
	return s.Source.Open(ctx, split, position)
}

// replaceSource returns a taskstest.Cluster.Configure that wraps a source.
func replaceSource(name string, wrap func(files.Source) files.Source) func(tasks.Peer, *engine.Job) {
	return func(_ tasks.Peer, job *engine.Job) {
		if source := job.Inputs[name]; source != nil {
			job.Inputs = maps.Clone(job.Inputs)
			job.Inputs[name] = wrap(source)
		}
	}
}

func TestTasksWaitForTheirSource(t *testing.T) {
	const parts = 12
	dir := t.TempDir()
	for i := range parts {
		writeFile(t, dir, fmt.Sprintf("parts/%02d.csv", i), lines("id", 100, func(k int) string { return fmt.Sprint(1000*(i+1) + k) }))
	}
	p := compileIn(t, dir, pipeline(`@source("file://parts/*.csv", name="parts")`))
	want := run(t, p, dir, stock.Program(), nil, 0)
	for _, outage := range []time.Duration{5 * time.Minute, time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			store, began := &failingStore{outage: outage}, time.Now()
			c := &taskstest.Cluster{Workers: 2, TaskBytes: 4000}
			c.Configure = replaceSource("parts", func(s files.Source) files.Source { return storeSource{s, store} })
			got := run(t, p, dir, stock.Program(), c, 0)
			if outage == time.Hour {
				if errs.KindOf(got.err) != errs.Unavailable || !strings.Contains(got.err.Error(), "connection refused") || time.Since(began) > 15*time.Minute {
					t.Errorf("after %s: error = %v, want that of the store within minutes", time.Since(began), got.err)
				}
				return
			}
			got.checkEquals(t, want)
			if store.served != parts || time.Since(began) < outage {
				t.Errorf("the run read %d files in %s, want %d in more than %s", store.served, time.Since(began), parts, outage)
			}
		})
	}
}

func TestWaitingStageShowsTheError(t *testing.T) {
	dir := t.TempDir()
	for i := range 12 {
		writeFile(t, dir, fmt.Sprintf("parts/%02d.csv", i), lines("id", 100, func(k int) string { return fmt.Sprint(1000*(i+1) + k) }))
	}
	p := compileIn(t, dir, pipeline(`@source("file://parts/*.csv", name="parts")`))
	showsError := func(r *slicechan.Tasks) bool {
		return slices.ContainsFunc(r.Stages, func(s slicechan.Stage) bool { return strings.Contains(s.Choice, "connection refused") })
	}
	synctest.Test(t, func(t *testing.T) {
		var wasShown atomic.Bool
		store := &failingStore{outage: 5 * time.Second}
		c := &taskstest.Cluster{Workers: 2, TaskBytes: 4000, Deaths: 1}
		c.Configure = replaceSource("parts", func(s files.Source) files.Source { return storeSource{s, store} })
		c.DiesIf = func(r *slicechan.Tasks) bool {
			wasShown.CompareAndSwap(false, showsError(r))
			return false
		}
		if got := run(t, p, dir, stock.Program(), c, 0); got.err != nil || !wasShown.Load() || showsError(c.Report) {
			t.Errorf("the error was shown: %v; the run ended with %v and %+v", wasShown.Load(), got.err, c.Report)
		}
	})
}
