package artifacts

import (
	"maps"
	"sync"
	"time"
)

// sweepQueue tracks the stored blobs that may not be registered: those that were recently received, promised to
// another node or unregistered. Each blob has a deadline on this process's monotonic clock, and is kept at least
// until then. A sweep examines only the queued blobs, so its cost does not grow with the total number of blobs.
//
// The zero value is ready to use. It is safe for concurrent use.
type sweepQueue struct {
	mu        sync.Mutex
	until     map[string]time.Time
	resolving map[string]chan struct{} // blobs that resolve is processing; closed when it is done
}

// keep ensures that a blob is kept for at least the given duration. If the blob is currently being deleted, keep
// waits until that has finished.
func (d *sweepQueue) keep(digest string, duration time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for done := d.resolving[digest]; done != nil; done = d.resolving[digest] {
		d.mu.Unlock()
		<-done
		d.mu.Lock()
	}
	if until := time.Now().Add(duration); until.After(d.until[digest]) {
		d.set(digest, until)
	}
}

// shorten brings a queued blob's deadline forward, so that it is at most the given duration away.
func (d *sweepQueue) shorten(digest string, duration time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if until := time.Now().Add(duration); until.Before(d.until[digest]) {
		d.set(digest, until)
	}
}

// add queues a blob with the given duration, unless it is already queued.
func (d *sweepQueue) add(digest string, duration time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if _, ok := d.until[digest]; !ok {
		d.set(digest, time.Now().Add(duration))
	}
}

func (d *sweepQueue) set(digest string, until time.Time) {
	if d.until == nil {
		d.until, d.resolving = map[string]time.Time{}, map[string]chan struct{}{}
	}
	d.until[digest] = until
}

// due returns the blobs whose deadline is not after now.
func (d *sweepQueue) due(now time.Time) (digests []string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for digest, until := range d.until {
		if !until.After(now) {
			digests = append(digests, digest)
		}
	}
	return digests
}

// resolve calls fn and, if it succeeds, removes the blob from the queue. It does nothing if the blob's deadline has
// been extended beyond now. Calls to keep for this blob block while fn runs.
func (d *sweepQueue) resolve(digest string, now time.Time, fn func() error) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if until, ok := d.until[digest]; !ok || until.After(now) || d.resolving[digest] != nil {
		return nil
	}
	done := make(chan struct{})
	d.resolving[digest] = done
	d.mu.Unlock()
	err := fn()
	d.mu.Lock()
	delete(d.resolving, digest)
	close(done)
	if err == nil {
		delete(d.until, digest)
	}
	return err
}

// dropExpired removes the entries whose deadline has passed, without deleting their blobs.
func (d *sweepQueue) dropExpired() {
	d.mu.Lock()
	defer d.mu.Unlock()
	now := time.Now()
	maps.DeleteFunc(d.until, func(_ string, until time.Time) bool { return !until.After(now) })
}
