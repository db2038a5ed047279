package agent

import (
	"sync"

	"google.golang.org/protobuf/proto"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/wake"
)

// reporter holds the latest status of every attempt, and tracks which statuses the leader has not acknowledged. Each
// status is a complete snapshot, so resending or coalescing statuses loses nothing.
type reporter struct {
	mu       sync.Mutex
	statuses map[string]*apiv1.SliceStatus
	dirty    map[string]bool
	wake     chan struct{} // capacity 1; signals that there is something to send
	urgent   chan struct{} // capacity 1; signals that the report should skip the batching delay
}

func newReporter() *reporter {
	return &reporter{statuses: map[string]*apiv1.SliceStatus{}, dirty: map[string]bool{}, wake: make(chan struct{}, 1), urgent: make(chan struct{}, 1)}
}

// put records a status for the session to send.
func (r *reporter) put(id string, s *apiv1.SliceStatus) {
	r.mu.Lock()
	if old := r.statuses[id]; old != nil && proto.Equal(old, s) {
		r.mu.Unlock()
		return
	}
	r.statuses[id] = s
	r.dirty[id] = true
	r.mu.Unlock()
	if s.Phase == "exited" {
		r.skipDelay()
	}
	r.notify()
}

func (r *reporter) notify() {
	wake.Up(r.wake)
}

// skipDelay makes the session send pending statuses without the batching delay.
func (r *reporter) skipDelay() {
	wake.Up(r.urgent)
}

// status returns the latest status of an attempt, or nil.
func (r *reporter) status(id string) *apiv1.SliceStatus {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.statuses[id]
}

// forget removes an attempt whose exit the leader has recorded.
func (r *reporter) forget(id string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.statuses, id)
	delete(r.dirty, id)
}

// snapshot lists every known attempt for a Hello, and marks all statuses as unsent. The list omits exits and
// counters. They are sent later in status reports, which are acknowledged and can be split across many messages.
func (r *reporter) snapshot() []*apiv1.SliceStatus {
	r.mu.Lock()
	defer r.mu.Unlock()
	out := make([]*apiv1.SliceStatus, 0, len(r.statuses))
	for id, s := range mapsx.Sorted(r.statuses) {
		phase := s.Phase
		if phase == "exited" {
			phase = "running"
		}
		out = append(out, &apiv1.SliceStatus{Run: s.Run, Slice: s.Slice, Epoch: s.Epoch, Phase: phase})
		r.dirty[id] = true
	}
	return out
}

// reportBytes limits the size of one report to well below the leader's maximum message size. The limit is needed
// because slices control the size of their statuses.
const reportBytes = 1 << 20

// take returns as many unsent statuses as fit in one report, and marks them as in flight. A call to requeue or a new
// session marks them as unsent again.
func (r *reporter) take() map[string]*apiv1.SliceStatus {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.dirty) == 0 {
		return nil
	}
	out := map[string]*apiv1.SliceStatus{}
	size := 0
	for id := range r.dirty {
		if size += proto.Size(r.statuses[id]); size > reportBytes && len(out) > 0 {
			r.skipDelay()
			r.notify()
			break
		}
		out[id] = r.statuses[id]
		delete(r.dirty, id)
	}
	return out
}

// requeue marks the statuses of an unacknowledged report as unsent.
func (r *reporter) requeue(sent map[string]*apiv1.SliceStatus) {
	r.mu.Lock()
	for id := range sent {
		if _, ok := r.statuses[id]; ok {
			r.dirty[id] = true
		}
	}
	r.mu.Unlock()
	r.skipDelay()
	r.notify()
}
