package tasks

import (
	"context"
	"slices"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/engine/shuffle"
)

// add appends a stage whose tasks have been planned.
func (c *Coordinator) add(s *stage) error {
	s.slice, s.position = c.slice, c.current
	s.number, s.remaining, s.began, s.locations = len(c.stages), len(s.tasks), time.Now(), map[engine.Channel]*Locations{}
	s.exclusive = s.exclusive || s.pinned()
	s.volatile = s.volatile || s.exclusive // see engine.RunTask
	for i := range s.tasks {
		s.tasks[i].Index, s.tasks[i].Count = i, len(s.tasks)
		c.numberWriter(s, i)
	}
	c.stages = append(c.stages, s)
	if err := c.adopt(s); err != nil {
		return err
	}
	c.requeue(s)
	c.recover()
	return nil
}

// active returns the stage whose tasks may start, or nil if all stages are complete. It is the earliest incomplete
// stage, so the inputs of its tasks exist. Those of its follower may start too; see stageFor.
func (c *Coordinator) active() *stage {
	for ; c.first < len(c.stages); c.first++ {
		if s := c.stages[c.first]; s.remaining > 0 {
			return s
		}
		c.wake = true
	}
	return nil
}

// maxNarrow is the largest number of outputs in a part that is located in the request itself, and whose holder is
// preferred for the task.
const maxNarrow = 32

// requeue rebuilds the queue of a stage.
func (c *Coordinator) requeue(s *stage) {
	s.retries, s.local, s.next, s.doneBelow = nil, map[*member][]int{}, 0, 0
	c.first, c.wake = min(c.first, s.number), true
	near := c.sameNodeLookup(s.slice)
	for i := range s.tasks {
		t := &s.tasks[i]
		if !t.queued() {
			continue
		}
		if len(t.avoid) > 0 {
			s.retries = append(s.retries, i)
		} else if m := near(c.holderOfMost(t)); m != nil {
			s.local[m] = append(s.local[m], i)
		}
	}
}

// holderOfMost returns the member that holds the largest output of a task's main input. It returns nil if that input
// is spread over many outputs.
func (c *Coordinator) holderOfMost(t *task) (holder *member) {
	if len(t.inputs) == 0 || t.inputs[0].Shared || len(t.inputs[0].Parts) != 1 {
		return nil
	}
	part, most := t.inputs[0].Parts[0], int64(0)
	producer := c.stages[part.Stage]
	if part.To-part.From > maxNarrow || producer.tasks[0].Partitions > 0 {
		return nil
	}
	for i := part.From; i < part.To; i++ {
		if out := producer.tasks[i].output(part.Channel); out != nil && out.bytes > most {
			holder, most = out.holder, out.bytes
		}
	}
	return holder
}

// sameNodeLookup returns a function that finds the process of a slice on a member's node. It returns nil if there is none.
func (c *Coordinator) sameNodeLookup(sl *planSlice) func(*member) *member {
	byNode := map[string]*member{}
	for _, m := range c.usable {
		if m.slice == sl {
			byNode[m.Node()] = m
		}
	}
	return func(m *member) *member {
		if m == nil || m.slice == sl {
			return m
		}
		return byNode[m.Node()]
	}
}

// dispatchAll fills all free slots. Every member first takes the tasks whose input it holds. The homes come last,
// because they have other work too.
func (c *Coordinator) dispatchAll() {
	c.active()
	c.wake = false
	for _, steal := range []bool{false, true} {
		for _, m := range slices.Backward(c.usable) {
			c.fill(m, steal)
		}
	}
}

// maxMemberFailures is the number of consecutive failures after which a worker gets no more tasks, for example
// because its disk is full. It still serves its outputs.
const maxMemberFailures = 3

func (c *Coordinator) accepts(m *member, s *stage) bool {
	if s.storesParts && !m.Description.StoresParts {
		return false
	}
	return !m.gone && !s.isExpired && m.slice == s.slice && (m.isHome() || !s.pinned() && m.failures < maxMemberFailures)
}

// suits reports whether m accepts a task, and no earlier failure has made the task avoid m.
func (c *Coordinator) suits(m *member, s *stage, index int) bool {
	return c.accepts(m, s) && !slices.Contains(s.tasks[index].avoid, m)
}

func (m *member) hasRoomFor(s *stage) bool {
	return m.used == 0 || !s.exclusive && m.used < m.Description.Slots
}

// fill starts tasks on a member until it is busy. Unless steal is true, it takes only those whose input it holds.
func (c *Coordinator) fill(m *member, steal bool) {
	if m.garbage.isDeleting && c.sweeping.isShortOfSpace {
		return
	}
	for s := c.stageFor(m); s != nil && c.accepts(m, s) && m.hasRoomFor(s) && !c.mustWait(s) && c.mayConnect(m, s); {
		i := c.pick(s, m, steal)
		if i < 0 {
			return
		}
		c.start(s, i, m)
	}
}

// pick removes a task for m from the queue, and returns its index or -1.
func (c *Coordinator) pick(s *stage, m *member, steal bool) int {
	end := c.windowEnd(s)
	if c.failed != nil && c.failed.stage == s { // Only an earlier task can change which error is reported.
		end = c.failed.index
	}
	s.retries = slices.DeleteFunc(s.retries, func(i int) bool { return !s.tasks[i].queued() })
	for _, i := range s.retries {
		// A task goes to a member that it avoids only if no other member can take it, now or after connecting.
		better := func(other *member) bool { return c.suits(other, s, i) }
		if i < end && c.isReady(s, i) && (better(m) || !slices.ContainsFunc(c.usable, better) && (c.connecting == 0 || s.pinned())) {
			return i
		}
	}
	fresh := func(i int) bool { return i < end && s.tasks[i].queued() && len(s.tasks[i].avoid) == 0 }
	for len(s.local[m]) > 0 && s.local[m][0] < end {
		i := s.local[m][0]
		if s.local[m] = s.local[m][1:]; fresh(i) && c.isReady(s, i) {
			return i
		}
	}
	for ; steal && s.next < end; s.next++ {
		if !fresh(s.next) {
			continue
		}
		if c.isReady(s, s.next) {
			return s.next
		}
		break
	}
	return -1
}

// start starts an attempt of a task on a member.
func (c *Coordinator) start(s *stage, index int, m *member) {
	c.narrow(s, index)
	t := &s.tasks[index]
	ctx, cancel := context.WithCancel(c.ctx)
	a := &attempt{stage: s, index: index, number: max(t.attempts, c.attemptBase()) + 1, member: m, slots: 1, began: time.Now(), cancel: cancel, repeat: t.attempts > 0 && len(t.running) == 0}
	if s.exclusive {
		a.slots = m.Description.Slots
	}
	if a.repeat {
		s.report.Retries++
	}
	c.enlist(a)
	t.attempts, t.running, m.used, m.attempts[a] = a.number, append(t.running, a), m.used+a.slots, true
	s.running++
	req := &Request{
		Stage: s.number, Attempt: a.number, Task: t.Task, Inputs: c.located(t.inputs), SourceBytes: s.slice.division.SourceBytes,
		Source: s.source, Listed: s.listed, Exclusive: s.exclusive, ModelRequests: a.requests, Epoch: c.self.Epoch,
	}
	delay := c.cfg.TimeScale.Apply(t.outage.delay())
	copySmall, copyAny := c.copiedBytes < maxCopiedBytes, m != c.self && t.result == nil
	c.call(func() func() {
		defer cancel()
		o := outcome{err: retry.Sleep(ctx, delay)}
		if o.err == nil {
			o.Response, o.err = m.client.Run(ctx, req, func() { a.executing.Store(true) })
		}
		if o.err == nil {
			a.executing.Store(false)
		}
		if o.err == nil && o.Result != nil && copyAny {
			c.copyOutputs(ctx, m, req, &o, copySmall)
		}
		if o.err == nil && o.Failure != nil && o.Failure.Lost != nil && o.Failure.Lost.Unreachable {
			o.holderAnswers = c.answers(ctx, o.Failure.Lost.Holder)
		}
		return func() { c.finish(a, &o) }
	})
}

// located returns inputs with their current versions and, for the narrow parts, their locations.
func (c *Coordinator) located(inputs []Input) []Input {
	inputs = slices.Clone(inputs)
	for i := range inputs {
		inputs[i].Parts = slices.Clone(inputs[i].Parts)
		for k := range inputs[i].Parts {
			p := &inputs[i].Parts[k]
			s := c.stages[p.Stage]
			if p.Version = s.version; p.To-p.From <= maxNarrow {
				p.Locations = s.locate(p.Channel, p.From, p.To)
			}
		}
	}
	return inputs
}

// outcome is the end of an attempt.
type outcome struct {
	*Response
	err    error        // the member did not respond
	copied []shuffle.ID // the outputs that the coordinator now holds too
	// holderAnswers is true if the coordinator can reach a process that the task could not.
	holderAnswers bool
}

// The coordinator copies small outputs, because that is cheaper than computing them again if their worker is lost.
const (
	smallOutput    = 64 << 10
	maxCopiedBytes = 256 << 20
)

// copyOutputs copies the outputs that the coordinator keeps from a worker, and the small outputs too if small is true.
// It runs outside the coordinator's goroutine.
func (c *Coordinator) copyOutputs(ctx context.Context, m *member, req *Request, o *outcome, small bool) {
	for channel, size := range o.Bytes {
		kind := engine.Channel(channel).Kind()
		unpartitioned := req.Task.Kind == engine.TaskRun && kind != engine.ChannelMatched && kind != engine.ChannelRecords && kind != engine.ChannelPieces &&
			!slices.Contains(o.Result.Bucketed, engine.Channel(channel))
		if c.keeps(m.slice, engine.Channel(channel), size) || small && size <= min(smallOutput, c.cfg.TaskBytes/64) && unpartitioned {
			o.copied = append(o.copied, shuffle.ID{Stage: int32(req.Stage), Task: int32(req.Task.Index), Attempt: int32(req.Attempt), Channel: int32(channel)})
			o.RemoteBytes += size
		}
	}
	if len(o.copied) == 0 {
		return
	}
	if err := c.local.copyFrom(ctx, m.Peer, o.copied); err != nil {
		o.Response = &Response{Failure: failureOf(errs.Wrap("copy a task's output to the coordinator", err), []Peer{m.Peer})}
		if lost := o.Failure.Lost; lost != nil && lost.Unreachable {
			o.err = err
		}
		o.Failure.Lost = nil
	}
}

// probeTimeout is how long a process may take to show that it is reachable, before the time scale is applied.
const probeTimeout = 2 * time.Second

func (c *Coordinator) answers(ctx context.Context, p Peer) bool {
	ctx, cancel := c.cfg.Pauses.WithTimeout(ctx, c.cfg.TimeScale.Apply(probeTimeout))
	defer cancel()
	_, err := c.local.client(p).Describe(ctx)
	return err == nil
}

// abandon cancels an attempt, whose task may then be started again. Its slots stay in use until it has ended.
func (c *Coordinator) abandon(a *attempt) {
	if a.abandoned {
		return
	}
	a.abandoned = true
	a.cancel()
	t := a.task()
	t.running = slices.DeleteFunc(t.running, func(other *attempt) bool { return other == a })
	if t.queued() && !slices.Contains(a.stage.retries, a.index) {
		a.stage.retries, c.wake = append(a.stage.retries, a.index), true
	}
}

// finish handles the end of an attempt.
func (c *Coordinator) finish(a *attempt, o *outcome) {
	m, took := a.member, time.Since(a.began)
	m.used, m.idleSince = m.used-a.slots, time.Now()
	a.stage.running--
	c.wake = c.wake || a.stage.maxRunning > 0 // The connection may go to another member.
	c.wake = c.wake || a.stage.isFeeder
	switch {
	case a.abandoned:
	case o.err != nil:
		c.memberFailed(a, o.err)
	case o.Failure != nil:
		c.abandon(a)
		c.attemptFailed(a, o)
	default:
		c.complete(a, o, took)
	}
	c.discardUnused(a, o)
	delete(m.attempts, a)
	c.fill(m, !c.wake)
}

// complete records the first successful attempt of a task, and cancels the others.
func (c *Coordinator) complete(a *attempt, o *outcome, took time.Duration) {
	s, t, m := a.stage, a.task(), a.member
	t.done, t.outage, s.remaining, m.failures = true, outage{}, s.remaining-1, 0
	for len(t.running) > 0 {
		c.abandon(t.running[0])
	}
	if t.result == nil {
		s.setResult(t, o.Result)
	}
	t.outputs = slices.DeleteFunc(t.outputs, func(out output) bool { return out.holder == nil })
	for channel, size := range o.Bytes {
		out := output{channel: engine.Channel(channel), attempt: int32(a.number), bytes: size, holder: m}
		if t.output(out.channel) != nil {
			continue
		}
		if slices.ContainsFunc(o.copied, func(id shuffle.ID) bool { return id.Channel == int32(channel) }) {
			out.holder = c.self
			if !m.isHome() {
				out.spare = &spare{holder: m, isDone: true}
			}
			c.copiedBytes += size
		}
		out.holder.holdsUntil = max(out.holder.holdsUntil, c.current, s.position, s.slice.lastReader[out.channel])
		t.outputs, s.report.ShuffledBytes = append(t.outputs, out), s.report.ShuffledBytes+size
	}
	t.record = c.recordOf(s, t)
	if !s.ended.IsZero() {
		s.moved()
	}
	m.work.Tasks, m.work.BusyMicros = m.work.Tasks+1, m.work.BusyMicros+took.Microseconds()
	if a.repeat {
		m.work.RepeatedMicros += took.Microseconds()
	}
	s.busy, s.timed, s.report.RemoteBytes = s.busy+took, s.timed+1, s.report.RemoteBytes+o.RemoteBytes
	s.report.MaxTaskMicros = max(s.report.MaxTaskMicros, took.Microseconds())
}

// A task is slow if it has run slowFactor times as long as the mean of its stage, plus slowMargin.
const (
	slowFactor = 3
	slowMargin = 500 * time.Millisecond
)

// speculate gives slow tasks a second attempt on idle members, once half of their stage is done. It skips steps with
// effects outside the run, and paced stages, whose tasks differ in size.
func (c *Coordinator) speculate() {
	s := c.active()
	if s == nil || s.timed == 0 || 2*s.remaining > len(s.tasks) || c.failed != nil || s.slice.pool.HasEffects || s.pace != nil {
		return
	}
	limit := slowFactor*s.busy/time.Duration(s.timed) + c.cfg.TimeScale.Apply(slowMargin)
	for _, slow := range c.usable {
		for a := range slow.attempts {
			if t := a.task(); a.stage != s || a.abandoned || len(t.running) > 1 || t.outage.attempts > 0 || time.Since(a.began) < limit {
				continue
			}
			i := slices.IndexFunc(c.usable, func(m *member) bool {
				return m != slow && c.suits(m, s, a.index) && m.hasRoomFor(s) && c.mayConnect(m, s)
			})
			if i < 0 {
				break
			}
			s.report.Speculative++
			c.start(s, a.index, c.usable[i])
		}
	}
}
