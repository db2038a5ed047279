// Package replay records what the engine's tasks compute and wait for, and replays that on any number of cores.
//
// The replay omits memory bandwidth, NUMA, shared cache lines and the collector's pauses, so its result is a prediction.
package replay

import (
	"container/heap"
	"fmt"
	"time"

	"github.com/runink/runink/pipeline/parallel"
)

// Result describes a replay.
type Result struct {
	Duration time.Duration
	Work     time.Duration // CPU time of all tasks
}

// process is a task that has started.
type process struct {
	steps   []parallel.Step // those that remain
	ended   bool
	joiners []*process
	wakeAt  time.Duration
}

// object is a counter or a lock.
type object struct {
	value   int64 // the count, or the number of holders
	waiters []*process
}

type machine struct {
	Result
	idleCores int
	processes map[*parallel.Task]*process
	objects   map[uint32]*object
	ready     []*process // may take their next step now
	needCore  []*process
	working   byWakeTime
}

// Run replays main, and the tasks that it starts. A task keeps its core until its next step, and all queues are fair.
func Run(main *parallel.Task, cores int) (Result, error) {
	m := &machine{idleCores: cores, processes: map[*parallel.Task]*process{}, objects: map[uint32]*object{}}
	root := m.start(main)
	for {
		for len(m.ready) > 0 {
			p := m.ready[0]
			m.ready = m.ready[1:]
			m.resume(p)
		}
		m.assignCores()
		if len(m.working) == 0 {
			break
		}
		p := heap.Pop(&m.working).(*process)
		m.Duration, m.idleCores, m.ready = p.wakeAt, m.idleCores+1, append(m.ready, p)
	}
	if !root.ended {
		return m.Result, fmt.Errorf("after %s, the main task waits for something that the trace does not contain", m.Duration)
	}
	return m.Result, nil
}

func (m *machine) assignCores() {
	for ; m.idleCores > 0 && len(m.needCore) > 0; m.idleCores-- {
		p := m.needCore[0]
		work := time.Duration(p.steps[0].N)
		m.needCore, m.Work = m.needCore[1:], m.Work+work
		p.steps, p.wakeAt = p.steps[1:], m.Duration+work
		heap.Push(&m.working, p)
	}
}

func (m *machine) start(t *parallel.Task) *process {
	if m.processes[t] == nil {
		m.processes[t] = &process{steps: t.Steps}
		m.ready = append(m.ready, m.processes[t])
	}
	return m.processes[t]
}

// resume performs the steps of p until one has to wait.
func (m *machine) resume(p *process) {
	for ; len(p.steps) > 0; p.steps = p.steps[1:] {
		if !m.perform(p, p.steps[0]) {
			return
		}
	}
	p.ended, m.ready = true, append(m.ready, p.joiners...)
}

// perform reports whether the step is complete. Otherwise p is in a queue.
func (m *machine) perform(p *process, s parallel.Step) bool {
	switch s.Op {
	case parallel.Work:
		m.needCore = append(m.needCore, p)
		return false
	case parallel.Start:
		m.start(s.Task)
		return true
	case parallel.Join:
		other := m.start(s.Task)
		if !other.ended {
			other.joiners = append(other.joiners, p)
		}
		return other.ended
	}
	if m.objects[s.ID] == nil {
		m.objects[s.ID] = &object{}
	}
	return m.use(m.objects[s.ID], p, s)
}

func (m *machine) use(o *object, p *process, s parallel.Step) bool {
	switch {
	case s.Op == parallel.Await && o.value < s.N, s.Op == parallel.Acquire && o.value >= s.N:
		o.waiters = append(o.waiters, p)
		return false
	case s.Op == parallel.Acquire:
		o.value++
	case s.Op == parallel.Advance:
		o.value++
		m.ready, o.waiters = append(m.ready, o.waiters...), nil // Each checks its own threshold again.
	case s.Op == parallel.Release && len(o.waiters) == 0:
		o.value--
	case s.Op == parallel.Release: // The lock passes to the first waiter.
		next := o.waiters[0]
		next.steps, o.waiters = next.steps[1:], o.waiters[1:]
		m.ready = append(m.ready, next)
	}
	return true
}

type byWakeTime []*process

func (h *byWakeTime) Len() int           { return len(*h) }
func (h *byWakeTime) Less(i, j int) bool { return (*h)[i].wakeAt < (*h)[j].wakeAt }
func (h *byWakeTime) Swap(i, j int)      { (*h)[i], (*h)[j] = (*h)[j], (*h)[i] }
func (h *byWakeTime) Push(p any)         { *h = append(*h, p.(*process)) }

func (h *byWakeTime) Pop() any {
	last := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return last
}
