package tasks

import (
	"slices"
	"time"

	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/engine/shuffle"
)

// An output is kept while a task that may still run reads it. A finished task may run again as long as one of its own
// outputs is kept, and could be lost with a single process. The loss of a worker therefore costs only that worker's files.
//
// Once a task has run out of space, only unfinished tasks count. A later loss then repeats more, but the run needs room
// for little more than one copy of its rows.
//
// A deleted output is a lost one, so recover computes it again if it is needed after all.

// sweepInterval is multiplied by the time scale.
const sweepInterval = 500 * time.Millisecond

// sweeping is the coordinator's state in deleting outputs.
type sweeping struct {
	due            time.Time
	isShortOfSpace bool
}

// garbage holds the outputs that a process is about to delete.
type garbage struct {
	ids        []shuffle.ID
	bytes      int64
	isDeleting bool // earlier ones
}

func (m *member) discard(id shuffle.ID, bytes int64) {
	if m != nil && !m.gone {
		m.garbage.ids, m.garbage.bytes = append(m.garbage.ids, id), m.garbage.bytes+bytes
	}
}

// discardOutput has all copies of an output of the task with the given index deleted.
func (s *stage) discardOutput(index int, out *output) {
	id := out.record().id(s.number, index)
	out.holder.discard(id, out.bytes)
	if out.spare != nil {
		out.spare.holder.discard(id, out.bytes)
	}
	out.holder, out.spare = nil, nil
}

// discardUnused has the outputs of an attempt deleted that its task does not use.
func (c *Coordinator) discardUnused(a *attempt, o *outcome) {
	if o.Response == nil || o.Failure != nil { // See keepPartialWork.
		return
	}
	for channel, bytes := range o.Bytes {
		if out := a.task().output(engine.Channel(channel)); out != nil && int(out.attempt) == a.number {
			continue
		}
		id := shuffle.ID{Stage: int32(a.stage.number), Task: int32(a.index), Attempt: int32(a.number), Channel: int32(channel)}
		a.member.discard(id, bytes)
		if slices.Contains(o.copied, id) {
			c.self.discard(id, bytes)
		}
	}
}

// sweep deletes the outputs that are no longer needed, if that is due. It must be called between events.
func (c *Coordinator) sweep() {
	if !c.cfg.SavesAtOnce && time.Now().Before(c.sweeping.due) {
		return
	}
	c.sweeping.due = time.Now().Add(c.cfg.TimeScale.Apply(sweepInterval))
	c.discardUnneeded()
	for _, m := range c.usable {
		if g := &m.garbage; !g.isDeleting && len(g.ids) > 0 && (g.bytes >= c.shuffleTaskBytes() || c.sweeping.isShortOfSpace) {
			c.startDeleting(m)
		}
	}
}

// makeRoom is called when a task has exhausted a resource of m. It reports whether m will have more space for the next attempt.
func (c *Coordinator) makeRoom(m *member) bool {
	c.sweeping = sweeping{isShortOfSpace: true}
	c.sweep()
	return m.garbage.isDeleting
}

func (c *Coordinator) startDeleting(m *member) {
	req := &Request{Chore: &Chore{Delete: m.garbage.ids}}
	m.garbage = garbage{isDeleting: true}
	c.call(func() func() {
		res, err := m.client.Run(c.ctx, req, func() {})
		if err == nil && res.Failure != nil {
			err = res.Failure.err("")
		}
		return func() {
			m.garbage.isDeleting = false
			c.wake = c.wake || c.sweeping.isShortOfSpace
			if err != nil && !m.gone {
				c.cfg.Log.Warn("cannot delete shuffle files, so they stay until their slice ends", "worker", m.Slice, "error", err)
			}
		}
	})
}

// discardUnneeded visits the readers of each output before its writer.
func (c *Coordinator) discardUnneeded() {
	read, consumed := coverage{}, coverage{}
	savedPages := c.savedPages()
	for _, s := range slices.Backward(c.stages) {
		isRead, isConsumed := read.of(s), consumed.of(s)
		for i := range s.tasks {
			t := &s.tasks[i]
			isExposed := t.done && !c.isSettled(t, savedPages)
			for k := range t.outputs {
				out := &t.outputs[k]
				isCopying := out.spare != nil && !out.spare.isLost() && !out.spare.isDone
				if isRead(out.channel, i) || c.isUnread(s, out) && !isConsumed(out.channel, i) || isCopying {
					isExposed = isExposed || !c.isDurable(out)
				} else if out.holder != nil {
					s.discardOutput(i, out)
					c.anyLost = true
				}
			}
			for k, in := range t.inputs {
				if !t.done || isExposed && !c.sweeping.isShortOfSpace {
					read.add(in.Parts)
				}
				if t.consumes(k) {
					consumed.add(in.Parts)
				}
			}
		}
	}
}

// needsSaving reports whether the work of the homes could outlive them.
func (c *Coordinator) needsSaving() bool { return c.cfg.SavesWork && len(c.usable) > len(c.slices) }

// isDurable reports whether the loss of any one process would leave an output, or else end the whole run.
func (c *Coordinator) isDurable(out *output) bool {
	return out.holder != nil && out.holder.isHome() && (!c.needsSaving() || !out.spare.isLost() && out.spare.isDone)
}

// isSettled reports whether a finished task runs again only if it loses an output.
func (c *Coordinator) isSettled(t *task, savedPages int) bool {
	return c.validRecord(t) != nil && (!c.needsSaving() || t.journaled == t.record && t.page < savedPages)
}

// consumes reports whether no stage after the task's own reads one of its inputs.
func (t *task) consumes(input int) bool {
	switch t.Kind {
	case engine.TaskRun:
		return input == 0 && t.Channel == t.inputs[0].Channel && len(t.Share.Splits) == 0
	case engine.TaskHash:
		return t.Channel.Kind() == engine.ChannelState
	case engine.TaskRange, engine.TaskMerge, engine.TaskSpread:
		return input == 0
	case engine.TaskBounds, engine.TaskLookup, engine.TaskScan:
		return true
	}
	return false
}

// coverage is a set of outputs. It holds the ends of ranges, because each of many tasks may read all outputs of a stage.
// By stage, channel and task, it has the number of ranges that start there, less the number that end there.
type coverage map[int]map[engine.Channel]map[int]int

func (v coverage) add(d dataset) {
	for _, p := range d {
		if v[p.Stage] == nil {
			v[p.Stage] = map[engine.Channel]map[int]int{}
		}
		if v[p.Stage][p.Channel] == nil {
			v[p.Stage][p.Channel] = map[int]int{}
		}
		v[p.Stage][p.Channel][p.From]++
		v[p.Stage][p.Channel][p.To]--
	}
}

// of returns a function that reports whether the set has an output of a stage.
func (v coverage) of(s *stage) func(channel engine.Channel, task int) bool {
	has := map[engine.Channel][]bool{}
	for channel, changes := range v[s.number] {
		has[channel] = make([]bool, len(s.tasks))
		for i, ranges := 0, 0; i < len(s.tasks); i++ {
			ranges += changes[i]
			has[channel][i] = ranges > 0
		}
	}
	return func(channel engine.Channel, task int) bool { return has[channel] != nil && has[channel][task] }
}
