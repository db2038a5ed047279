// Package parallel has the primitives with which the engine runs work on several cores.
//
// They can describe to a Tracer what each piece of work waits for. A replay of that trace shows which phases are serial,
// without a large machine (see tools/bench/cores). Long work that bypasses this package is missing from the trace.
package parallel

import (
	"runtime"
	"sync"
)

// Workers returns the number of goroutines that keep the process's cores busy.
func Workers() int {
	if tracer != nil {
		return tracer.Workers()
	}
	return runtime.GOMAXPROCS(0)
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
