package placement

import (
	"sync"

	"github.com/runink/runink/controlplane/scheduler"
	"github.com/runink/runink/internal/wake"
)

// waitQueue guards the scheduler's Queue with a mutex. The placement loop updates it, and other goroutines ask it
// why runs are waiting.
type waitQueue struct {
	mu      sync.Mutex
	queue   *scheduler.Queue
	policy  *scheduler.Policy // the scheduler's current policy
	changed chan struct{}     // closed and replaced when any run's wait reason may have changed
}

func newWaitQueue() *waitQueue {
	return &waitQueue{queue: scheduler.NewQueue(), policy: &scheduler.Policy{}, changed: make(chan struct{})}
}

// reset empties the queue.
func (w *waitQueue) reset() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.queue = scheduler.NewQueue()
}

func (w *waitQueue) add(queuedAt int64, g scheduler.Group, independent bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.queue.Add(queuedAt, g, independent)
}

func (w *waitQueue) remove(run string, region int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.queue.Remove(run, region)
}

func (w *waitQueue) invalidate() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.queue.Invalidate()
}

func (w *waitQueue) setPolicy(policy *scheduler.Policy) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.policy = policy
	w.queue.InvalidatePriorities()
}

func (w *waitQueue) preemptions() []scheduler.Preemption {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.queue.Preemptions()
}

func (w *waitQueue) nextChange() int64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.queue.NextChange()
}

func (w *waitQueue) released(p scheduler.Placed) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.queue.Released(p)
}

// due reports whether a pass may place something. It also notifies the watchers of wait reasons, which can change
// even without a pass: a newly added group gets its reason immediately if it is already known not to fit.
func (w *waitQueue) due() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.notify()
	return w.queue.Due()
}

// pass runs Queue.Pass and notifies watchers.
func (w *waitQueue) pass(st *scheduler.State) (evaluated []scheduler.Group, placed []scheduler.Placement, unplaced []scheduler.Unplaced) {
	w.mu.Lock()
	defer w.mu.Unlock()
	defer w.notify()
	return w.queue.Pass(st)
}

func (w *waitQueue) balance(st *scheduler.State, pools []*scheduler.Pool, stopping []scheduler.Placed) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.queue.Balance(st, pools, stopping)
}

func (w *waitQueue) notify() {
	if w.queue.ReasonsChanged() {
		wake.All(&w.changed)
	}
}
