package engine

import (
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/pii"
	"github.com/runink/runink/internal/plan"
)

// Masked returns the text that a sink writes for a value of a pii column.
func (e *Env) Masked(how, value string) string { return pii.Mask(how, value, e.MaskKey) }

// bindMask finds out whether a sink masks.
func (r *Run) bindMask(b *block) error {
	if !b.Mask && !r.job.Mask || !r.g.plan.WritesPII(b.Block) {
		return nil
	}
	schema, _ := r.g.plan.SchemaOf(b.Block)
	if err := plan.CheckMask(schema.Fields); err != nil {
		return errs.E(errs.Invalid, "mask personal data", "%w", err).WithHint("%s", plan.MaskHint)
	}
	if r.masks[b.idx] = r.table.Masks[b.Name]; r.masks[b.idx] == nil {
		return errNoStage(b)
	}
	return nil
}

// masked returns a sink's rows with masks. They are copies, because other readers of the stream get the same rows.
func (w *worker) masked(b *block, rows Batch) Batch {
	in := w.inst(b)
	if in.out == nil {
		in.out = w.r.table.Sinks[b.Name].Type().New()
	}
	inherit(in.out, rows)
	w.r.masks[b.idx](in.out, rows)
	return in.out
}
