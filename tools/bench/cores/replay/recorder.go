package replay

import (
	"cmp"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/runink/runink/pipeline/parallel"
)

// Recorder is a parallel.Tracer that measures with the CPU clock of each thread. Wall time would include waiting for
// one of the few real cores.
type Recorder struct {
	workers int
	main    parallel.Task
	// stepCost is the CPU time of recording one step, which is not charged to the task. overhead is the sum of it.
	stepCost time.Duration
	overhead atomic.Int64

	mu       sync.Mutex
	threads  map[int]*thread
	mainLeft time.Duration // the process's CPU time when the main task was last left
}

// thread is a thread to which a goroutine is locked while it has a task.
type thread struct {
	tasks   []*parallel.Task // the last one is current
	charged time.Duration    // the part of the thread's CPU time that has been accounted for
}

// NewRecorder returns a Recorder that makes the engine use the given number of workers.
func NewRecorder(workers int) *Recorder {
	r := &Recorder{workers: workers, threads: map[int]*thread{}}
	const samples = 1001
	var idle parallel.Task
	r.Enter(&idle)
	for range samples {
		r.current()
	}
	r.Leave()
	slices.SortFunc(idle.Steps, func(a, b parallel.Step) int { return cmp.Compare(a.N, b.N) })
	r.stepCost = time.Duration(idle.Steps[samples/2].N)
	return r
}

// Workers implements parallel.Tracer.
func (r *Recorder) Workers() int { return r.workers }

// Main implements parallel.Tracer.
func (r *Recorder) Main() *parallel.Task { return &r.main }

// Enter implements parallel.Tracer.
func (r *Recorder) Enter(t *parallel.Task) {
	runtime.LockOSThread()
	th := r.current()
	if t == &r.main && th != nil {
		t = th.tasks[len(th.tasks)-1]
	} else if t == &r.main {
		r.chargeSerialWork()
	}
	if th == nil {
		th = &thread{charged: cpuTime(unix.CLOCK_THREAD_CPUTIME_ID)}
		r.mu.Lock()
		r.threads[unix.Gettid()] = th
		r.mu.Unlock()
	}
	th.tasks = append(th.tasks, t)
}

// Leave implements parallel.Tracer.
func (r *Recorder) Leave() {
	th := r.current()
	last := len(th.tasks) - 1
	if last == 0 && th.tasks[0] == &r.main {
		r.mainLeft = processTime()
	}
	th.tasks = th.tasks[:last]
	if last > 0 {
		runtime.UnlockOSThread()
		return
	}
	r.mu.Lock()
	delete(r.threads, unix.Gettid())
	r.mu.Unlock()
	runtime.UnlockOSThread()
	runtime.Gosched() // so that all workers get jobs and build state, as on a large machine
}

// Add implements parallel.Tracer.
func (r *Recorder) Add(s parallel.Step) {
	if th := r.current(); th != nil {
		t := th.tasks[len(th.tasks)-1]
		t.Steps = append(t.Steps, s)
	}
}

// current returns the calling goroutine's thread, or nil if it has no task. It charges the task for the time so far.
func (r *Recorder) current() *thread {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	r.mu.Lock()
	th := r.threads[unix.Gettid()]
	r.mu.Unlock()
	if th != nil {
		now := cpuTime(unix.CLOCK_THREAD_CPUTIME_ID)
		own := min(r.stepCost, now-th.charged)
		addWork(th.tasks[len(th.tasks)-1], now-th.charged-own)
		r.overhead.Add(int64(own))
		th.charged = now
	}
	return th
}

// chargeSerialWork counts everything that the process did outside the main task as serial, such as starting and planning.
func (r *Recorder) chargeSerialWork() { addWork(&r.main, processTime()-r.mainLeft) }

// finish returns the main task of a process that has done its work.
func (r *Recorder) finish() *parallel.Task {
	r.chargeSerialWork()
	return &r.main
}

func addWork(t *parallel.Task, d time.Duration) {
	t.Steps = append(t.Steps, parallel.Step{Op: parallel.Work, N: int64(d)})
}

// processTime returns the CPU time of all threads.
func processTime() time.Duration { return cpuTime(unix.CLOCK_PROCESS_CPUTIME_ID) }

func cpuTime(clock int32) time.Duration {
	var t unix.Timespec
	if err := unix.ClockGettime(clock, &t); err != nil {
		panic(err) // Linux always has the CPU clocks of the caller.
	}
	return time.Duration(t.Nano())
}
