package aggregate

import (
	"bytes"
	"math"

	"github.com/runink/runink/pipeline/vector"
)

// aggState is the running state of one aggregate call for every group of a table. Its result never depends on the
// order of add and merge calls.
type aggState interface {
	// resize sets the number of groups. New groups are empty.
	resize(groups int)
	// add adds row i of args to groups[i]. position is the stream position of the first row.
	add(groups []int32, args []*vector.Vector, position int64)
	// save appends the state to dst as columns with one row per group.
	save(dst []*vector.Vector) []*vector.Vector
	// merge merges the leading columns of saved, which save wrote for this state, and returns the remaining columns.
	merge(groups []int32, saved []*vector.Vector) []*vector.Vector
	size() int64
}

// vectorState is the base for states that consist of a single vector.
type vectorState struct{ vector.Vector }

func (c *vectorState) resize(groups int)                          { c.Resize(groups) }
func (c *vectorState) save(dst []*vector.Vector) []*vector.Vector { return append(dst, &c.Vector) }
func (c *vectorState) size() int64                                { return c.Size() }

// count counts the rows in which its argument is not null, or all rows if it has no argument.
type count struct{ vectorState }

func (c *count) add(groups []int32, args []*vector.Vector, _ int64) {
	counts := c.N
	if len(counts) == 1 {
		if counts[0] += int64(len(groups)); len(args) > 0 {
			counts[0] -= int64(bytes.Count(vector.Cast[byte](args[0].Null), []byte{1}))
		}
		return
	}
	if len(args) == 0 || len(args[0].Null) == 0 {
		for _, g := range groups {
			counts[g]++
		}
		return
	}
	nulls := args[0].Null
	for _, block := range vector.Cast[uint64](nulls) {
		const eightNulls = 0x0101010101010101
		if block != eightNulls {
			for _, g := range groups[:8] {
				counts[g] += int64(^block & 1)
				block >>= 8
			}
		}
		groups, nulls = groups[8:], nulls[8:]
	}
	for i, null := range nulls {
		counts[groups[i]] += int64(vector.Bit(!null))
	}
}

func (c *count) merge(groups []int32, saved []*vector.Vector) []*vector.Vector {
	for i, n := range saved[0].N {
		c.N[groups[i]] += n
	}
	return saved[1:]
}

// resizeNull resizes v and sets the new groups to null.
func resizeNull(v *vector.Vector, kind vector.Kind, groups int) {
	oldLen := v.Len()
	if groups == 0 {
		v.Reset(kind, 0)
	}
	v.Kind = kind
	v.Resize(groups)
	for g := oldLen; g < groups; g++ {
		v.SetNull(g)
	}
}

// minMax implements min and max. NaN is greater than every number.
type minMax struct {
	vectorState
	kind  vector.Kind
	isMax bool
}

func (e *minMax) resize(groups int) { resizeNull(&e.Vector, e.kind, groups) }

func (e *minMax) add(groups []int32, args []*vector.Vector, _ int64) {
	v := args[0]
	if e.kind != vector.Text && e.kind != vector.Float && len(v.Hi)+len(e.Hi) == 0 {
		flip := -int64(vector.Bit(e.isMax))
		best, empty := e.N, e.Null
		for i, g := range groups {
			if !v.IsNull(i) { // With small groups, a branch on the comparison would often be mispredicted.
				x := v.N[i]
				best[g] ^= (best[g] ^ x) & -int64(vector.Bit(x^flip < best[g]^flip)|vector.Bit(empty[g]))
				empty[g] = false
			}
		}
		return
	}
	for i, group := range groups {
		g := int(group)
		if v.IsNull(i) || !e.Null[g] && e.clearlyLoses(v.N[i], e.N[g]) {
			continue
		}
		c := vector.CompareValues(v, i, &e.Vector, g, false)
		if c == 0 && e.kind == vector.Float { // break the tie between 0 and -0 by their bits, so that row order does not matter
			c = vector.Bit(v.N[i] > e.N[g]) - vector.Bit(v.N[i] < e.N[g])
		}
		if e.Null[g] || c != 0 && c > 0 == e.isMax {
			e.Set(g, v, i)
		}
	}
}

// clearlyLoses reports whether the low word of a float or a time shows that it does not replace the best one.
func (e *minMax) clearlyLoses(word, best int64) bool {
	if e.isMax {
		word, best = best, word
	}
	return e.kind == vector.Time && word > best || e.kind == vector.Float && math.Float64frombits(uint64(word)) > math.Float64frombits(uint64(best))
}

func (e *minMax) merge(groups []int32, saved []*vector.Vector) []*vector.Vector {
	e.add(groups, saved, 0)
	return saved[1:]
}

// firstLast implements first and last.
type firstLast struct {
	values    vector.Vector
	positions vector.Vector // 0 for a group without a value
	kind      vector.Kind
	last      bool
	keepNulls bool // whether a null counts as a value
}

func (p *firstLast) resize(groups int) {
	resizeNull(&p.values, p.kind, groups)
	p.positions.Resize(groups)
}

func (p *firstLast) update(group int32, v *vector.Vector, row int, position int64) {
	if current := p.positions.N[group]; current == 0 || position > current == p.last {
		p.positions.N[group] = position
		p.values.Set(int(group), v, row)
	}
}

func (p *firstLast) add(groups []int32, args []*vector.Vector, position int64) {
	for k := range groups {
		i := k
		if p.last { // iterate backwards, so that each group is written only once
			i = len(groups) - 1 - k
		}
		if p.keepNulls || !args[0].IsNull(i) {
			p.update(groups[i], args[0], i, position+int64(i))
		}
	}
}

func (p *firstLast) save(dst []*vector.Vector) []*vector.Vector {
	return append(dst, &p.values, &p.positions)
}

func (p *firstLast) merge(groups []int32, saved []*vector.Vector) []*vector.Vector {
	for i, position := range saved[1].N {
		if position != 0 {
			p.update(groups[i], saved[0], i, position)
		}
	}
	return saved[2:]
}

func (p *firstLast) size() int64 { return p.values.Size() + p.positions.Size() }
