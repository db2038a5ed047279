package netd

import (
	"sync"

	"github.com/runink/runink/internal/wake"
)

// watchedFlag is a boolean whose changes can be waited for. It also keeps a down count, which is the number of times
// that it has become false. An observer can compare two down counts to detect that the flag was briefly false
// between its checks.
type watchedFlag struct {
	mu      sync.Mutex
	up      bool
	downs   int
	changed chan struct{}
}

func newFlag(up bool) *watchedFlag { return &watchedFlag{up: up, changed: make(chan struct{})} }

// set sets the value and reports whether it changed.
func (f *watchedFlag) set(up bool) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.up == up {
		return false
	}
	f.up = up
	if !up {
		f.downs++
	}
	wake.All(&f.changed)
	return true
}

// invalidate is like set(false), but increments the down count even if the flag was already false. A later
// setIfCurrent with an older down count then has no effect.
func (f *watchedFlag) invalidate() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.up = false
	f.downs++
	wake.All(&f.changed)
}

// setIfCurrent is like set(true), but does nothing if the down count has changed from the given value.
func (f *watchedFlag) setIfCurrent(downs int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.up || f.downs != downs {
		return
	}
	f.up = true
	wake.All(&f.changed)
}

// get returns the value, the down count, and a channel that is closed when either changes.
func (f *watchedFlag) get() (up bool, downs int, changed <-chan struct{}) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.up, f.downs, f.changed
}
