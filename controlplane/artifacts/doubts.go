package artifacts

import (
	"maps"
	"sync"
	"time"
)

// doubts has the blobs that are stored and may not be registered: those that came, were promised or were forgotten a short
// while ago. Each has a time, by this process's monotonic clock, until which it stays. The sweep looks only at these, so its
// work does not grow with the number of blobs. The zero value is ready. Safe for concurrent use.
type doubts struct {
	mu       sync.Mutex
	until    map[string]time.Time
	settling map[string]chan struct{} // closed at the end
}

// keep has a blob stay at least for a time. If the blob is being removed, it waits for the end of that.
func (d *doubts) keep(digest string, keep time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for done := d.settling[digest]; done != nil; done = d.settling[digest] {
		d.mu.Unlock()
		<-done
		d.mu.Lock()
	}
	if until := time.Now().Add(keep); until.After(d.until[digest]) {
		d.set(digest, until)
	}
}

// add is keep for a blob that has no time yet.
func (d *doubts) add(digest string, keep time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if _, ok := d.until[digest]; !ok {
		d.set(digest, time.Now().Add(keep))
	}
}

func (d *doubts) set(digest string, until time.Time) {
	if d.until == nil {
		d.until, d.settling = map[string]time.Time{}, map[string]chan struct{}{}
	}
	d.until[digest] = until
}

// due lists the blobs whose time was over at now.
func (d *doubts) due(now time.Time) (digests []string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for digest, until := range d.until {
		if !until.After(now) {
			digests = append(digests, digest)
		}
	}
	return digests
}

// settle calls fn and ends the doubt, unless the blob was kept beyond now meanwhile. Nobody can keep it while fn runs.
func (d *doubts) settle(digest string, now time.Time, fn func() error) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if until, ok := d.until[digest]; !ok || until.After(now) || d.settling[digest] != nil {
		return nil
	}
	done := make(chan struct{})
	d.settling[digest] = done
	d.mu.Unlock()
	err := fn()
	d.mu.Lock()
	delete(d.settling, digest)
	close(done)
	if err == nil {
		delete(d.until, digest)
	}
	return err
}

// clear ends the doubts whose time is over, and removes nothing.
func (d *doubts) clear() {
	d.mu.Lock()
	defer d.mu.Unlock()
	now := time.Now()
	maps.DeleteFunc(d.until, func(_ string, until time.Time) bool { return !until.After(now) })
}
