package tasks

import (
	"slices"
	"time"

	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/engine/shuffle"
)

// The coordinator and the other homes end together, and their workers remain. The workers therefore get copies of the
// journal, and a spare of each output that a home holds. Both are made in the background, and are best effort: a
// successor repeats the tasks whose records or outputs it does not find.

const (
	// A run saves nothing before saveAfter, because a short run is cheaper to repeat. Both durations are multiplied by
	// the time scale.
	saveAfter    = 5 * time.Second
	saveInterval = 500 * time.Millisecond

	journalCopies = 2
	// maxCopyIDs limits the size of a request.
	maxCopyIDs = 4096
	// maxDisklessSpares limits the bytes of spares that a worker keeps in its memory.
	maxDisklessSpares = 4 << 20
)

// saving is the coordinator's progress in saving its work.
type saving struct {
	due   time.Time
	pages int
	// hasFailed is true if a page could not be written. No later page may follow the gap.
	hasFailed bool
}

// savedOn describes what a worker keeps for a successor.
type savedOn struct {
	journal, spares copier
	pages           int
	keepsJournal    bool
	// spareBytes counts all spares that it was asked to copy, and neededBytes those that the run has yet to read.
	spareBytes, neededBytes int64
}

// copier is a sequence of calls of Client.Copy on one worker.
type copier struct {
	isBusy   bool
	failures int // consecutive
}

func (k *copier) works() bool { return k.failures < maxMemberFailures }

// holdsSavedWork reports whether an idle worker is worth keeping. A few spares are cheaper to copy again, and GPUs are
// too scarce.
func (c *Coordinator) holdsSavedWork(m *member) bool {
	return (m.saved.keepsJournal || m.saved.neededBytes > c.cfg.TaskBytes) && !m.slice.hasGPUs
}

// save extends the journal and starts copies, if that is due. It must be called between events.
func (c *Coordinator) save() {
	if !c.cfg.SavesWork || c.saving.hasFailed || !c.cfg.SavesAtOnce && time.Now().Before(c.saving.due) {
		return
	}
	c.saving.due = time.Now().Add(c.cfg.TimeScale.Apply(saveInterval))
	workers := slices.Clone(c.usable[len(c.slices):])
	slices.SortStableFunc(workers, func(a, b *member) int { return c.riskOf(a) - c.riskOf(b) })
	if len(workers) > 0 {
		c.extendJournal()
		c.copyJournal(workers)
		c.copySpares(workers)
	}
	c.countSaved(workers)
}

// riskOf ranks a worker by how likely it is to be gone when a successor needs it.
func (c *Coordinator) riskOf(m *member) (risk int) {
	if m.Node() == c.self.Node() {
		risk += 2
	}
	if m.slice.hasGPUs {
		risk++
	}
	return risk
}

func (c *Coordinator) extendJournal() {
	page := c.nextPage()
	if len(page.Stages) == 0 {
		return
	}
	if err := c.local.writePage(pageID(c.self.Epoch, c.saving.pages), page); err != nil {
		c.cfg.Log.Warn("cannot write the journal, so a restart would repeat the tasks from here on", "error", err)
		c.saving.hasFailed = true
		return
	}
	c.saving.pages++
}

// copyJournal sends the first workers the pages that they lack.
func (c *Coordinator) copyJournal(workers []*member) {
	copies := 0
	for _, m := range workers {
		on := &m.saved
		on.keepsJournal = copies < journalCopies && on.journal.works()
		if !on.keepsJournal {
			continue
		}
		copies++
		if on.journal.isBusy || on.pages == c.saving.pages {
			continue
		}
		var ids []shuffle.ID
		for number := on.pages; number < min(c.saving.pages, on.pages+maxCopyIDs); number++ {
			ids = append(ids, pageID(c.self.Epoch, number))
		}
		c.startCopy(m, &on.journal, &Copies{From: c.self.Peer, Outputs: ids}, func(ok bool) {
			if ok {
				on.pages += len(ids)
			}
		})
	}
}

// spare is the copy of a home's output on a worker.
type spare struct {
	holder *member // nil if the copy has failed
	isDone bool
}

func (s *spare) isLost() bool { return s == nil || s.holder == nil || s.holder.gone }

// isUnread reports whether the run will read an output even if nothing fails.
func (c *Coordinator) isUnread(s *stage, out *output) bool {
	return out.channel.Kind() == engine.ChannelOutput || max(s.position, s.slice.lastReader[out.channel]) >= c.current
}

// needsSpare reports whether an output should have a spare. One that only a recovery would read gets no second spare,
// because the spares of released workers would collect on the last ones.
func (c *Coordinator) needsSpare(s *stage, out *output) bool {
	hadOne := out.spare != nil && out.spare.isDone
	return out.holder != nil && out.holder.isHome() && (!hadOne || c.isUnread(s, out))
}

// spareOrder is a call of Client.Copy that is being prepared.
type spareOrder struct {
	Copies
	spare *spare // shared by its outputs
}

// copySpares divides the outputs that lack a spare among the workers.
func (c *Coordinator) copySpares(workers []*member) {
	var orders []*spareOrder
	leastRisk := -1
	for _, m := range workers {
		if leastRisk < 0 && m.saved.spares.works() {
			leastRisk = c.riskOf(m)
		}
		if c.riskOf(m) == leastRisk && m.saved.spares.works() && !m.saved.spares.isBusy {
			orders = append(orders, &spareOrder{spare: &spare{holder: m}})
		}
	}
	for _, s := range c.stages {
		for i := range s.tasks {
			for k := range s.tasks[i].outputs {
				if out := &s.tasks[i].outputs[k]; out.spare.isLost() && c.needsSpare(s, out) {
					orderSpare(orders, out, out.record().id(s.number, i))
				}
			}
		}
	}
	for _, o := range orders {
		if m := o.spare.holder; len(o.Outputs) > 0 {
			c.startCopy(m, &m.saved.spares, &o.Copies, o.spare.finish)
		}
	}
}

func (s *spare) finish(ok bool) {
	s.isDone = ok
	if !ok {
		s.holder = nil
	}
}

// orderSpare adds an output to the order of the worker with the fewest spares, if any order can take it.
func orderSpare(orders []*spareOrder, out *output, id shuffle.ID) {
	var best *spareOrder
	for _, o := range orders {
		m := o.spare.holder
		switch {
		case len(o.Outputs) == maxCopyIDs || len(o.Outputs) > 0 && o.From != out.holder.Peer:
		case m.Description.Diskless && m.saved.spareBytes+out.bytes > maxDisklessSpares:
		case best == nil || m.saved.spareBytes < best.spare.holder.saved.spareBytes:
			best = o
		}
	}
	if best == nil {
		return
	}
	best.From, best.Outputs = out.holder.Peer, append(best.Outputs, id)
	best.spare.holder.saved.spareBytes += out.bytes
	out.spare = best.spare
}

// startCopy has a worker make copies, and calls done as an event.
func (c *Coordinator) startCopy(m *member, k *copier, copies *Copies, done func(ok bool)) {
	k.isBusy = true
	c.call(func() func() {
		failure, err := m.client.Copy(c.ctx, copies)
		if failure != nil {
			err = failure.err("")
		}
		return func() {
			k.isBusy = false
			if err == nil {
				k.failures = 0
			} else if !m.gone {
				k.failures++
				c.cfg.Log.Warn("cannot save finished work on a worker", "worker", m.Slice, "error", err)
			}
			done(err == nil)
		}
	})
}

// savedPages returns the number of the journal's pages that a worker has.
func (c *Coordinator) savedPages() (pages int) {
	for _, m := range c.usable {
		pages = max(pages, m.saved.pages)
	}
	return pages
}

// countSaved updates slicechan.Stage.Saved and savedOn.neededBytes.
func (c *Coordinator) countSaved(workers []*member) {
	pages := c.savedPages()
	for _, m := range workers {
		m.saved.neededBytes = 0
	}
	for _, s := range c.stages {
		s.report.Saved = 0
		for i := range s.tasks {
			t := &s.tasks[i]
			isSaved := t.done && t.journaled != nil && t.page < pages
			for k := range t.outputs {
				switch out := &t.outputs[k]; {
				case !c.needsSpare(s, out):
				case out.spare.isLost() || !out.spare.isDone:
					isSaved = false
				default:
					out.spare.holder.saved.neededBytes += out.bytes
				}
			}
			if isSaved {
				s.report.Saved++
			}
		}
	}
}
