package tasks

import (
	"context"
	"slices"

	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/llm"
)

// The home of a slice and its workers are the slice's pool. A process opens the slice's steps for its first task, and
// keeps them open until the slice has no more tasks, so it loads a model only once.

// poolOf returns the usable processes of a slice.
func (c *Coordinator) poolOf(sl *planSlice) (pool []*member) {
	for _, m := range c.usable {
		if m.slice == sl {
			pool = append(pool, m)
		}
	}
	return pool
}

// Limits on the processes that a pool asks for, unless it has a size.
const (
	maxUnmeasuredPool = 16 // until its first task has finished
	maxModelPool      = 8  // More processes would only divide llm.MaxRequests further.
)

// slotsFor returns the number of slots that the unfinished tasks of a stage can use.
func slotsFor(s *stage) int {
	sl := s.slice
	slots := sl.home.Description.Slots
	switch {
	case s.exclusive:
		return s.remaining * slots
	case s.pace == nil:
		return s.remaining
	}
	s.pace.measure(s)
	return s.remaining + s.pace.backlog(max(sl.pool.Size, maxUnmeasuredPool)*slots)
}

// workersFor returns the number of workers that a slice needs to have the given number of slots.
func (sl *planSlice) workersFor(slots int) int {
	workers := max(slots-1, 0) / sl.home.Description.Slots
	switch {
	case sl.pool.Size > 0:
		return min(workers, sl.pool.Size-1)
	case sl.usesLLM:
		return min(workers, maxModelPool-1)
	}
	return workers
}

// freeRequests returns the part of llm.MaxRequests that the next task of a slice may use. It is 0 if the task must
// wait, because the running tasks got their parts when the pool was smaller.
func (c *Coordinator) freeRequests(sl *planSlice) int {
	pool, free := c.poolOf(sl), llm.MaxRequests
	for _, m := range pool {
		for a := range m.attempts {
			free -= a.requests
		}
	}
	return min(free, max(llm.MaxRequests/len(pool), 1))
}

// mustWait reports whether no task of a stage can start until another has ended.
func (c *Coordinator) mustWait(s *stage) bool {
	waits := s.slice.usesLLM && c.freeRequests(s.slice) == 0
	c.wake = c.wake || waits
	return waits
}

// enlist records what an attempt takes from the pool of its slice.
func (c *Coordinator) enlist(a *attempt) {
	sl := a.stage.slice
	if sl.usesLLM {
		a.requests = c.freeRequests(sl)
	}
	if sl.closesSteps && a.task().Kind == engine.TaskRun {
		a.member.unclosed = append(a.member.unclosed, a)
	}
}

// endSlice is called when a slice has no more tasks.
func (c *Coordinator) endSlice(sl *planSlice) error {
	if next := slices.Index(c.slices, sl) + 1; next < len(c.slices) && c.slices[next].early != nil {
		return nil // The steps of that slice must stay open, so those of both are closed when it ends.
	}
	if _, err := c.closeAllSteps(); err != nil {
		return err
	}
	if sl.hasGPUs {
		c.vacate(sl)
	}
	return nil
}

// closeAllSteps returns once no process has open steps. It reports whether it had to repeat tasks for that.
func (c *Coordinator) closeAllSteps() (repeated bool, _ error) {
	for {
		reset, err := c.closeSteps()
		if err != nil || !reset {
			return repeated, err
		}
		repeated = true
		if err := c.await(&stage{name: "repeat the tasks of steps that were not closed"}); err != nil {
			return repeated, err
		}
	}
}

// closeSteps has all processes close their steps. A step with outside effects may delay them until then, so if its
// process is lost first, closeSteps resets that process's tasks. It reports whether it has reset any.
func (c *Coordinator) closeSteps() (reset bool, _ error) {
	var chores []*chore
	for _, m := range c.members {
		if len(m.unclosed) > 0 || m.inheritsSteps && m.slice.last <= c.current {
			chores = append(chores, &chore{member: m, CloseSteps: true})
		}
	}
	c.doChores(chores)
	if c.ctx.Err() != nil {
		return false, context.Cause(c.ctx)
	}
	for _, job := range chores {
		m := job.member
		switch {
		case job.failure != nil && job.failure.permanent():
			return false, job.failure.err("")
		case job.err != nil:
			c.drop(job.err, m)
		}
		for _, a := range m.unclosed {
			if !job.succeeded() && m.slice.division.DelaysEffects() && a.task().attempts == a.number {
				c.reset(a.stage, a.index)
				reset = true
			}
		}
		m.unclosed, m.inheritsSteps = nil, false
	}
	c.closings++
	if reset {
		c.anyLost = true
		c.resetReaders()
		c.retireStaleRounds()
		c.recount()
	}
	return reset, c.homeErr
}
