package join

import (
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/expr/eval"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/vector"
)

// maxPairs is the approximate number of pairs processed at a time.
const maxPairs = 1 << 15

// prober builds the join output for batches of the stream. Each worker has its own.
type prober struct {
	*Join
	search    searchBuffers
	combine   Combine
	condition eval.Test
	scope     eval.Scope
	words     leftWords
	entries   entryNumbers
	asOfValue eval.Value

	lefts, rights []int32 // row indexes of the current pairs
	spare         [2][]int32
	unmatchedRows []int32
	codes         []int32
	closest       []int32
	rowErrs       []error // error per stream row; empty if no row failed
	result        vector.Batch
	keys          vector.Vector
}

func (j *Join) newProber() *prober {
	p := &prober{Join: j}
	if j.Combine != nil {
		p.combine = j.Combine()
	}
	if j.where != nil {
		p.condition = j.Compiler(j.pair).Test(j.where)
	}
	if j.Block.Step.AsOf {
		p.asOfValue = j.Compiler(j.pair).Value(j.inequalities[0].right, true)
	}
	return p
}

// join emits the output for a batch and its matches.
func (p *prober) join(progress *operator.Progress, right *vector.Batch, m matches, out operator.Output) error {
	in := progress.Batch
	if p.where == nil && !p.keepsRight && (m.starts == nil || p.existenceOnly()) {
		return p.joinSingle(progress, right, m, out)
	}
	var words []*vector.Vector
	if p.ranges != nil && right == &p.rows {
		words = p.words.of(p.Join, in)
	}
	for from, to := 0, 0; from < in.Len; from = to {
		p.lefts, p.rights = p.lefts[:0], p.rights[:0]
		for ; to < in.Len && len(p.rights) < maxPairs; to++ {
			if words != nil {
				p.rights = p.ranges.appendInRange(p.rights, words, to, m.numbers[to])
			} else {
				p.rights = m.appendTo(p.rights, m.numbers[to])
			}
			for len(p.lefts) < len(p.rights) {
				p.lefts = append(p.lefts, int32(to))
			}
		}
		if err := p.filterPairs(in, right, out); err != nil {
			return err
		}
		if p.keepsRight {
			p.markMatched(right, p.rights)
		}
		p.applyKind(from, to)
		if err := p.emit(progress, right, out); err != nil {
			return err
		}
	}
	return nil
}

// joinSingle is a branch-free version of join for batches in which no row has more than one match.
func (p *prober) joinSingle(progress *operator.Progress, right *vector.Batch, m matches, out operator.Output) error {
	n := progress.Batch.Len
	p.lefts, p.rights, p.unmatchedRows = vector.Sized(p.lefts, n), vector.Sized(p.rights, n), p.unmatchedRows[:0]
	// An anti join keeps the rows without a match, a left join keeps all rows, and other joins keep the rows with a
	// match.
	k, invert, always := 0, vector.Bit(p.anti), vector.Bit(p.keepsLeft)
	for i, number := range m.numbers {
		p.lefts[k], p.rights[k] = int32(i), number
		k += (vector.Bit(number >= 0) ^ invert) | always
	}
	p.lefts, p.rights = p.lefts[:k], p.rights[:k]
	if m.rows != nil && !p.existenceOnly() {
		for i, number := range p.rights {
			if number >= 0 {
				p.rights[i] = m.rows[number]
			}
		}
	}
	p.recordUnmatched(n, out)
	return p.emit(progress, right, out)
}

// joinDense is a version of joinSingle for joins that omit unmatched rows. It is used when the bitmap alone
// identifies the matches. An unmatched row then costs a single bit test.
func (p *prober) joinDense(progress *operator.Progress, keys *vector.Vector, out operator.Output) error {
	p.lefts, p.unmatchedRows = p.index.filterDense(p.lefts, keys), p.unmatchedRows[:0]
	p.rights = vector.Sized(p.rights, len(p.lefts))
	if !p.existenceOnly() {
		p.keys.Pick(keys, p.lefts)
		p.index.findDense(p.rights, &p.keys, 0)
		if p.index.rows != nil {
			vector.Gather(p.rights, p.index.rows, p.rights)
		}
	}
	p.recordUnmatched(keys.Len(), out)
	return p.emit(progress, &p.rows, out)
}

// recordUnmatched records which of a batch's n rows have no match. It applies only to inner joins.
func (p *prober) recordUnmatched(n int, out operator.Output) {
	if len(p.lefts) < n && p.reportsUnmatched && !out.DropUnmatched(n-len(p.lefts)) {
		p.unmatchedRows = vector.Without(p.unmatchedRows, vector.Rows(n), p.lefts)
	}
}

// filterPairs keeps the pairs that satisfy the where= condition. If the evaluation fails for a pair, its stream row
// is rejected.
func (p *prober) filterPairs(in, right *vector.Batch, out operator.Output) error {
	if err := out.Cancelled(); err != nil {
		return err
	}
	p.testPairs(in, right)
	return operator.RejectEach(out, in, p.rowErrs)
}

// testPairs is like filterPairs, but only records the errors in rowErrs.
func (p *prober) testPairs(in, right *vector.Batch) {
	p.rowErrs = p.rowErrs[:0]
	if p.condition == nil || len(p.lefts) == 0 {
		return
	}
	p.gather(in, p.lefts, right, p.rights, p.whereColumns)
	rows := p.condition(&p.scope, p.scope.Begin(&p.result))
	for pair, err := range p.scope.Errors() {
		p.rowErrs = vector.Grown(p.rowErrs, in.Len)
		if err != nil && p.rowErrs[p.lefts[pair]] == nil {
			p.rowErrs[p.lefts[pair]] = err
		}
	}
	if p.asOfValue != nil && len(rows) > 0 {
		rows = p.closestPairs(rows)
	}
	k := 0
	for _, pair := range rows {
		if len(p.rowErrs) == 0 || p.rowErrs[p.lefts[pair]] == nil {
			p.lefts[k], p.rights[k] = p.lefts[pair], p.rights[pair]
			k++
		}
	}
	p.lefts, p.rights = p.lefts[:k], p.rights[:k]
}

// applyKind replaces the pairs for the stream rows [from, to) with the pairs that the join kind emits.
func (p *prober) applyKind(from, to int) {
	lefts, rights, k := p.spare[0][:0], p.spare[1][:0], 0
	p.unmatchedRows = p.unmatchedRows[:0]
	for row := int32(from); row < int32(to); row++ {
		first := k
		for k < len(p.lefts) && p.lefts[k] == row {
			k++
		}
		switch {
		case k > first && p.anti, k == first && (p.semi || len(p.rowErrs) > 0 && p.rowErrs[row] != nil):
		case k > first && p.semi:
			lefts, rights = append(lefts, row), append(rights, p.rights[first])
		case k > first:
			lefts, rights = append(lefts, p.lefts[first:k]...), append(rights, p.rights[first:k]...)
		case p.keepsLeft || p.anti:
			lefts, rights = append(lefts, row), append(rights, -1)
		case p.reportsUnmatched:
			p.unmatchedRows = append(p.unmatchedRows, row)
		}
	}
	p.spare, p.lefts, p.rights = [2][]int32{p.lefts, p.rights}, lefts, rights
}

func (p *prober) emit(progress *operator.Progress, right *vector.Batch, out operator.Output) error {
	if len(p.unmatchedRows) > 0 {
		if err := out.Unmatched(progress.Batch, p.unmatchedRows); err != nil {
			return err
		}
	}
	for from := 0; from < len(p.lefts); from += 2 * maxPairs {
		to := min(from+2*maxPairs, len(p.lefts))
		lefts, rights := p.lefts[from:to], p.rights[from:to]
		var err error
		if p.combine != nil {
			err = p.combine(progress, lefts, right, rights, out)
		} else {
			p.gather(progress.Batch, lefts, right, rights, p.usedColumns)
			err = out.Emit(&p.result)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// gather materializes the columns in use for the given pairs.
func (p *prober) gather(in *vector.Batch, lefts []int32, right *vector.Batch, rights []int32, usedColumns []bool) {
	allRows := len(lefts) == in.Len && slices.Equal(lefts, vector.Rows(in.Len))
	if allRows {
		p.result.ResetFrom(in, len(usedColumns))
	} else {
		p.result.ResetFromRows(in, lefts, len(usedColumns))
	}
	for i, used := range usedColumns {
		switch k := i - len(p.left.usedColumns); {
		case !used:
		case k < 0 && allRows:
			p.result.Cols[i] = in.Cols[i]
		case k < 0:
			p.result.PickColumn(i, in.Cols[i], lefts)
		case right.Len == 0:
			p.result.Own(i).Repeat(nullVector(&p.pair[i]), len(rights))
		default:
			p.pickRight(i, right, p.fromRight[k], rights)
		}
	}
}

func nullVector(f *plan.Field) *vector.Vector {
	return &vector.Vector{Kind: vector.TypeOf(f.Type).Kind, N: []int64{0}, Null: []bool{true}}
}
