package join

import (
	"context"
	"slices"

	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/vector"
)

// IsRowWise implements operator.RowWise.
func (j *Join) IsRowWise() bool { return !j.keepsRight && j.Combine == nil }

// UsesOrder implements operator.OrderUser.
func (j *Join) UsesOrder(input int, isUnique func([]int) bool) operator.OrderUse {
	switch {
	case j.Combine != nil || j.Block.Step.AsOf || j.Block.Step.Timed != nil:
		return operator.OrderChangesValues
	case input == 1 && !j.keepsRight && (j.semi || j.anti || isUnique(j.right.keys)):
		return operator.OrderChangesNothing
	}
	return operator.OrderChangesOrder
}

// Trace implements operator.Tracer.
func (j *Join) Trace(input, column int) operator.Trace {
	keys, inPair := j.left.keys, column
	if input == 1 {
		keys, inPair = j.right.keys, len(j.In(0))+slices.Index(j.fromRight, column)
	}
	if !j.IsRowWise() || input == 1 && inPair < len(j.In(0)) {
		return operator.Trace{Whole: true}
	}
	t := operator.Trace{Whole: slices.Contains(keys, column) || j.whereColumns[inPair]}
	if inPair < len(j.Out()) {
		t.Outputs = []operator.Copy{{Column: inPair}}
	}
	return t
}

// NeedsMatch implements operator.KeyFilter.
func (j *Join) NeedsMatch() []int {
	if j.inner || j.semi {
		return j.left.keys
	}
	return nil
}

// maxListedKeys is the size of the largest right side whose keys are compared with a row group's bounds one by one.
const maxListedKeys = 1024

// keyRanges holds ranges that together contain all values of one key column of the right side. Range i runs from
// row i of low to row i of high.
type keyRanges struct{ low, high vector.Vector }

// recordKeyRanges must be called while the right rows still have their keys.
func (j *Join) recordKeyRanges(ctx context.Context) error {
	p := &passes{ctx: ctx, workers: j.account.Budget}
	j.keyRanges = make([]*keyRanges, len(j.NeedsMatch()))
	for k := range j.keyRanges {
		r := &keyRanges{}
		if j.rows.Len > 0 {
			switch v := j.rows.Cols[j.right.keys[k]]; {
			case v.Kind == vector.Float: // bounds do not cover NaN
				continue
			case v.Len() <= maxListedKeys:
				r.low.Append(v, nil)
				r.high = r.low
			case v.Kind == vector.Text || len(v.Hi) > 0:
				continue
			default:
				low, high := p.bounds(v.N)
				r.low, r.high = vector.Vector{Kind: v.Kind, N: []int64{low}}, vector.Vector{Kind: v.Kind, N: []int64{high}}
			}
		}
		j.keyRanges[k] = r
	}
	return p.err
}

// MatchesNone implements operator.KeyFilter.
func (j *Join) MatchesNone(b *vector.Bounds) bool {
	for k, r := range j.keyRanges {
		if v := b.Cols[j.left.keys[k]]; r != nil && v != nil && (!r.overlaps(v) || k == 0 && j.index.hasGap(v)) {
			return true
		}
	}
	return false
}

func (r *keyRanges) overlaps(bounds *vector.Vector) bool {
	for i := range r.low.Len() {
		if vector.CompareValues(&r.low, i, bounds, 1, false) <= 0 && vector.CompareValues(&r.high, i, bounds, 0, false) >= 0 {
			return true
		}
	}
	return false
}

// hasGap reports whether the bitmap shows that no key lies within the bounds.
func (x *index) hasGap(bounds *vector.Vector) bool {
	if x.words == nil || len(bounds.Hi) > 0 || bounds.N[0] < x.low {
		return false
	}
	last := uint64(len(x.words) - 1)
	from, to := min(uint64(bounds.N[0]-x.low)/32, last), min(uint64(bounds.N[1]-x.low)/32+1, last)
	return x.words[from].keysBefore == x.words[to].keysBefore
}
