package tasks

import (
	"slices"
	"time"

	"github.com/runink/runink/pipeline/engine"
)

// A costly step at the start of a slice does not wait for the previous slice to end. Its paced stage is the follower of
// that slice's last stage, the feeder, and takes the feeder's outputs in order as they appear. The two have different
// processes, so a CPU step and the GPU step after it work at the same time.
//
// The feeder stays at most a window of tasks ahead. Its next output is always inside the window, so neither stage can wait
// for the other for ever.

// backlogPerSlot is the size of the window, in tasks for each slot of the two pools.
const backlogPerSlot = 2

// await runs a stage of p, together with its follower if it can have one.
func (p *stagePlan) await(s *stage) error {
	next := p.sliceFedBy(s)
	if next == nil {
		return p.Coordinator.await(s)
	}
	s.isFeeder = true
	if err := p.add(s); err != nil {
		return err
	}
	if err := p.addFollower(s, next); err != nil {
		return err
	}
	return p.runUntilDone(s, s.follower)
}

// sliceFedBy returns the slice whose first stage can follow s, or nil.
func (p *stagePlan) sliceFedBy(s *stage) *planSlice {
	number := slices.Index(p.slices, p.slice) + 1
	if !p.isAtLastSegment || p.current != p.slice.last-1 || number == len(p.slices) || !p.mayFeed(s) {
		return nil
	}
	next := p.slices[number]
	if next.whole() || next.early != nil || next.pool.Size == 1 {
		return nil
	}
	info, steps := &next.division.Stages[0], next.division.PooledSteps(0)
	if info.Input.Kind() != engine.ChannelEdge || !slices.Contains(s.writes, info.Input) || len(info.Joins)+len(info.Filtered) > 0 {
		return nil
	}
	if len(steps) == 0 || steps[0].Block != info.Block || !steps[0].Costly || steps[0].Keyed {
		return nil
	}
	return next
}

func (p *stagePlan) mayFeed(s *stage) bool {
	switch {
	case s.pinned():
		return false
	case s.maxRunning > 0: // Waiting would keep the database's snapshot open.
		return false
	case p.slice.hasGPUs: // The follower may need them.
		return false
	case p.slice.division.DelaysEffects(): // Its tasks count only once their steps have been closed.
		return false
	}
	return !s.writesStagedRecords() // A successor would number the writers of the two stages in another order.
}

// addFollower adds the first stage of the next slice.
func (c *Coordinator) addFollower(feeder *stage, next *planSlice) error {
	defer func(sl *planSlice, current int) { c.slice, c.current = sl, current }(c.slice, c.current)
	c.slice, c.current = next, next.first
	info := &next.division.Stages[0]
	p := c.planStage(info, true)
	rows := c.written(info.Input)
	s := p.pooledSegment(*p.pacedStart, replayTasks(info.Block, info.Input, []dataset{rows}))
	s.choice, s.pace = "sizes its tasks by their time, and overlaps the previous stage", c.newPace(rows, p.pacedStart.MinRows)
	if feeder.pace != nil {
		s.pace.maxTasks += feeder.pace.maxTasks - len(feeder.tasks)
	}
	s.feeder, feeder.follower, next.early = feeder, s, p
	if err := c.add(s); err != nil {
		return err
	}
	if feeder.remaining > 0 && s.report.Adopted > 0 { // Some may have read from a task that was not worth adopting.
		c.resetReaders()
		c.recount()
		c.requeue(s)
		c.recover()
	}
	return nil
}

// rest returns the input of the task that stands for the remaining rows of a paced stage, or nil if there is none.
func (s *stage) rest() *Input {
	if s.pace.last < 0 {
		return nil
	}
	return &s.tasks[s.pace.last].inputs[0]
}

// extendRest makes the remaining rows of a follower include the tasks that a paced feeder has added.
func (s *stage) extendRest() {
	if rest := s.rest(); rest != nil {
		rest.Parts = slices.Clone(rest.Parts) // The journal may not have encoded them yet.
		rest.Parts[len(rest.Parts)-1].To = len(s.feeder.tasks)
	}
}

// releaseOutputs passes the leading finished tasks of a feeder to its follower, once it is certain where they start.
func (c *Coordinator) releaseOutputs(s *stage) {
	for s.released < len(s.tasks) && s.tasks[s.released].done && s.tasks[max(s.released-1, 0)].result != nil {
		if _, isRight := s.checkStart(s.released); !isRight {
			c.correctStarts(s, s.released)
			return
		}
		s.released++
	}
	if s.released == len(s.tasks) && s.ended.IsZero() {
		s.ended = time.Now()
	}
}

func (c *Coordinator) windowOf(feeder *stage) (tasks int) {
	for _, m := range c.usable {
		if m.slice == feeder.slice || m.slice == feeder.follower.slice {
			tasks += backlogPerSlot * m.Description.Slots
		}
	}
	return tasks
}

// windowEnd returns the index of the first task of a stage that must wait for a follower.
func (c *Coordinator) windowEnd(s *stage) int {
	if s.follower == nil || s.follower.rest() == nil || c.failed != nil { // A follower's error is reported after the feeder has ended.
		return len(s.tasks)
	}
	taken := 0
	if next := s.follower.rest().Parts[0]; next.Stage == s.number {
		taken = next.From
	}
	return min(taken+c.windowOf(s), len(s.tasks))
}

// readyPart returns the leading outputs of a part that a follower can read now. It returns so few that a request carries
// their locations.
func (s *stage) readyPart(p Part) Part {
	if s.feeder == nil || p.Stage != s.feeder.number {
		return p
	}
	end := min(p.To, s.feeder.released, p.From+maxNarrow)
	p.To = p.From
	for p.To < end && s.feeder.tasks[p.To].done {
		p.To++
	}
	return p
}

// isReady reports whether the inputs of a task exist, provided that all stages before its feeder are complete.
func (c *Coordinator) isReady(s *stage, index int) bool {
	if s.feeder == nil {
		return true
	}
	in := &s.tasks[index].inputs[0]
	part := in.Parts[0]
	ready := s.readyPart(part)
	if ready.To == part.To || index != s.pace.last {
		return ready.To == part.To
	}
	isFull := ready.To-ready.From >= min(maxNarrow, c.windowOf(s.feeder))
	return isFull || ready.To > ready.From && c.sizeOf(dataset{ready}).Rows-in.Rows.From >= s.pace.minRows
}

// stageFor returns the stage whose tasks a member may start, or nil.
func (c *Coordinator) stageFor(m *member) *stage {
	s := c.active()
	if s != nil && s.follower != nil && s.follower.slice == m.slice && (c.failed == nil || c.failed.stage == s.follower) {
		return s.follower
	}
	return s
}
