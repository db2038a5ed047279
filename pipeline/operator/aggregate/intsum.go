package aggregate

import (
	"math/bits"

	"github.com/runink/runink/pipeline/vector"
	"github.com/runink/runink/pipeline/vector/kernel"
)

// intSum sums integers in two 64-bit words, and counts how often each sum has wrapped around. A partial sum may
// therefore exceed two words. Only the total must fit, so an overflow does not depend on the order of the terms.
type intSum struct {
	vectorState
	// wraps holds the multiple of 2¹²⁸ that each sum lacks, if it is not zero.
	wraps map[int32]int64
	// savesWraps means that the table saves the result of saveWraps too. Otherwise save marks a sum that has wrapped
	// as null, and that sum stays too large whatever is added to it.
	savesWraps bool
	saved      vector.Vector

	// isConditional means that most terms may be zero or null, as in sum(CASE WHEN … THEN x END).
	isConditional bool
	rows, targets []int32
	terms         []int64
}

// unknownWraps stands for the wraps of a sum that was saved as null. No number of terms can cancel it.
const unknownWraps = 1 << 62

func (s *intSum) resize(groups int) {
	if groups == 0 {
		s.wraps = nil
	}
	s.Resize(groups)
}

func (s *intSum) add(groups []int32, args []*vector.Vector, _ int64) {
	sums, values := s.N, args[0].N[:len(groups)]
	targets := groups
	if len(sums) == 1 && len(values) > 0 {
		if total, ok := smallTotal(values); ok {
			targets, values = groups[:1], []int64{total}
		}
	} else if s.isConditional {
		targets, values = s.withoutZeros(groups, values)
	}
	for i, g := range targets {
		before, x := sums[g], values[i]
		after := before + x
		sums[g] = after
		if (before^after)&(x^after) < 0 {
			s.carry(g, x>>63|1)
		}
	}
	for i, hi := range args[0].Hi {
		if hi != 0 {
			s.carry(groups[i], hi)
		}
	}
}

// withoutZeros removes the terms that are zero, if most are. Adjacent rows are often of one group, and each addition then
// has to wait for the one before.
func (s *intSum) withoutZeros(groups []int32, terms []int64) ([]int32, []int64) {
	s.rows = kernel.SelectRange(vector.Sized(s.rows, len(terms)), terms, 1, -1) // The range wraps around, so it has all but 0.
	if 2*len(s.rows) > len(terms) {
		return groups, terms
	}
	s.targets = vector.Gather(s.targets, groups, s.rows)
	s.terms = vector.Gather(s.terms, terms, s.rows)
	return s.targets, s.terms
}

// smallTotal adds values in registers. It fails unless they are too small to overflow.
func smallTotal(values []int64) (total int64, ok bool) {
	limit := int64(1) << (62 - bits.Len(uint(len(values))))
	var shifted int64 // has a high bit if any value is outside [-limit, limit)
	for ; len(values) >= 4; values = values[4:] {
		a, b, c, d := values[0], values[1], values[2], values[3]
		total, shifted = total+(a+b)+(c+d), shifted|((a+limit)|(b+limit))|((c+limit)|(d+limit))
	}
	for _, x := range values {
		total, shifted = total+x, shifted|(x+limit)
	}
	return total, uint64(shifted) < uint64(2*limit)
}

func (s *intSum) carry(group int32, x int64) {
	before := s.High(int(group))
	after := before + x
	if (before^after)&(x^after) < 0 {
		s.setWraps(group, s.wraps[group]+(x>>63|1))
	}
	s.SetHigh(int(group), after)
}

func (s *intSum) setWraps(group int32, n int64) {
	switch {
	case n == 0:
		delete(s.wraps, group)
	case s.wraps == nil:
		s.wraps = map[int32]int64{group: n}
	default:
		s.wraps[group] = n
	}
}

// overflowed reports whether any of the sums needs more than two words.
func (s *intSum) overflowed() bool { return len(s.wraps) > 0 }

func (s *intSum) save(dst []*vector.Vector) []*vector.Vector {
	if s.savesWraps || !s.overflowed() {
		return s.vectorState.save(dst)
	}
	s.saved.Reset(vector.Int, 0)
	s.saved.Append(&s.Vector, nil)
	for g := range s.wraps {
		s.saved.SetNull(int(g))
	}
	return append(dst, &s.saved)
}

func (s *intSum) merge(groups []int32, saved []*vector.Vector) []*vector.Vector {
	s.add(groups, saved, 0)
	for i, null := range saved[0].Null {
		if null {
			s.setWraps(groups[i], unknownWraps)
		}
	}
	return saved[1:]
}

// saveWraps returns the wraps of all groups as a column.
func (s *intSum) saveWraps() *vector.Vector {
	s.saved.Reset(vector.Int, s.Len())
	clear(s.saved.N)
	for g, n := range s.wraps {
		s.saved.N[g] = n
	}
	return &s.saved
}

func (s *intSum) mergeWraps(groups []int32, saved *vector.Vector) {
	for i, n := range saved.N {
		if n != 0 {
			s.setWraps(groups[i], s.wraps[groups[i]]+n)
		}
	}
}
