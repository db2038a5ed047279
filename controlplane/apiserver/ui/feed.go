package ui

import (
	"context"
	"sync"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
)

// feeds let all pages that show one run share one stream from the API, and the HTML that is made of it. Safe for
// concurrent use.
type feeds struct {
	mu  sync.Mutex
	all map[feedKey]*feed
}

// feedKey is what the HTML depends on.
type feedKey struct {
	run string
	may rights
}

// feed is a run's part of the page, as it changes.
type feed struct {
	mu sync.Mutex
	feedState
	changed chan struct{} // closed and replaced at each change, and at the end

	viewers int // under feeds.mu
	cancel  context.CancelFunc
}

// join returns the feed of a run, which the caller may see, and begins it in the caller's name if there is none. leave
// ends it with the last viewer.
func (f *feeds) join(key feedKey, begin func(*feed)) (x *feed, leave func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.all == nil {
		f.all = map[feedKey]*feed{}
	}
	x = f.all[key]
	if x == nil || x.gone() {
		x = newFeed()
		f.all[key] = x
		begin(x)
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
	part  []byte // the event with the HTML
	over  bool   // the run is
	ended bool   // nothing follows
	err   error  // for which it ended
}

func newFeed() *feed { return &feed{changed: make(chan struct{})} }

// now returns the present state and what is closed when there is a newer one.
func (f *feed) now() (feedState, <-chan struct{}) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.feedState, f.changed
}

func (f *feed) gone() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.ended
}

func (f *feed) change(edit func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	edit()
	close(f.changed)
	f.changed = make(chan struct{})
}

// feedRun follows a run in the name of s until its last viewer has left.
func (p *Pages) feedRun(f *feed, s *session, key feedKey) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(s.ctx))
	f.cancel = cancel
	go func() {
		defer cancel()
		err := follow(ctx, func(ctx context.Context) (receiver[v1.Run], error) {
			return p.runs.Watch(ctx, &v1.WatchRunRequest{Id: key.run})
		}, func(run *v1.Run) error {
			v, err := p.viewOf(ctx, run, key.may)
			if err != nil {
				return err
			}
			part, err := render(v.live())
			if err == nil {
				part, err = encodeEvent("part", part)
			}
			if err == nil {
				f.change(func() { f.part, f.over = part, v.Over })
			}
			return err
		}, time.Hour, func() error { return nil })
		f.change(func() { f.ended, f.err = true, err })
	}()
}

const (
	// sendEvery bounds how often a page changes: nobody reads faster.
	sendEvery = 500 * time.Millisecond
	// askEvery is how often a live page is checked to be of somebody who may still see it.
	askEvery = 6 * beatEvery
)

// watchFeed sends what a feed has, until that ends, or only its present state. It returns whether the run is over.
func (p *Pages) watchFeed(e *eventStream, s *session, f *feed, once bool, allowed func() error) (over bool, err error) {
	beat := time.NewTicker(beatEvery)
	defer beat.Stop()
	asked := time.Now()
	var sent []byte
	for {
		now, changed := f.now()
		if len(now.part) > 0 && (len(sent) == 0 || &now.part[0] != &sent[0]) {
			if err := e.sendEncoded(now.part); err != nil {
				return false, err
			}
			sent = now.part
		}
		if now.ended || once && len(sent) > 0 {
			return now.over, now.err
		}
		// All pages wake together, which costs less than waking the process for each.
		pause := time.NewTimer(time.Until(time.Now().Truncate(sendEvery).Add(sendEvery)))
		select {
		case <-s.ctx.Done():
			pause.Stop()
			return false, s.ctx.Err()
		case <-pause.C:
		}
		select {
		case <-changed:
		case <-beat.C:
			if time.Since(asked) > askEvery {
				if err := allowed(); err != nil {
					return false, err
				}
				asked = time.Now()
			}
			if err := e.beat(); err != nil {
				return false, err
			}
		case <-s.ctx.Done():
			return false, s.ctx.Err()
		}
	}
}
