package parallel

import (
	"sync"
	"sync/atomic"
)

// A Tracer records the steps of tasks, and the CPU time between them.
type Tracer interface {
	// Workers returns the number of cores that the engine should plan for.
	Workers() int
	// Main returns the task that starts all others.
	Main() *Task
	// Enter makes t the calling goroutine's task until the matching Leave. Calls may nest.
	Enter(t *Task)
	Leave()
	// Add appends a step to the calling goroutine's task, if it has one.
	Add(Step)
}

var tracer Tracer

// Trace sets the process's tracer. It must be called before any work starts. Without a tracer, all tasks are nil, and
// the methods in this file do nothing.
func Trace(t Tracer) { tracer = t }

// Op is the kind of a Step.
type Op uint8

// The operations of steps.
const (
	Work    Op = iota // use a core for N nanoseconds
	Start             // start Task, unless it has started
	Join              // start Task likewise, and wait until it has ended
	Advance           // add 1 to the counter ID
	Await             // wait until the counter ID has reached N
	Acquire           // wait until fewer than N tasks hold the lock ID, and take it
	Release           // return the lock ID
)

// Step is one action of a traced task.
type Step struct {
	Op   Op
	ID   uint32
	N    int64
	Task *Task
}

// Task is a sequence of steps that one core performs.
type Task struct{ Steps []Step }

// Main returns the task that starts all others. Entering it changes nothing for a goroutine that has a task.
func Main() *Task {
	if tracer == nil {
		return nil
	}
	return tracer.Main()
}

// Lazy returns a task that starts when another task first needs it.
func Lazy() *Task {
	if tracer == nil {
		return nil
	}
	return &Task{}
}

// Fork returns a task that the current task starts now.
func Fork() *Task {
	t := Lazy()
	if t != nil {
		tracer.Add(Step{Op: Start, Task: t})
	}
	return t
}

// Enter records that the calling goroutine works for t, until Leave.
func (t *Task) Enter() {
	if t != nil {
		tracer.Enter(t)
	}
}

// Leave returns to the goroutine's previous task.
func (t *Task) Leave() {
	if t != nil {
		tracer.Leave()
	}
}

// Need records that the current task cannot continue until t has ended.
func (t *Task) Need() {
	if t != nil {
		tracer.Add(Step{Op: Join, Task: t})
	}
}

// Counter records an order among tasks that other code enforces.
type Counter struct{ id atomic.Uint32 }

var lastID atomic.Uint32

func (c *Counter) step(op Op, n int64) Step {
	if c.id.Load() == 0 {
		c.id.CompareAndSwap(0, lastID.Add(1))
	}
	return Step{Op: op, ID: c.id.Load(), N: n}
}

func (c *Counter) record(op Op, n int64) {
	if tracer != nil {
		tracer.Add(c.step(op, n))
	}
}

// Advance records that the counter grows by 1.
func (c *Counter) Advance() { c.record(Advance, 1) }

// Await records that the current task cannot continue until the counter has reached n.
func (c *Counter) Await(n uint64) { c.record(Await, int64(n)) }

// Pool records jobs that a fixed number of workers take in order.
type Pool struct {
	workers  int64
	places   Counter
	mu       sync.Mutex
	launcher *Task
}

// NewPool returns a pool whose jobs the current task starts now. It returns nil without a tracer.
func NewPool(workers int) *Pool {
	if tracer == nil {
		return nil
	}
	return &Pool{workers: int64(workers), launcher: Fork()}
}

// Begin enters the task of the next job. The same goroutine must call End.
func (p *Pool) Begin() *Task {
	if p == nil {
		return nil
	}
	job := &Task{Steps: []Step{p.places.step(Acquire, p.workers)}} // Any work before it could change the order.
	p.mu.Lock()
	p.launcher.Steps = append(p.launcher.Steps, Step{Op: Start, Task: job})
	p.mu.Unlock()
	job.Enter()
	return job
}

// End ends the goroutine's job.
func (p *Pool) End() {
	if p != nil {
		p.places.record(Release, p.workers)
		tracer.Leave()
	}
}

// Wait records that the current task waits for all jobs. They must have ended.
func (p *Pool) Wait() {
	if p == nil {
		return
	}
	p.launcher.Need()
	for _, start := range p.launcher.Steps {
		tracer.Add(Step{Op: Join, Task: start.Task})
	}
}
