package placement

import (
	"sync"

	"github.com/runink/runink/controlplane/scheduler"
)

// waiting is the scheduler's Queue, which the placement loop moves on and others ask what runs
// wait for.
type waiting struct {
	mu      sync.Mutex
	queue   *scheduler.Queue
	policy  *scheduler.Policy // that the scheduler has
	changed chan struct{}     // closed and replaced when what is said of some run may have changed
}

func newWaiting() *waiting {
	return &waiting{queue: scheduler.NewQueue(), policy: &scheduler.Policy{}, changed: make(chan struct{})}
}

// reset empties the queue.
func (w *waiting) reset() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.queue = scheduler.NewQueue()
}

func (w *waiting) add(at int64, g scheduler.Group, free bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.queue.Add(at, g, free)
}

func (w *waiting) remove(run string, region int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.queue.Remove(run, region)
}

func (w *waiting) freed() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.queue.Freed()
}

func (w *waiting) aged(policy *scheduler.Policy) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.policy = policy
	w.queue.Aged()
}

func (w *waiting) preemptions() []scheduler.Preemption {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.queue.Preemptions()
}

func (w *waiting) released(p scheduler.Placed) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.queue.Released(p)
}

// due reports whether a pass may place something. It tells those who wait for news of what
// was added to what is known not to fit.
func (w *waiting) due() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.tell()
	return w.queue.Due()
}

// pass is the Queue's.
func (w *waiting) pass(st *scheduler.State) (asked []scheduler.Group, placed []scheduler.Placement, unplaced []scheduler.Unplaced) {
	w.mu.Lock()
	defer w.mu.Unlock()
	defer w.tell()
	return w.queue.Pass(st)
}

func (w *waiting) tell() {
	if w.queue.News() {
		close(w.changed)
		w.changed = make(chan struct{})
	}
}
