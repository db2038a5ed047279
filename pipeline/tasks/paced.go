package tasks

import (
	"slices"
	"time"

	"github.com/runink/runink/pipeline/engine/shuffle"
)

// The size of its input says nothing about how long a step of user code takes. A paced stage therefore creates its
// tasks while it runs. Its last task stands for all remaining rows. When that task starts, it keeps as many rows as
// the measured times suggest, and leaves the others to a new last task.
//
// The first tasks are tiny, and grow quickly. Each then takes a fraction of the remaining work, so that all workers
// finish together (guided self-scheduling: Polychronopoulos and Kuck, 1987).

const (
	// A task should be long enough to hide its overhead, and short enough to be repeated or moved at little cost.
	minTaskTime = 500 * time.Millisecond
	maxTaskTime = 30 * time.Second
	// taskGrowth limits a task's rows, as a multiple of the largest finished task. taskShrinkage is the same for the
	// last tasks, because a call of a model has a latency that fewer rows do not shorten.
	taskGrowth    = 4
	taskShrinkage = 16
	// expectedSlots is the least number of slots among which the work is divided, because workers may still arrive.
	expectedSlots = 8
	// maxRowRanges limits the tasks that end within an output of the previous stage.
	maxRowRanges = 10_000
)

// pace is the state of a paced stage.
type pace struct {
	last     int // the task that stands for the remaining rows, or -1
	maxTasks int // see engine.Task.Count
	ranges   int // tasks that end within an output
	minRows  int64
	rowsLeft int64 // only an estimate, because a repeated task may write other rows

	unmeasured map[int]int64 // the rows of the tasks that have started but not finished, by index
	rowTime    float64       // nanoseconds for each row, in the largest of the tasks that finished last
	mostRows   int64         // of a finished task
}

func (c *Coordinator) newPace(rows dataset, minRows int64) *pace {
	p := &pace{maxTasks: maxRowRanges, minRows: minRows, rowsLeft: c.sizeOf(rows).Rows, unmeasured: map[int]int64{}}
	for _, part := range rows {
		p.maxTasks += part.To - part.From
	}
	return p
}

// measure takes note of the tasks that have finished. Their busy time does not include loading a model.
func (p *pace) measure(s *stage) {
	var most int64
	for index, rows := range p.unmeasured {
		result := s.tasks[index].result
		if result == nil {
			continue
		}
		delete(p.unmeasured, index)
		if rows <= most {
			continue
		}
		var busy time.Duration
		for _, b := range result.Blocks {
			busy += b.Busy
		}
		most, p.rowTime = rows, float64(max(busy, 1))/float64(rows)
	}
	p.mostRows = max(p.mostRows, most)
}

// taskRows returns the number of rows for the next task.
func (p *pace) taskRows(slots int) int64 {
	least := max(p.minRows, p.mostRows/taskShrinkage, p.rowsLeft/int64(max(maxRowRanges-p.ranges, 1)))
	if p.mostRows == 0 {
		return least
	}
	share := float64(p.rowsLeft) * p.rowTime / float64(2*max(slots, expectedSlots))
	target := min(max(share, float64(minTaskTime)), float64(maxTaskTime))
	return max(least, min(int64(target/p.rowTime), taskGrowth*p.mostRows))
}

// backlog returns the number of tasks that the remaining rows are worth. It returns unmeasured, or less, until a task
// has finished.
func (p *pace) backlog(unmeasured int) int {
	tasks := int64(unmeasured)
	if p.mostRows > 0 {
		tasks = int64(float64(p.rowsLeft) * p.rowTime / float64(minTaskTime))
	}
	return int(min(tasks, p.rowsLeft/p.minRows, maxTasks))
}

// narrow gives a task that is about to start its own rows, if it stands for all remaining rows of a paced stage.
func (c *Coordinator) narrow(s *stage, index int) {
	p := s.pace
	if p == nil || p.last != index {
		return
	}
	p.measure(s)
	slots := 0
	for _, m := range c.poolOf(s.slice) {
		slots += m.Description.Slots
	}
	own, rest, rows := c.takeRows(s, p.taskRows(slots), p.ranges < maxRowRanges)
	c.applyCut(s, cut{own, rest, rows})
}

// cut is a result of takeRows.
type cut struct {
	Own, Rest Input
	Rows      int64
}

// applyCut divides the task that stands for the remaining rows of a paced stage.
func (c *Coordinator) applyCut(s *stage, k cut) {
	s.newCuts = append(s.newCuts, k)
	p, index := s.pace, s.pace.last
	t := &s.tasks[index]
	t.Index, t.Count, t.inputs[0] = index, p.maxTasks, k.Own
	p.last, p.unmeasured[index], p.rowsLeft = -1, k.Rows, max(p.rowsLeft-k.Rows, 0)
	if k.Own.Rows.To > 0 {
		p.ranges++
	}
	if len(k.Rest.Parts) == 0 {
		p.rowsLeft = 0
		return
	}
	next := task{Task: t.Task, inputs: slices.Clone(t.inputs)}
	next.inputs[0] = k.Rest
	s.tasks = append(s.tasks, next)
	c.numberWriter(s, index+1)
	s.remaining++
	p.last = index + 1
	if s.follower != nil {
		s.follower.extendRest()
	} else if s.feeder != nil { // The cut may come from the journal.
		s.extendRest()
	}
}

// takeRows divides the remaining rows of a stage into about the wanted number of leading rows, and the rest.
//
// The leading rows are either whole outputs, or a range of one output. The last range of an output has no end. Each
// row therefore belongs to one task, even if the output is replaced by one of another length.
func (c *Coordinator) takeRows(s *stage, wanted int64, mayCut bool) (own, rest Input, rows int64) {
	in := *s.rest()
	part := in.Parts[0]
	end := s.readyPart(part).To
	sizeOf := func(task int) shuffle.Size { return c.stages[part.Stage].tasks[task].result.Sizes[part.Channel] }
	taken := part
	taken.To = part.From + 1
	size := sizeOf(part.From)
	size.Rows = max(size.Rows-in.Rows.From, 0)
	own, rest = in, in
	if mayCut && size.Rows > wanted {
		own.Parts, own.Rows.To = dataset{taken}, in.Rows.From+wanted
		rest.Rows.From = own.Rows.To
		return own, rest, wanted
	}
	for in.Rows.From == 0 && taken.To < end && size.Bytes < c.shuffleTaskBytes() && size.Rows+sizeOf(taken.To).Rows <= wanted {
		size = size.Plus(sizeOf(taken.To))
		taken.To++
	}
	own.Parts = dataset{taken}
	rest.Parts, rest.Rows = slices.Clone(in.Parts), shuffle.RowRange{}
	if rest.Parts[0].From = taken.To; taken.To == part.To {
		rest.Parts = rest.Parts[1:]
	}
	return own, rest, size.Rows
}
