package engine

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/runink/runink/internal/checkpoint"
	"github.com/runink/runink/internal/data/quality"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/engine/files"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/spill"
)

// releaseTables releases the external resources of the bounded sources. It is called after the bounded stages have
// run.
func (s *streamEngine) releaseTables() (err error) {
	for _, b := range s.r.g.blocks {
		if source, ok := s.r.job.Inputs[b.Name].(files.Relister); ok && !b.IsStreaming() {
			err = errs.Join(err, s.r.blockError(b, source.ReleaseResources()))
		}
	}
	return err
}

// Refresh implements streaming.Engine. It reloads the right sides of the slice's joins when the refresh interval has
// elapsed. If the reload fails, the joins keep their old tables. A table is not reloaded until the quality
// measurements of its current version have been taken.
func (s *streamEngine) Refresh(ctx context.Context) error {
	r := s.r
	if s.tables.New || !slices.ContainsFunc(r.g.blocks, func(b *block) bool {
		return b.Op != nil && b.Step.Refresh > 0 && time.Since(s.refreshedAt) >= b.Step.Refresh
	}) {
		return nil
	}
	s.resetTableCounts()
	type binding struct {
		holder  operator.Holder
		account *spill.Account
		keyed   *operator.Keyed
	}
	old := map[*block]binding{}
	var err error
	for _, b := range r.g.blocks {
		if source, ok := r.job.Inputs[b.Name].(files.Relister); ok && !b.IsStreaming() {
			source.Relist()
		}
		if b.holder != nil && (!b.IsStreaming() || b.keyed == nil) && err == nil {
			old[b] = binding{b.holder, b.account, b.keyed}
			err = r.rebind(b)
		}
	}
	r.exchange.ResetSpools()
	if err == nil {
		err = r.runStages(ctx)
	}
	if err == nil {
		err = s.sealJoins(ctx)
	}
	s.refreshedAt = time.Now()
	if err != nil && ctx.Err() == nil {
		r.job.Env.Ctx.Log().Warn("cannot refresh a table; the slice continues with its current tables", "error", err)
	}
	closeErr := s.releaseTables()
	for b, prev := range old {
		if err != nil {
			b.holder, prev.holder = prev.holder, b.holder
			b.Op, b.account, b.keyed, b.sealed = b.holder, prev.account, prev.keyed, true
		}
		r.dropInstances(b)
		if prev.holder != b.holder {
			closeErr = errors.Join(closeErr, prev.holder.Close())
		}
	}
	return closeErr
}

// rebind discards the state of a step that holds rows, by replacing its operator with a new instance.
func (r *Run) rebind(b *block) error {
	if err := r.replaceOperator(b); err != nil {
		return err
	}
	r.openHolder(b, b.account.Budget)
	return nil
}

// replaceOperator gives a step a new operator, which is not open yet.
func (r *Run) replaceOperator(b *block) error {
	setup := setupOf(r.job.Plan, r.job.Env)
	setup.Block, setup.NeedsOriginal = b.Block.Block, slices.ContainsFunc(b.in, func(e *edge) bool { return e.NeedsOriginal })
	op, err := r.job.Program.bind(&setup)
	if err != nil {
		return err
	}
	op.Use(b.Use)
	b.bind(op)
	b.sealed = false
	r.dropInstances(b)
	return nil
}

// sealJoins marks the bounded right sides of joins as complete.
func (s *streamEngine) sealJoins(ctx context.Context) error {
	s.refreshedAt = time.Now()
	for _, b := range s.r.g.blocks {
		if b.IsStreaming() && b.holder != nil && !b.sealed {
			b.sealed = true
			s.r.dropInstances(b)
			if err := s.r.runBetweenStages(b, func(*countDelta) error { return b.holder.Seal(ctx) }); err != nil {
				return err
			}
		}
	}
	return s.measureTables()
}

// resetTableCounts restarts the counts of the bounded blocks, for quality rules and max_rejected=.
func (s *streamEngine) resetTableCounts() {
	for _, b := range s.r.g.blocks {
		if !b.IsStreaming() {
			b.earlierCounts = s.r.counts.get(b)
			s.r.counts.clearMeasuresOf(b)
		}
	}
}

// measureTables records the quality rule measurements of the bounded blocks, after all their rows have been read.
func (s *streamEngine) measureTables() error {
	if err := s.r.countKeys(); err != nil {
		return err
	}
	counts := map[string]quality.Count{}
	for _, b := range s.r.g.blocks {
		if !b.IsStreaming() && (len(b.Quality) > 0 || b.CountsKeys()) {
			c := s.r.counts.get(b)
			counts[b.Name] = quality.Count{In: c.In - b.earlierCounts.In, Out: c.Out - b.earlierCounts.Out, Measures: c.Measures}
		}
	}
	s.tables = checkpoint.Tables{Counts: counts, New: len(counts) > 0}
	return nil
}
