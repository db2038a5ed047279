package tasks

import (
	"slices"

	"github.com/runink/runink/pipeline/engine/shuffle"
)

// A successor plans the run from its beginning, with the listings and decisions in the journal. If it arrives at the
// same tasks for a stage as its predecessor did, it adopts their results, and so plans the next stage alike too.
//
// The replay ends at the first stage that differs or is unfinished, or at its follower, before any task has run. No adopted
// result can therefore depend on one that has been replaced. Outputs that no survivor holds are lost, as if with their worker.

// past is what a coordinator has inherited. It is zero once the replay has ended.
type past struct {
	journal
	holders map[shuffle.ID][]*member // of the outputs that have not been adopted
}

func (c *Coordinator) endReplay() {
	for id, holders := range c.past.holders {
		for i := 0; i < len(holders) && id.Stage != journalStage; i++ {
			holders[i].discard(id, c.shuffleTaskBytes()) // Its size is not known.
		}
	}
	c.past = past{}
}

// decide is for a value that affects the next stages, and depends on more than the results of the earlier ones. It
// returns the predecessor's value, if there is one.
func (c *Coordinator) decide(value int) int {
	if next := c.past.Stages[len(c.stages)]; next != nil && len(c.decisions) < len(next.Decisions) {
		value = next.Decisions[len(c.decisions)]
	}
	c.decisions = append(c.decisions, value)
	return value
}

// adopt gives a new stage its header, and the results that the journal has for it.
func (c *Coordinator) adopt(s *stage) error {
	if !c.cfg.SavesWork {
		return nil
	}
	digest, err := s.planDigest()
	if err != nil {
		return err
	}
	s.header = stageHeader{Plan: digest, Decisions: c.decisions}
	c.decisions = nil
	old := c.past.Stages[s.number]
	if old == nil || old.Plan != digest {
		if old != nil {
			c.cfg.Log.Info("the stages from here on are repeated, because their tasks have changed", "stage", s.number+1)
		}
		c.endReplay()
		return nil
	}
	for _, k := range old.Cuts {
		c.applyCut(s, k)
	}
	for i := range s.tasks {
		if r := old.Tasks[i]; r != nil && c.past.isWorthAdopting(s, i, r) {
			c.adoptTask(s, i, r)
		}
	}
	if !s.isFeeder && (s.remaining > 0 || s.feeder != nil && s.feeder.remaining > 0) {
		c.endReplay()
	}
	return nil
}

// isWorthAdopting is false for a volatile task that has lost records which the coordinator had collected. Repeating it at
// the end of the run would also repeat every task that has read from it by then.
func (p *past) isWorthAdopting(s *stage, index int, r *taskRecord) bool {
	isLost := func(o outputRecord) bool { return o.IsKept && p.holders[o.id(s.number, index)] == nil }
	return !s.volatile || !slices.ContainsFunc(r.Outputs, isLost)
}

func (c *Coordinator) adoptTask(s *stage, index int, r *taskRecord) {
	t := &s.tasks[index]
	t.done, t.record, t.attempts = true, r, 1
	s.setResult(t, r.Result)
	s.remaining--
	s.report.Adopted++
	if len(t.Share.Splits) > 0 && t.Share.Splits[0].Start != r.Start {
		t.Share.Splits = slices.Clone(t.Share.Splits)
		t.Share.Splits[0].Start = r.Start
	}
	for _, o := range r.Outputs {
		out := output{channel: o.Channel, attempt: o.Attempt, bytes: o.Bytes}
		switch holders := c.past.holders[o.id(s.number, index)]; {
		case len(holders) == 0:
			c.anyLost = true
		case o.IsKept:
			out.holder, out.spare = c.self, &spare{holder: holders[0], isDone: true}
		case holders[0].gone: // It has failed a chore during the replay.
			c.anyLost = true
		default:
			out.holder = holders[0]
			out.holder.holdsUntil = max(out.holder.holdsUntil, c.current, s.slice.lastReader[o.Channel])
		}
		delete(c.past.holders, o.id(s.number, index))
		t.outputs = append(t.outputs, out)
		s.report.ShuffledBytes += o.Bytes
	}
}
