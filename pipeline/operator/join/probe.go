package join

import (
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/expr/eval"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/vector"
)

// mostPairs is about how many pairs are made at once.
const mostPairs = 1 << 15

// prober makes the output for batches of the stream. One worker uses it.
type prober struct {
	*Join
	search  search
	combine Combine
	holds   eval.Test
	scope   eval.Scope

	lefts, rights []int32 // the pairs at hand
	spare         [2][]int32
	missed        []int32
	failed        []error // by row of the stream; empty if none has
	made          vector.Batch
	keys          vector.Vector
}

func (j *Join) newProber() *prober {
	p := &prober{Join: j}
	if j.Combine != nil {
		p.combine = j.Combine()
	}
	if j.where != nil {
		p.holds = j.Compiler(j.pair).Test(j.where)
	}
	return p
}

// join puts out what a batch and its partners make.
func (p *prober) join(at *operator.Progress, right *vector.Batch, m matches, out operator.Output) error {
	in := at.Batch
	if p.where == nil && !p.keepsRight && (m.starts == nil || p.onlyAsks()) {
		return p.joinSingle(at, right, m, out)
	}
	for from, to := 0, 0; from < in.Len; from = to {
		p.lefts, p.rights = p.lefts[:0], p.rights[:0]
		for ; to < in.Len && len(p.rights) < mostPairs; to++ {
			for p.rights = m.appendTo(p.rights, m.numbers[to]); len(p.lefts) < len(p.rights); {
				p.lefts = append(p.lefts, int32(to))
			}
		}
		if err := p.test(in, right, out); err != nil {
			return err
		}
		if p.keepsRight {
			p.note(right, p.rights)
		}
		p.byKind(from, to)
		if err := p.emit(at, right, out); err != nil {
			return err
		}
	}
	return nil
}

// joinSingle is join where no row has two partners, without branches.
func (p *prober) joinSingle(at *operator.Progress, right *vector.Batch, m matches, out operator.Output) error {
	n := at.Batch.Len
	p.lefts, p.rights, p.missed = vector.Sized(p.lefts, n), vector.Sized(p.rights, n), p.missed[:0]
	// A row stays if it has a partner, or has none, or in any case.
	k, lacking, always := 0, vector.Bit(p.anti), vector.Bit(p.keepsLeft)
	for i, number := range m.numbers {
		p.lefts[k], p.rights[k] = int32(i), number
		k += (vector.Bit(number >= 0) ^ lacking) | always
	}
	p.lefts, p.rights = p.lefts[:k], p.rights[:k]
	if m.rows != nil && !p.onlyAsks() {
		for i, number := range p.rights {
			if number >= 0 {
				p.rights[i] = m.rows[number]
			}
		}
	}
	p.miss(n, out)
	return p.emit(at, right, out)
}

// joinSifted is joinSingle for an index that sifts, where rows without a partner are left out. Those cost only a look at a bit.
func (p *prober) joinSifted(at *operator.Progress, keys *vector.Vector, out operator.Output) error {
	p.lefts, p.missed = p.index.siftDense(p.lefts, keys), p.missed[:0]
	if p.rights = vector.Sized(p.rights, len(p.lefts)); !p.onlyAsks() {
		p.keys.Pick(keys, p.lefts)
		if p.index.findDense(p.rights, &p.keys); p.index.rows != nil {
			vector.Gather(p.rights, p.index.rows, p.rights)
		}
	}
	p.miss(keys.Len(), out)
	return p.emit(at, &p.rows, out)
}

// miss notes the rows of an inner join that are not among the pairs, of n in all.
func (p *prober) miss(n int, out operator.Output) {
	if len(p.lefts) < n && p.inner && !out.Drops(n-len(p.lefts)) {
		p.missed = vector.Without(p.missed, vector.Rows(n), p.lefts)
	}
}

// test keeps the pairs for which the further condition holds. An error rejects the row of the stream.
func (p *prober) test(in, right *vector.Batch, out operator.Output) error {
	if p.failed = p.failed[:0]; p.holds == nil || len(p.lefts) == 0 {
		return nil
	}
	p.gather(in, p.lefts, right, p.rights, p.tested)
	rows := p.holds(&p.scope, p.scope.Begin(&p.made))
	for pair, err := range p.scope.Errors() {
		if p.failed = vector.Grown(p.failed, in.Len); err != nil && p.failed[p.lefts[pair]] == nil {
			p.failed[p.lefts[pair]] = err
		}
	}
	k := 0
	for _, pair := range rows {
		if len(p.failed) == 0 || p.failed[p.lefts[pair]] == nil {
			p.lefts[k], p.rights[k] = p.lefts[pair], p.rights[pair]
			k++
		}
	}
	p.lefts, p.rights = p.lefts[:k], p.rights[:k]
	return operator.RejectEach(out, in, p.failed)
}

// byKind changes the pairs of some rows of the stream to those that the kind of join puts out.
func (p *prober) byKind(from, to int) {
	lefts, rights, k := p.spare[0][:0], p.spare[1][:0], 0
	p.missed = p.missed[:0]
	for row := int32(from); row < int32(to); row++ {
		first := k
		for k < len(p.lefts) && p.lefts[k] == row {
			k++
		}
		switch {
		case k > first && p.anti, k == first && (p.semi || len(p.failed) > 0 && p.failed[row] != nil):
		case k > first && p.semi:
			lefts, rights = append(lefts, row), append(rights, p.rights[first])
		case k > first:
			lefts, rights = append(lefts, p.lefts[first:k]...), append(rights, p.rights[first:k]...)
		case p.keepsLeft || p.anti:
			lefts, rights = append(lefts, row), append(rights, -1)
		case p.inner:
			p.missed = append(p.missed, row)
		}
	}
	p.spare, p.lefts, p.rights = [2][]int32{p.lefts, p.rights}, lefts, rights
}

func (p *prober) emit(at *operator.Progress, right *vector.Batch, out operator.Output) error {
	if len(p.missed) > 0 {
		if err := out.Unmatched(at.Batch, p.missed); err != nil {
			return err
		}
	}
	for from := 0; from < len(p.lefts); from += 2 * mostPairs {
		to := min(from+2*mostPairs, len(p.lefts))
		lefts, rights := p.lefts[from:to], p.rights[from:to]
		var err error
		if p.combine != nil {
			err = p.combine(at, lefts, right, rights, out)
		} else {
			p.gather(at.Batch, lefts, right, rights, p.use)
			err = out.Emit(&p.made)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// gather makes the columns in use of some pairs.
func (p *prober) gather(in *vector.Batch, lefts []int32, right *vector.Batch, rights []int32, use []bool) {
	all := len(lefts) == in.Len && slices.Equal(lefts, vector.Rows(in.Len))
	if all {
		p.made.Like(in, len(use))
	} else {
		p.made.LikeRows(in, lefts, len(use))
	}
	for i, used := range use {
		switch k := i - len(p.left.use); {
		case !used:
		case k < 0 && all:
			p.made.Cols[i] = in.Cols[i]
		case k < 0:
			p.made.PickColumn(i, in.Cols[i], lefts)
		case right.Len == 0:
			p.made.Own(i).Repeat(null(&p.pair[i]), len(rights))
		case p.keepsLeft:
			p.made.Own(i).PickOrNull(right.Cols[p.fromRight[k]], rights)
		default:
			p.made.Own(i).Pick(right.Cols[p.fromRight[k]], rights)
		}
	}
}

func null(f *plan.Field) *vector.Vector {
	return &vector.Vector{Kind: vector.TypeOf(f.Type).Kind, N: []int64{0}, Null: []bool{true}}
}
