package ui

import (
	"context"
	"sync"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/wake"
)

// feeds lets all pages that show the same run share one API stream and the HTML rendered from it. It is safe for
// concurrent use.
type feeds struct {
	mu  sync.Mutex
	all map[feedKey]*feed
}

// feedKey holds everything that the rendered HTML depends on.
type feedKey struct {
	run   string
	perms permissions
}

// feed holds the latest rendering of the live part of a run's page.
type feed struct {
	mu sync.Mutex
	feedState
	changed chan struct{} // closed and replaced on every change, including when the feed ends

	viewers int // guarded by feeds.mu
	cancel  context.CancelFunc
}

// join returns the feed for key, and calls start if the feed is not running yet. The caller must have checked that
// the user may see the run. The feed stops when its last viewer calls leave.
func (f *feeds) join(key feedKey, start func(*feed)) (x *feed, leave func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	mapsx.Init(&f.all)
	x = f.all[key]
	if x == nil || x.hasEnded() {
		x = newFeed()
		f.all[key] = x
		start(x)
	}
	x.viewers++
	return x, func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		if x.viewers--; x.viewers > 0 {
			return
		}
		x.cancel()
		if f.all[key] == x {
			delete(f.all, key)
		}
	}
}

type feedState struct {
	part        []byte // the encoded event that carries the HTML
	runFinished bool   // the run is in a terminal state
	ended       bool   // the feed will not change again
	err         error  // the error that ended the feed
}

func newFeed() *feed { return &feed{changed: make(chan struct{})} }

// snapshot returns the current state, and a channel that is closed when the state changes.
func (f *feed) snapshot() (feedState, <-chan struct{}) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.feedState, f.changed
}

func (f *feed) hasEnded() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.ended
}

func (f *feed) update(edit func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	edit()
	wake.All(&f.changed)
}

// feedRun watches a run on behalf of s and updates f, until the last viewer has left.
func (p *Pages) feedRun(f *feed, s *session, key feedKey) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(s.ctx))
	f.cancel = cancel
	go func() {
		defer cancel()
		err := follow(ctx, func(ctx context.Context) (receiver[v1.Run], error) {
			return p.runs.Watch(ctx, &v1.WatchRunRequest{Id: key.run})
		}, func(run *v1.Run) error {
			v, err := p.viewOf(ctx, run, key.perms)
			if err != nil {
				return err
			}
			part, err := render(v.live())
			if err == nil {
				part, err = encodeEvent("part", part)
			}
			if err == nil {
				f.update(func() { f.part, f.runFinished = part, v.Finished })
			}
			return err
		}, time.Hour, func() error { return nil })
		f.update(func() { f.ended, f.err = true, err })
	}()
}

const (
	// updateInterval is the minimum time between updates of a page. Users cannot read faster than that.
	updateInterval = 500 * time.Millisecond
	// reauthorizeInterval is how often a live page checks that its user may still see the run.
	reauthorizeInterval = 6 * heartbeatInterval
)

// watchFeed sends a feed's updates until the feed ends, or only its current state if once is set. It reports whether
// the run has finished.
func (p *Pages) watchFeed(e *eventStream, s *session, f *feed, once bool, authorize func() error) (runFinished bool, err error) {
	beat := time.NewTicker(heartbeatInterval)
	defer beat.Stop()
	lastAuthorized := time.Now()
	var sent []byte
	for {
		state, changed := f.snapshot()
		if len(state.part) > 0 && (len(sent) == 0 || &state.part[0] != &sent[0]) {
			if err := e.sendEncoded(state.part); err != nil {
				return false, err
			}
			sent = state.part
		}
		if state.ended || once && len(sent) > 0 {
			return state.runFinished, state.err
		}
		// Align the timers of all pages, which is cheaper than waking the process separately for each page.
		pause := time.NewTimer(time.Until(time.Now().Truncate(updateInterval).Add(updateInterval)))
		select {
		case <-s.ctx.Done():
			pause.Stop()
			return false, s.ctx.Err()
		case <-pause.C:
		}
		select {
		case <-changed:
		case <-beat.C:
			if time.Since(lastAuthorized) > reauthorizeInterval {
				if err := authorize(); err != nil {
					return false, err
				}
				lastAuthorized = time.Now()
			}
			if err := e.heartbeat(); err != nil {
				return false, err
			}
		case <-s.ctx.Done():
			return false, s.ctx.Err()
		}
	}
}
