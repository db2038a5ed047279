// Package spill holds the rows that steps keep: in memory while the slice's budget lasts, and on disk beyond it.
// No result depends on where they were.
package spill

import (
	"context"
	"errors"
	"math"
	"sync"
	"sync/atomic"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/scratch"
	"github.com/runink/runink/pipeline/vector"
)

// Budget is the memory that the steps of a slice share.
type Budget struct {
	// Disk takes what does not fit. Without one, everything stays in memory.
	Disk scratch.Space
	// Memory is in bytes; 0 stands for a default. Half of it is for rows that are kept, the rest for the work on them.
	Memory  int64
	Workers int

	kept atomic.Int64
}

const defaultMemory = 128 << 20

func (b *Budget) memory() int64 {
	if b.Memory > 0 {
		return b.Memory
	}
	return defaultMemory
}

// Keeps returns the bytes that all steps together may reserve.
func (b *Budget) Keeps() int64 {
	if b.Disk == nil {
		return math.MaxInt64
	}
	return b.memory() / 2
}

// Work returns the bytes that one worker may use for a table or a buffer without asking. More than the upper bound would
// only miss the processor's caches more often.
func (b *Budget) Work() int64 {
	return min(max(b.memory()/int64(8*max(b.Workers, 1)), 16<<10), 16<<20)
}

// Account is the part of a Budget that one step uses.
type Account struct {
	*Budget
	held, peak, spilled atomic.Int64
}

// Reserve takes memory from the budget, and reports whether there was so much.
func (a *Account) Reserve(n int64) bool {
	if a.kept.Add(n) > a.Keeps() {
		a.kept.Add(-n)
		return false
	}
	a.Note(a.held.Add(n))
	return true
}

// Release gives reserved memory back.
func (a *Account) Release(n int64) {
	a.kept.Add(-n)
	a.held.Add(-n)
}

// Note records that the step holds at least so many bytes.
func (a *Account) Note(n int64) {
	for peak := a.peak.Load(); n > peak && !a.peak.CompareAndSwap(peak, n); {
		peak = a.peak.Load()
	}
}

// NoteDisk records that the step has at least so many bytes on disk.
func (a *Account) NoteDisk(n int64) { a.spilled.Store(max(a.spilled.Load(), n)) }

// Usage returns the most bytes that the step has held in memory, and those that it wrote to disk.
func (a *Account) Usage() (memory, spilled int64) { return a.peak.Load(), a.spilled.Load() }

// Parallel does the jobs from 0 to n-1. Each goroutine calls worker once, for the function that does its jobs.
func (b *Budget) Parallel(ctx context.Context, n int, worker func() func(job int) error) error {
	var (
		wg     sync.WaitGroup
		next   atomic.Int64
		failed = make([]error, min(max(b.Workers, 1), n))
	)
	for w := range failed {
		do := worker()
		wg.Go(func() {
			for job := int(next.Add(1)) - 1; job < n; job = int(next.Add(1)) - 1 {
				if failed[w] = context.Cause(ctx); failed[w] == nil {
					failed[w] = Guard(func() error { return do(job) })
				}
				if failed[w] != nil {
					next.Store(int64(n))
				}
			}
		})
	}
	wg.Wait()
	for _, err := range failed {
		if err != nil {
			return err
		}
	}
	return nil
}

// Guard returns a panic with a *vector.LongTextError as the error of f.
func Guard(f func() error) (err error) {
	defer func() {
		if v := recover(); v != nil {
			if err, _ = v.(error); !errors.As(err, new(*vector.LongTextError)) {
				panic(v)
			}
			err = errs.E(errs.Exhausted, "", "%w", err).WithHint("make smaller values, such as lists of smaller groups")
		}
	}()
	return f()
}
