package engine

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/spill"
)

// Relister is a Source that remembers what it has listed.
type Relister interface {
	Relist()
	// Rest gives up what the source holds in the other system, such as the lock of a table. All its rows were read.
	Rest() error
}

// restTables is called when the bounded trunks have run.
func (s *streaming) restTables() (err error) {
	for _, b := range s.r.g.blocks {
		if source, ok := s.r.job.Inputs[b.Name].(Relister); ok && !b.Endless() {
			err = joined(err, s.r.blockError(b, source.Rest()))
		}
	}
	return err
}

// refresh reads the right sides of the slice's joins again when that is due. If it fails, the joins keep the old ones.
// Rules judge each table before the next one replaces it.
func (s *streaming) refresh(ctx context.Context) error {
	r := s.r
	if s.tables.New || !slices.ContainsFunc(r.g.blocks, func(b *block) bool { return b.Op != nil && b.Step.Refresh > 0 && time.Since(s.fresh) >= b.Step.Refresh }) {
		return nil
	}
	s.forgetTables()
	type bound struct {
		holder  operator.Holder
		account *spill.Account
		keyed   *operator.Keyed
	}
	old := map[*block]bound{}
	var err error
	for _, b := range r.g.blocks {
		if source, ok := r.job.Inputs[b.Name].(Relister); ok && !b.Endless() {
			source.Relist()
		}
		if b.holder != nil && (!b.Endless() || b.keyed == nil) && err == nil {
			old[b] = bound{b.holder, b.account, b.keyed}
			err = r.rebind(b)
		}
	}
	for i, x := range r.g.exits {
		if x.edge != nil && x.edge.cut != nil {
			x.edge.cut.release()
			x.edge.cut = newSpool(r.job.Scratch)
			r.exits[i].(*edgeExit).to = x.edge.cut
		}
	}
	if err == nil {
		err = r.runTrunks(ctx)
	}
	if err == nil {
		err = s.seal(ctx)
	}
	if s.fresh = time.Now(); err != nil && ctx.Err() == nil {
		r.job.Env.Ctx.Log().Warn("a table cannot be read again, so the slice goes on with the tables that it has", "error", err)
	}
	closed := s.restTables()
	for b, was := range old {
		if err != nil {
			b.holder, was.holder = was.holder, b.holder
			b.Op, b.account, b.keyed, b.sealed = b.holder, was.account, was.keyed, true
		}
		if r.forget(b); was.holder != b.holder {
			closed = errors.Join(closed, was.holder.Close())
		}
	}
	return closed
}

// rebind gives a step that keeps rows an operator without any.
func (r *Run) rebind(b *block) error {
	setup := setupOf(r.job.Plan, r.job.Env)
	setup.Block, setup.Original = b.Block.Block, slices.ContainsFunc(b.in, func(e *edge) bool { return e.Original })
	op, err := r.job.Program.bind(&setup)
	if err != nil {
		return err
	}
	op.Use(b.Use)
	b.bind(op)
	b.account, b.sealed = &spill.Account{Budget: b.account.Budget}, false
	b.holder.Open(b.account)
	r.forget(b)
	return nil
}

func (b *block) bind(op operator.Operator) {
	b.Op = op
	b.holder, _ = op.(operator.Holder)
	if s, ok := op.(operator.Stateful); ok {
		b.keyed = s.State()
	}
}
