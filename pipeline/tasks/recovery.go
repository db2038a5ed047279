package tasks

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/engine/files"
)

// maxFailures is the number of failed attempts after which a task fails the run.
const maxFailures = 4

// failedTask is a task that cannot succeed.
type failedTask struct {
	stage *stage
	index int
	err   error
	// What the task had done until it failed, if that is known. The coordinator holds the outputs.
	result  *engine.TaskResult
	outputs []output
}

// memberFailed handles an attempt whose member did not respond. The member is dropped. Any task that it was executing
// may have crashed it, so the failure counts against all of them, and they avoid their home if they can.
func (c *Coordinator) memberFailed(a *attempt, cause error) {
	m := a.member
	if m == c.self {
		c.abandon(a)
		c.fail(a.stage, a.index, cause)
		return
	}
	f := &Failure{
		Kind: errs.Internal.String(), Message: fmt.Sprintf("worker %s stopped responding: %v", m.Slice, cause),
		Hint: "read the log of that slice; a row may make a step exit or run out of memory",
	}
	for other := range m.attempts {
		if !other.abandoned && other.executing.Load() {
			c.countFailure(other.stage, other.index, m.slice.home, f)
		}
	}
	c.drop(cause, m)
}

// attemptFailed handles an attempt that reported a failure.
func (c *Coordinator) attemptFailed(a *attempt, o *outcome) {
	f, m := o.Failure, a.member
	switch lost := f.Lost; {
	case lost == nil && (f.permanent() || a.task().Kind == engine.TaskWhole): // Its slice is retried as in an undivided run.
		c.fail(a.stage, a.index, f.err(""))
		c.keepPartialWork(a, o)
	case lost == nil:
		c.cfg.Log.Warn("a task failed", "stage", a.stage.number+1, "task", a.index+1, "worker", m.Slice, "error", f.Message)
		if f.isOutage() {
			c.awaitOutage(a, f)
			return
		}
		if f.kind() == errs.Exhausted {
			if c.makeRoom(m) {
				return
			}
			m.failures++
		}
		c.countFailure(a.stage, a.index, m, f)
	case lost.Attempt == lostOutput:
	case lost.Unreachable:
		holder := c.members[lost.Holder]
		if holder == nil || holder.gone {
			return
		}
		if holder == c.self || o.holderAnswers && !m.isHome() { // the fault is on the reader's side
			holder = m
		}
		c.drop(errors.New(f.Message), holder)
	case int(lost.Stage) < a.stage.number && int(lost.Task) < len(c.stages[lost.Stage].tasks):
		s := c.stages[lost.Stage]
		if out := s.tasks[lost.Task].output(engine.Channel(lost.Channel)); out != nil && out.holder != nil && out.attempt == lost.Attempt {
			c.cfg.Log.Warn("a shuffle file is damaged", "worker", out.holder.Slice, "error", f.Message)
			c.countFailure(s, int(lost.Task), out.holder, f)
			c.lose(s, out)
			c.recover()
		}
	default:
		c.fail(a.stage, a.index, f.err(""))
	}
}

// countFailure records a failure that another attempt, preferably not on avoid, may not have.
func (c *Coordinator) countFailure(s *stage, index int, avoid *member, f *Failure) {
	t := &s.tasks[index]
	t.failures, t.avoid = t.failures+1, append(t.avoid, avoid)
	if t.failures >= maxFailures {
		c.fail(s, index, f.err(fmt.Sprintf(" (%s failed %d times)", s.describe(index), t.failures)))
	}
}

// describe names a task and, if it reads a source, its place in that source.
func (s *stage) describe(index int) string {
	text := fmt.Sprintf("task %d of stage %d", index+1, s.number+1)
	splits := s.tasks[index].Share.Splits
	if len(splits) == 0 {
		return text
	}
	switch first, name := splits[0], cmp.Or(splits[0].DisplayName, "source "+s.source); {
	case first.To > 0:
		return fmt.Sprintf("%s, which reads bytes %d to %d of %s,", text, first.From, first.To, name)
	case len(splits) > 1:
		return fmt.Sprintf("%s, which reads the files from %s to %s,", text, name, splits[len(splits)-1].DisplayName)
	default:
		return fmt.Sprintf("%s, which reads %s,", text, name)
	}
}

// fail records that a task cannot succeed. The run reports the error of the first such task in stream order, as an
// undivided slice would, so it waits for the earlier tasks.
func (c *Coordinator) fail(s *stage, index int, err error) {
	if f := c.failed; f == nil || cmp.Or(s.number-f.stage.number, index-f.index) < 0 {
		c.failed = &failedTask{stage: s, index: index, err: err}
	}
}

// failure returns the error that ends the run, once no other error can take its place.
func (c *Coordinator) failure() error {
	f := c.failed
	if f == nil {
		return nil
	}
	s := f.stage
	if s.tasks[f.index].done { // another attempt has succeeded, or nothing needs the damaged output any more
		c.failed = nil
		c.requeue(s)
		return nil
	}
	for s.doneBelow < f.index && s.tasks[s.doneBelow].done {
		s.doneBelow++
	}
	if c.active() != s || s.doneBelow < f.index {
		return nil
	}
	if c.correctStarts(s, f.index) {
		c.failed = nil
		return nil
	}
	return f.err
}

// correctStarts checks the tasks up to last, which guessed where the first record of their byte range is. All but the
// last must be done. It repeats those that did not start where the previous task ended, and reports whether there
// were any. A task after a repeated one is checked in the next round.
func (c *Coordinator) correctStarts(s *stage, last int) (corrected bool) {
	if s.source == "" || !s.ended.IsZero() {
		return false
	}
	for i := 1; i <= last; i++ {
		right, isRight := s.checkStart(i)
		if isRight {
			continue
		}
		t := &s.tasks[i]
		split := t.Share.Splits[0]
		split.Start = right
		// t.avoid stays, because a task that crashed a worker may also do so from the correct offset.
		t.Share.Splits, t.failures, corrected = []files.Split{split}, 0, true
		c.reset(s, i)
	}
	if corrected {
		c.recount()
		c.requeue(s)
	}
	return corrected
}

// checkStart reports whether a task starts where the previous one ended, as far as that is known. If not, it returns that place.
func (s *stage) checkStart(index int) (right files.RangeStart, isRight bool) {
	if s.source == "" || index == 0 {
		return right, true
	}
	t, before := &s.tasks[index], s.tasks[index-1].result
	if before == nil || len(before.Spans) == 0 || t.Share.Splits[0].From == 0 {
		return right, true
	}
	right = files.RangeStart{Mode: files.StartAtOffset, Offset: before.Spans[0].End}
	return right, t.Share.Splits[0].Start == right || t.result != nil && len(t.result.Spans) > 0 && t.result.Spans[0].Start == right.Offset
}

// lose records that an output no longer exists.
func (c *Coordinator) lose(s *stage, out *output) {
	out.holder, c.anyLost = nil, true
	s.moved()
}

// reset discards everything that a task has done.
func (c *Coordinator) reset(s *stage, index int) {
	t := &s.tasks[index]
	if t.done {
		s.remaining++
	}
	for k := range t.outputs {
		s.discardOutput(index, &t.outputs[k])
	}
	t.done, t.result, t.outputs = false, nil, nil
	c.endReplay()
	c.markStaleRounds(s)
	for len(t.running) > 0 {
		c.abandon(t.running[0])
	}
	s.moved()
}

// recount rebuilds the slice's counts from the results that are still valid.
func (c *Coordinator) recount() {
	for _, sl := range c.slices {
		sl.division.Reset()
	}
	for _, s := range c.stages {
		for i := range s.tasks {
			if result := s.tasks[i].result; result != nil {
				s.slice.division.Add(result)
			}
		}
	}
}

// recover restores the invariant that every lost output that an unfinished task reads belongs to a task that is
// unfinished too. A lost output that nothing reads stays lost.
//
// Repeating a task of a volatile stage may give other rows. Such a task therefore loses all its outputs and counts,
// and so does every task that has read from it, directly or not. Those tasks may need more lost outputs in turn.
func (c *Coordinator) recover() {
	if !c.anyLost {
		return
	}
	discarded := false
	for c.reviveProducers() {
		c.resetReaders()
		discarded = true
	}
	if discarded {
		c.retireStaleRounds()
		c.recount()
	}
	for _, s := range c.stages {
		if s.remaining > 0 {
			c.requeue(s)
		}
	}
}

// reviveProducers makes the tasks whose lost outputs are needed run again. It reports whether it reset any of them.
func (c *Coordinator) reviveProducers() (reset bool) {
	for n := len(c.stages) - 1; n >= 0; n-- {
		seen := map[Part]bool{}
		c.eachPart(c.stages[n], func(reader int, p Part) {
			if c.stages[n].tasks[reader].done || seen[p] {
				return
			}
			seen[p] = true
			s := c.stages[p.Stage]
			for i := p.From; i < p.To; i++ {
				producer := &s.tasks[i]
				switch out := producer.output(p.Channel); {
				case out == nil || out.holder != nil || !producer.done:
				case s.volatile:
					c.reset(s, i)
					reset = true
				default:
					producer.done, s.remaining = false, s.remaining+1
				}
			}
		})
	}
	return reset
}

// resetReaders resets every task that has read, or is reading, from a task without a result.
func (c *Coordinator) resetReaders() {
	// missing[n][i] is the number of tasks before i in stage n that have no result.
	missing := make([][]int, len(c.stages))
	for n, s := range c.stages {
		c.eachPart(s, func(reader int, p Part) {
			t := &s.tasks[reader]
			if before := missing[p.Stage]; before[p.To] > before[p.From] && (t.result != nil || len(t.running) > 0) {
				c.reset(s, reader)
			}
		})
		missing[n] = make([]int, len(s.tasks)+1)
		for i := range s.tasks {
			if missing[n][i+1] = missing[n][i]; s.tasks[i].result == nil {
				missing[n][i+1]++
			}
		}
	}
}

func (c *Coordinator) eachPart(s *stage, f func(reader int, p Part)) {
	for i := range s.tasks {
		for _, in := range s.tasks[i].inputs {
			for _, p := range in.Parts {
				f(i, p)
			}
		}
	}
}
