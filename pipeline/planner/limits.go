package planner

import (
	"fmt"
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/logical"
	"github.com/runink/runink/pipeline/operator"
)

// fuseLimits pushes a limit into the preceding step, such as a sort, if the limit is that step's only reader.
func fuseLimits(s *Slice) {
	for _, b := range s.Blocks {
		op, ok := b.Op.(operator.Limitable)
		if !ok || len(b.Outputs) != 1 || len(b.Rules)+len(b.Quality) > 0 {
			continue
		}
		e := b.Outputs[0]
		if e.Dst == nil || len(e.Dst.Inputs) != 1 || e.When != "" || e.Otherwise {
			continue
		}
		if reader, ok := e.Dst.Op.(operator.Limiter); ok {
			op.Limit(reader.RowLimit())
			b.Limited, b.Notes = true, append(b.Notes, fmt.Sprintf("keeps only the first %d rows, for %s", reader.RowLimit(), e.To))
		}
	}
}

// stopAtLimits lets a source stop reading once a limit has its rows, unless something else depends on the remaining
// rows.
func stopAtLimits(s *Slice, files Files) {
	for _, b := range s.Blocks {
		if b.Kind != plan.KindSource || s.Plan.Stream != nil || isObserved(b) {
			continue
		}
		// An external system reports its position and its errors at the end of a stream. Columnar files are read by range.
		if c := b.Connector; c != nil && (c.Resume || !files.CanSkipRowGroups(b.Block)) {
			continue
		}
		for e := range chain(onlyReader(b)) {
			if _, ok := e.Dst.Op.(operator.Limiter); ok {
				b.StopsFor, b.Notes = e.Dst, append(b.Notes, fmt.Sprintf("stops reading when %s has its rows", e.To))
			}
			if isObserved(e.Dst) {
				break
			}
		}
	}
}

// limitRank makes a window omit the ranks that the next step drops. The engine counts those rows as if that step had dropped them.
func (p *logicalPlan) limitRank(e *Edge, needed []*logical.Expr) {
	b := e.Src
	op, ok := b.Op.(interface{ LimitRank(int64) })
	isLater := func(c *logical.Expr) bool { return c.Op != logical.OpBounds && c.At != e.Dst.Number }
	if !ok || p.FixedBatches || b.OnError != "" || slices.ContainsFunc(needed, isLater) {
		return
	}
	r := p.Optimized[p.outputs[b.Number].Rel.(*logical.Step)]
	if f, ok := r.(*logical.Filter); ok {
		r = f.In
	}
	if w, ok := r.(*logical.Window); ok && w.MaxRank > 0 {
		op.LimitRank(w.MaxRank)
		b.Limited = true
		b.Notes = append(b.Notes, fmt.Sprintf("keeps only the ranks up to %d, for %s", w.MaxRank, e.To))
	}
}
