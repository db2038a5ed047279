package tasks

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/internal/slicechan"
	"github.com/runink/runink/internal/slicesx"
)

// Both durations are multiplied by the time scale.
const (
	// connectTimeout is how long a new worker may take to answer.
	connectTimeout = 20 * time.Second
	// idleTimeout is how long a worker that nothing needs is kept for the next stage.
	idleTimeout = 5 * time.Second
)

func (c *Coordinator) addMember(p Peer, client Client) *member {
	if c.work[p.Slice] == nil {
		c.work[p.Slice] = &slicechan.SliceWork{Slice: p.Slice}
	}
	m := &member{Peer: p, client: client, attempts: map[*attempt]bool{}, holdsUntil: -1, work: c.work[p.Slice]}
	c.members[p] = m
	return m
}

func (c *Coordinator) latestList() []Peer {
	c.listMu.Lock()
	defer c.listMu.Unlock()
	return c.list
}

// updateMembers applies the latest list of workers.
func (c *Coordinator) updateMembers() {
	listed := map[Peer]bool{}
	for _, p := range c.latestList() {
		if listed[p] = true; c.members[p] == nil {
			c.connect(c.addMember(p, c.local.client(p)))
		}
	}
	var stopped []*member
	for p, m := range c.members {
		if !listed[p] && !m.gone && !m.isHome() {
			stopped = append(stopped, m)
		}
	}
	c.drop(errors.New("its slice has stopped"), stopped...)
}

// describe waits until a member answers.
func (c *Coordinator) describe(ctx context.Context, m *member, timeout time.Duration) (Description, error) {
	ctx, cancel := c.cfg.Pauses.WithTimeout(ctx, c.cfg.TimeScale.Apply(timeout))
	defer cancel()
	d, err := m.client.Describe(ctx)
	for backoff := retry.Exponential(10*time.Millisecond, time.Second); err != nil && backoff.Wait(ctx) == nil; {
		d, err = m.client.Describe(ctx)
	}
	if err == nil && d.Protocol != protocol {
		err = fmt.Errorf("its engine speaks version %d of the task protocol, not %d", d.Protocol, protocol)
	}
	d.Slots = max(d.Slots, 1)
	return d, err
}

// describeWorker is like describe, but fails if the run cannot use the worker.
func (c *Coordinator) describeWorker(ctx context.Context, m *member) (Description, error) {
	d, err := c.describe(ctx, m, connectTimeout)
	if err == nil && c.sliceNamed(d.Slice) == nil {
		err = fmt.Errorf("it runs the unknown slice %q", d.Slice)
	}
	return d, err
}

func (c *Coordinator) sliceNamed(name string) *planSlice {
	return slicesx.First(c.slices, func(sl *planSlice) bool { return sl.name == name })
}

// admit makes a worker usable.
func (c *Coordinator) admit(m *member, d Description) {
	m.Description, m.slice, m.idleSince = d, c.sliceNamed(d.Slice), time.Now()
	c.usable = append(c.usable, m)
}

// connect admits a worker once it answers.
func (c *Coordinator) connect(m *member) {
	c.connecting++
	c.call(func() func() {
		d, err := c.describeWorker(c.ctx, m)
		return func() {
			if c.connecting--; c.connecting == 0 {
				c.wake = true // Retries may have been waiting for a more suitable worker.
			}
			if err != nil {
				c.drop(err, m)
			} else if !m.gone {
				c.admit(m, d)
				c.fill(m, true)
			}
		}
	})
}

// drop stops using workers, and repeats the work that is lost with them.
func (c *Coordinator) drop(cause error, members ...*member) {
	members = slices.DeleteFunc(members, func(m *member) bool { return m.gone })
	if len(members) == 0 {
		return
	}
	for _, m := range members {
		if m.isHome() {
			c.homeErr = errHomeLost(m, cause)
		}
		c.cfg.Log.Info("a worker has left the run", "worker", m.Slice, "epoch", m.Epoch, "cause", cause)
		m.gone = true
		for a := range m.attempts {
			c.abandon(a)
		}
	}
	c.usable = slices.DeleteFunc(c.usable, func(m *member) bool { return m.gone })
	for _, s := range c.stages {
		for i := range s.tasks {
			for k := range s.tasks[i].outputs {
				if out := &s.tasks[i].outputs[k]; out.holder != nil && out.holder.gone {
					c.lose(s, out)
				}
			}
		}
	}
	c.recover()
}

// wanted returns the number of workers that the known tasks can keep busy, and the slices that need none.
func (c *Coordinator) wanted() (want int, idle []string) {
	ahead := map[*planSlice]int{} // in slots
	for _, s := range c.stages[c.first:] {
		ahead[s.slice] += slotsFor(s)
	}
	for _, sl := range c.slices {
		for _, shares := range sl.shares { // the sources that have not started
			ahead[sl] = max(ahead[sl], len(shares))
		}
		if ended := sl.last < c.current && ahead[sl] == 0; ended || sl.whole() || sl.hasGPUs && sl.first > c.current && sl.early == nil {
			idle = append(idle, sl.name)
			continue
		}
		want = max(want, sl.workersFor(ahead[sl]))
		if sl.first > c.current && sl.early == nil { // It probably needs as many as the slices that send it rows.
			want = max(want, c.peakWant)
		}
	}
	c.peakWant = max(c.peakWant, want)
	return min(want, slicechan.MaxWorkers/len(c.slices)), idle
}

// FirstWant returns the number of workers that a coordinator with the given threads can ask for before it has listed its
// sources, so that they start meanwhile. Only a large input can have resized a plan of one slice with built-in steps.
func FirstWant(p *plan.Plan, threads int) int {
	planned, _ := p.TaskSlices()
	if len(planned) != 1 {
		return 0
	}
	sl := &planSlice{}
	sl.describePool(p, planned[0])
	if sl.runsUserCode || sl.usesLLM || sl.hasGPUs || sl.pool.Size > 0 {
		return 0
	}
	return (min(sourceTasksPerSlot*threads, slicechan.MinTasks*smallestShare) - 1) / threads
}

// releaseIdle gives up the workers that have neither work nor outputs that a later stage reads.
func (c *Coordinator) releaseIdle() {
	want, idleSlices := c.wanted()
	workers, count := c.usable[len(c.slices):], map[*planSlice]int{}
	for _, m := range workers {
		count[m.slice]++
	}
	var idle []*member
	for _, m := range slices.Backward(workers) {
		unused := slices.Contains(idleSlices, m.slice.name) || count[m.slice] > want && time.Since(m.idleSince) > c.cfg.TimeScale.Apply(idleTimeout)
		if m.used == 0 && m.holdsUntil < c.current && len(m.unclosed) == 0 && !m.inheritsSteps && !c.holdsSavedWork(m) && unused {
			idle = append(idle, m)
			count[m.slice]--
		}
	}
	c.drop(errors.New("it is idle"), idle...)
}
