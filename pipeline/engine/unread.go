package engine

import (
	"cmp"
	"errors"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/engine/files"
	"github.com/runink/runink/pipeline/operator"
)

// rowQuota ends a stage once a limit has received its rows. Only committed chunks count, and the results of later
// chunks are discarded, so the counts and errors of a run do not depend on how far other workers had got.
type rowQuota struct {
	limit     int // the block's number
	rows      int64
	committed int64
}

// errQuotaMet stops the workers of a stage. It is not a failure.
var errQuotaMet = errors.New("the limit has its rows")

// quotaOf returns the quota of a stage that reads src, or nil if the stage must read everything.
func quotaOf(src chunkReader) *rowQuota {
	s, ok := src.(*sourceReader)
	if !ok || s.b.StopsFor == nil || s.from.ReportsSpans() {
		return nil
	}
	return &rowQuota{limit: s.b.StopsFor.Number, rows: s.b.StopsFor.Op.(operator.Limiter).RowLimit()}
}

// commit counts the rows of a chunk, and returns errQuotaMet if no more are needed. q may be nil.
func (q *rowQuota) commit(res *chunkResult) error {
	if q == nil {
		return nil
	}
	if q.committed += res.deltas[q.limit].in; q.committed >= q.rows {
		return errQuotaMet
	}
	return nil
}

// hasEnough reports whether the current chunk alone has met the stage's quota.
func (w *worker) hasEnough() bool {
	return w.quota != nil && w.res.deltas[w.quota.limit].in >= w.quota.rows
}

// countSkipped counts the rows of a row group that source b has not read, as if the first step that can drop rows had
// dropped them.
func (w *worker) countSkipped(b *block, group files.Skipped) {
	w.delta(b).in += group.Rows
	for passes := true; passes; {
		w.delta(b).out += group.Rows
		b = b.out[0].to
		w.delta(b).in += group.Rows
		switch b.Op.(type) {
		case *operator.Projection, *operator.Compute:
		default:
			passes = false
		}
	}
	if st := b.Step; b.Block == group.By && st.Kind == plan.StepJoin && !st.SQL && cmp.Or(st.JoinKind, "inner") == "inner" {
		w.instance(b).DropUnmatched(int(group.Rows))
	}
}
