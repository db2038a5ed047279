// Package parallel has the primitives with which the engine runs work on several cores.
//
// They can describe to a Tracer what each piece of work waits for. A replay of that trace shows which phases are serial,
// without a large machine (see tools/bench/cores). Long work that bypasses this package is missing from the trace.
package parallel

import (
	"cmp"
	"context"
	"runtime"
	"sync"
	"sync/atomic"
)

// Workers returns the number of goroutines that keep the process's cores busy.
func Workers() int {
	if tracer != nil {
		return tracer.Workers()
	}
	return runtime.GOMAXPROCS(0)
}

// Jobs runs jobs 0 to n-1 on up to the given number of goroutines, and stops starting jobs after the first error. It calls
// newWorker once per goroutine. The returned function runs that goroutine's jobs.
func Jobs(ctx context.Context, workers, n int, newWorker func() func(job int) error) error {
	if n == 1 && ctx.Err() == nil { // A goroutine would cost more than many a job.
		return newWorker()(0)
	}
	Main().Enter()
	defer Main().Leave()
	var (
		wg       sync.WaitGroup
		next     atomic.Int64
		failures = make([]error, min(max(workers, 1), n))
	)
	jobs := NewPool(len(failures))
	for w := range failures {
		runJob := newWorker()
		wg.Go(func() {
			for job := int(next.Add(1)) - 1; job < n; job = int(next.Add(1)) - 1 {
				if failures[w] = context.Cause(ctx); failures[w] == nil {
					jobs.Begin()
					failures[w] = runJob(job)
					jobs.End()
				}
				if failures[w] != nil {
					next.Store(int64(n))
				}
			}
		})
	}
	wg.Wait()
	jobs.Wait()
	return cmp.Or(failures...)
}

// Map returns the result of f for each item. It uses all cores, and is for calls that take microseconds, such as system calls.
func Map[T, R any](items []T, f func(T) R) []R {
	const itemsPerJob = 16
	results := make([]R, len(items))
	run := func(job int) error {
		for i := job * itemsPerJob; i < min((job+1)*itemsPerJob, len(items)); i++ {
			results[i] = f(items[i])
		}
		return nil
	}
	_ = Jobs(context.Background(), Workers(), (len(items)+itemsPerJob-1)/itemsPerJob, func() func(int) error { return run }) // Nothing fails or cancels.
	return results
}

// Future is the result of a function that runs in the background.
type Future struct {
	task *Task
	done chan struct{}
	err  error
}

// Go calls f in a new goroutine.
func Go(f func() error) *Future {
	future := &Future{task: Fork(), done: make(chan struct{})}
	go func() {
		defer close(future.done)
		future.task.Enter()
		defer future.task.Leave()
		future.err = f()
	}()
	return future
}

// Wait waits for the function and returns its error. Several goroutines may call it.
func (f *Future) Wait() error {
	<-f.done
	f.task.Need()
	return f.err
}

// Mutex is a sync.Mutex that appears in traces. It is for locks that are held during long work.
type Mutex struct {
	mu     sync.Mutex
	traced Counter
}

// Lock locks m.
func (m *Mutex) Lock() {
	m.mu.Lock()
	m.traced.record(Acquire, 1)
}

// Unlock unlocks m.
func (m *Mutex) Unlock() {
	m.traced.record(Release, 1)
	m.mu.Unlock()
}
