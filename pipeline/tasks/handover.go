package tasks

import (
	"slices"

	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/engine/shuffle"
)

// Between two slices, the coordinator may move the rows for later slices away from workers. If a move fails, the rows
// stay where they are.

// vacate moves rows from the workers of a slice that has ended to processes without GPUs, so that the workers can be
// released.
func (c *Coordinator) vacate(sl *planSlice) {
	targets := slicesx.Without(c.usable, func(m *member) bool { return m.slice.hasGPUs })
	if len(targets) == 0 {
		return
	}
	moves := map[*member]*member{}
	for i, m := range c.poolOf(sl) {
		moves[m] = targets[i%len(targets)]
		if near := slices.IndexFunc(targets, func(other *member) bool { return other.Node() == m.Node() }); near >= 0 {
			moves[m] = targets[near]
		}
	}
	c.handOver(moves, sl.last+1)
}

// gather moves rows from all workers to the home of a slice that is about to run as one task. Workers are stopped
// whenever other work needs their nodes, and that should not repeat steps that expect to run once.
func (c *Coordinator) gather(sl *planSlice) {
	moves := map[*member]*member{}
	for _, m := range c.usable {
		moves[m] = sl.home
	}
	c.handOver(moves, sl.first)
}

// handOver moves the edges that are read at or after a position from each worker in moves to its target.
func (c *Coordinator) handOver(moves map[*member]*member, position int) {
	var chores []*chore
	for from, to := range moves {
		if edges, _ := c.unreadOn(from, position); !from.isHome() && len(edges) > 0 {
			chores = append(chores, &chore{member: to, From: from.Peer, Outputs: edges})
		}
	}
	c.doChores(chores)
	for _, job := range chores {
		if !job.succeeded() {
			continue
		}
		for _, id := range job.Outputs {
			s := c.stages[id.Stage]
			s.tasks[id.Task].output(engine.Channel(id.Channel)).holder = job.member
			s.moved()
		}
		from := c.members[job.From]
		job.member.holdsUntil = max(job.member.holdsUntil, from.holdsUntil)
		if _, holdsMore := c.unreadOn(from, position); !holdsMore {
			from.holdsUntil = position - 1
		}
	}
}

// unreadOn returns the edges on a process that are read at or after a position. holdsMore is true if the process also
// has records for a sink.
func (c *Coordinator) unreadOn(m *member, position int) (edges []shuffle.ID, holdsMore bool) {
	for _, s := range c.stages {
		for i := range s.tasks {
			for _, out := range s.tasks[i].outputs {
				switch unread := s.slice.lastReader[out.channel] >= position; {
				case out.holder != m:
				case unread && out.channel.Kind() == engine.ChannelEdge:
					edges = append(edges, shuffle.ID{Stage: int32(s.number), Task: int32(i), Attempt: out.attempt, Channel: int32(out.channel)})
				case unread || out.channel.Kind() == engine.ChannelOutput:
					holdsMore = true
				}
			}
		}
	}
	return edges, holdsMore
}
