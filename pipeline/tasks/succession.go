package tasks

import (
	"context"
	"io"
	"sync"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/engine/files"
	"github.com/runink/runink/pipeline/engine/shuffle"
)

// A worker outlives its coordinator. The next coordinator takes it over, and learns which outputs it holds.

// term is the part of a worker's state that belongs to one coordinator.
type term struct {
	Succession
	ctx context.Context // done once another coordinator has taken over
	end context.CancelCauseFunc
	// footers knows files by their index, which another listing may change.
	footers files.FooterCache
}

func newTerm(s Succession) *term {
	t := &term{Succession: s}
	t.ctx, t.end = context.WithCancelCause(context.Background())
	return t
}

func (w *Worker) currentTerm() *term {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.term
}

func errSuperseded(by Peer) error {
	return errs.E(errs.Fenced, "run tasks", "the worker belongs to the coordinator of epoch %d", by.Epoch)
}

// TakeOver implements Client.
func (w *Worker) TakeOver(_ context.Context, s *Succession) ([]shuffle.ID, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	current := w.term.Coordinator
	if s.Coordinator.Epoch < current.Epoch {
		return nil, errSuperseded(current)
	}
	if s.Coordinator.Epoch > current.Epoch {
		w.term.end(errSuperseded(s.Coordinator))
		w.term = newTerm(*s)
		w.cache = nil // Its keys have the versions of the previous coordinator.
	}
	return w.store.IDs(), nil
}

// Copy implements Client.
func (w *Worker) Copy(ctx context.Context, copies *Copies) (*Failure, error) {
	if err := w.enter(); err != nil {
		return nil, err
	}
	defer w.running.Done()
	if err := w.store.Clone(ctx, w.fetchFrom(copies.From), copies.Outputs); err != nil {
		return failureOf(err, []Peer{copies.From}), nil
	}
	return nil, nil
}

func (w *Worker) fetchFrom(holder Peer) shuffle.Fetch {
	return func(ctx context.Context, _ int, ids []shuffle.ID, partition int) (io.ReadCloser, error) {
		return w.client(holder).Fetch(ctx, ids, partition)
	}
}

// takeOverSurvivors makes the workers of earlier coordinators usable, and reads the journal that they hold.
func (c *Coordinator) takeOverSurvivors(ctx context.Context) {
	type answer struct {
		Description
		outputs []shuffle.ID
		err     error
	}
	answers := make([]answer, len(c.cfg.Survivors))
	var calls sync.WaitGroup
	for i, p := range c.cfg.Survivors {
		m, a := c.addMember(p, c.local.client(p)), &answers[i]
		calls.Go(func() {
			if a.Description, a.err = c.describeWorker(ctx, m); a.err == nil {
				a.outputs, a.err = m.client.TakeOver(ctx, &c.local.currentTerm().Succession)
			}
		})
	}
	calls.Wait()
	c.past.holders = map[shuffle.ID][]*member{}
	for i, a := range answers {
		m := c.members[c.cfg.Survivors[i]]
		if a.err != nil {
			c.drop(a.err, m)
			continue
		}
		c.admit(m, a.Description)
		m.inheritsSteps = m.slice.closesSteps
		home := &m.slice.home.Description
		home.Memory = min(home.Memory, a.Memory) // A broadcast must fit every process, and this attempt may be larger.
		for _, id := range a.outputs {
			c.past.holders[id] = append(c.past.holders[id], m)
		}
	}
	if c.cfg.SavesWork {
		c.readJournal(ctx)
		c.retrieveKeptOutputs(ctx)
	}
}

// readJournal reads the leading pages of the newest journal.
func (c *Coordinator) readJournal(ctx context.Context) {
	var epoch uint64
	for id := range c.past.holders {
		if id.Stage == journalStage {
			epoch = max(epoch, uint64(id.Attempt))
		}
	}
	var pages []shuffle.ID
	for c.past.holders[pageID(epoch, len(pages))] != nil {
		pages = append(pages, pageID(epoch, len(pages)))
	}
	c.retrieve(ctx, pages)
	c.past.Stages = map[int]*stageRecord{}
	for _, id := range pages {
		page, err := c.local.readPage(id)
		if err != nil {
			c.cfg.Log.Warn("cannot read the end of the journal, so its tasks are repeated", "error", err)
			return
		}
		c.past.apply(page)
	}
}

// retrieveKeptOutputs copies the journaled outputs that the coordinator must hold itself. One that it cannot
// copy is lost. Its sink is then not collected, so a later stage reads the output, and recover replaces it.
func (c *Coordinator) retrieveKeptOutputs(ctx context.Context) {
	var kept []shuffle.ID
	for number, s := range c.past.Stages {
		for i, t := range s.Tasks {
			for _, out := range t.Outputs {
				if out.IsKept {
					kept = append(kept, out.id(number, i))
				}
			}
		}
	}
	c.retrieve(ctx, kept)
	for _, id := range kept {
		if !c.local.store.Has(id) {
			delete(c.past.holders, id)
		}
	}
}

// retrieve copies as many of the outputs as possible from the survivors to the coordinator.
func (c *Coordinator) retrieve(ctx context.Context, ids []shuffle.ID) {
	byHolder := map[*member][]shuffle.ID{}
	for _, id := range ids {
		for _, m := range c.past.holders[id] {
			byHolder[m] = append(byHolder[m], id)
		}
	}
	for m, held := range byHolder {
		if err := c.local.store.Clone(ctx, c.local.fetchFrom(m.Peer), held); err != nil {
			c.cfg.Log.Warn("cannot read finished work from a worker", "worker", m.Slice, "error", err)
		}
	}
}
