// Package spill stores the rows that steps buffer. Rows stay in memory until the slice's budget is exhausted, and
// are written to disk after that. Results never depend on which rows were spilled.
package spill

import (
	"context"
	"errors"
	"math"
	"sync/atomic"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/parallel"
	"github.com/runink/runink/pipeline/scratch"
	"github.com/runink/runink/pipeline/state"
	"github.com/runink/runink/pipeline/vector"
)

// Budget is the memory that the steps of a slice share.
type Budget struct {
	// Disk receives the rows that do not fit in memory. If it is nil, everything stays in memory.
	Disk scratch.Space
	// Memory is the budget in bytes, or 0 for the default. One half is for buffered rows, and the other half is
	// working memory.
	Memory  int64
	Workers int

	reserved     atomic.Int64
	stateReserve atomic.Pointer[state.Reserve]
}

const defaultMemory = 128 << 20

func (b *Budget) memory() int64 {
	if b.Memory > 0 {
		return b.Memory
	}
	return defaultMemory
}

// MaxReserved returns the total number of bytes that all steps together may reserve.
func (b *Budget) MaxReserved() int64 {
	if b.Disk == nil {
		return math.MaxInt64
	}
	return b.memory() / 2
}

// StateMemory divides the memory for keyed state among the blocks that have any. It returns what each block may use,
// and the reserve from which all may borrow.
func (b *Budget) StateMemory(blocks int) (own int64, shared *state.Reserve) {
	half := b.MaxReserved() / 2
	b.stateReserve.CompareAndSwap(nil, state.NewReserve(half))
	return half / int64(max(blocks, 1)), b.stateReserve.Load()
}

// WorkerBytes returns the number of bytes that one worker may use for a table or buffer without reserving them. The
// number is capped because a larger working set would only cause more CPU cache misses.
func (b *Budget) WorkerBytes() int64 {
	return min(max(b.memory()/int64(8*max(b.Workers, 1)), 16<<10), 16<<20)
}

// Account tracks one step's use of a Budget.
type Account struct {
	*Budget
	heldBytes, peak, spilled atomic.Int64
}

// Reserve reserves n bytes from the budget, and reports whether they were available.
func (a *Account) Reserve(n int64) bool {
	if a.reserved.Add(n) > a.MaxReserved() {
		a.reserved.Add(-n)
		return false
	}
	a.RecordPeak(a.heldBytes.Add(n))
	return true
}

// Release returns n reserved bytes to the budget.
func (a *Account) Release(n int64) {
	a.reserved.Add(-n)
	a.heldBytes.Add(-n)
}

// RecordPeak raises the step's recorded peak memory use to at least n bytes.
func (a *Account) RecordPeak(n int64) {
	for peak := a.peak.Load(); n > peak && !a.peak.CompareAndSwap(peak, n); {
		peak = a.peak.Load()
	}
}

// RecordDiskUsage raises the step's recorded disk use to at least n bytes.
func (a *Account) RecordDiskUsage(n int64) { a.spilled.Store(max(a.spilled.Load(), n)) }

// Usage returns the step's peak memory use and the number of bytes that it wrote to disk.
func (a *Account) Usage() (memory, spilled int64) { return a.peak.Load(), a.spilled.Load() }

// Parallel is parallel.Jobs with the budget's workers.
func (b *Budget) Parallel(ctx context.Context, n int, newWorker func() func(job int) error) error {
	return parallel.Jobs(ctx, b.Workers, n, func() func(int) error {
		runJob := newWorker()
		return func(job int) error { return RecoverLongText(func() error { return runJob(job) }) }
	})
}

// RecoverLongText calls f and converts a panic with a *vector.LongTextError into an error. Other panics propagate.
func RecoverLongText(f func() error) (err error) {
	defer func() {
		if v := recover(); v != nil {
			if err, _ = v.(error); !errors.As(err, new(*vector.LongTextError)) {
				panic(v)
			}
			err = errs.E(errs.Exhausted, "", "%w", err).WithHint("produce smaller values, for example by building lists over smaller groups")
		}
	}()
	return f()
}
