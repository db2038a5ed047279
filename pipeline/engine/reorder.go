package engine

import (
	"context"
	"sync"
)

// reorderBuffer restores the order of a stage's chunks. Workers submit results in any order, and the buffer commits
// them in sequence order.
//
// Invariants:
//
//   - Results are committed one at a time, in sequence order and without gaps.
//   - A sequence number is never issued more than one window ahead of the last commit. Results in flight therefore
//     never collide in the ring, and a slow sink applies backpressure to the source.
//   - Nothing is committed after a failed result. The stage reports the error with the lowest sequence number,
//     whichever worker failed first.
//
// The buffer has no goroutine of its own. The worker that submits the next expected result commits it, along with
// all consecutive results that are already waiting. It releases mu during each commit, so the committing flag keeps
// a second worker from committing concurrently: that worker leaves its result in the ring and returns.
//
// The alternative, a channel with a dedicated committer goroutine, was rejected because it would add two context
// switches per chunk and a second owner of errors.
type reorderBuffer struct {
	mu          sync.Mutex
	cond        *sync.Cond
	ring        []*chunkResult // indexed by sequence number modulo the length
	next        uint64         // lowest uncommitted sequence number
	issued      uint64
	committing  bool
	slowStart   bool         // the window starts at one chunk and grows, because the first chunks may be enough
	err         error        // error of the lowest failed sequence number
	failedChunk *chunkResult // the result that had err; nil if committing has failed
	commit      func(*chunkResult) error
}

func newReorderBuffer(window int, commit func(*chunkResult) error) *reorderBuffer {
	o := &reorderBuffer{ring: make([]*chunkResult, window), commit: commit}
	o.cond = sync.NewCond(&o.mu)
	return o
}

// wait blocks until another sequence number may be issued. It returns false if the stage has failed or ctx is done.
func (o *reorderBuffer) wait(ctx context.Context) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	for o.err == nil && ctx.Err() == nil && o.next < o.commitsBeforeIssue() {
		o.cond.Wait()
	}
	return o.err == nil && ctx.Err() == nil
}

// commitsBeforeIssue returns the number of results that must be committed before the next sequence number is issued. The
// caller must hold the lock that guards the stage's chunkReader.
func (o *reorderBuffer) commitsBeforeIssue() uint64 {
	commits := o.issued + 1 - min(uint64(len(o.ring)), o.issued+1)
	if o.slowStart {
		return max(commits, (o.issued+1)/2)
	}
	return commits
}

// wake wakes all waiters, so that they notice that their context is done.
func (o *reorderBuffer) wake() {
	o.mu.Lock()
	o.cond.Broadcast()
	o.mu.Unlock()
}

// submit adds a finished result, and commits all results that are now in sequence.
func (o *reorderBuffer) submit(r *chunkResult) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.ring[r.seq%uint64(len(o.ring))] = r
	if o.committing {
		return
	}
	o.committing = true
	for o.err == nil {
		at := o.next % uint64(len(o.ring))
		r := o.ring[at]
		if r == nil {
			break
		}
		o.ring[at] = nil
		err := r.err
		if err != nil {
			o.failedChunk = r
		} else {
			o.mu.Unlock()
			err = o.commit(r)
			o.mu.Lock()
		}
		if err != nil {
			o.err = err
		} else {
			o.next++
		}
		o.cond.Broadcast()
	}
	o.committing = false
}

// isNext reports whether all results before seq are committed. If so, the result for seq can be flushed while it is
// still being produced. If wait is set, isNext blocks until the earlier results are committed. It returns an error
// if the stage has failed or ctx is done.
func (o *reorderBuffer) isNext(ctx context.Context, seq uint64, wait bool) (bool, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for wait && o.next != seq && o.err == nil && ctx.Err() == nil {
		o.cond.Wait()
	}
	if o.err != nil {
		return false, o.err
	}
	return o.next == seq, context.Cause(ctx)
}

// issue returns the next sequence number. The caller must hold the lock that guards the stage's chunkReader.
func (o *reorderBuffer) issue() uint64 {
	o.mu.Lock()
	defer o.mu.Unlock()
	n := o.issued
	o.issued++
	return n
}

func (o *reorderBuffer) failed() error {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.err
}
