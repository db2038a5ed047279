package aggregate

import (
	"math"

	"github.com/runink/runink/pipeline/vector"
)

// retractable is an aggState from which rows can be removed exactly, so that its result never drifts.
type retractable interface {
	// retract undoes add. It may use buf as storage.
	retract(groups []int32, args []*vector.Vector, buf *vector.Vector)
}

func (c *count) retract(groups []int32, args []*vector.Vector, _ *vector.Vector) {
	for i, g := range groups {
		c.N[g] -= int64(vector.Bit(len(args) == 0 || !args[0].IsNull(i)))
	}
}

func (s *intSum) retract(groups []int32, args []*vector.Vector, buf *vector.Vector) {
	buf.Reset(vector.Int, len(groups))
	for i, low := range args[0].N[:len(groups)] {
		buf.N[i] = -low
		buf.SetHigh(i, int64(vector.Bit(low == math.MinInt64))-args[0].High(i))
	}
	s.add(groups, []*vector.Vector{buf}, 0)
}

func negatedFloats(buf, v *vector.Vector) *vector.Vector {
	buf.Reset(vector.Float, v.Len())
	for i, x := range v.Floats() {
		buf.N[i] = vector.FloatWord(-x)
	}
	return buf
}

func (s *floatSum) retract(groups []int32, args []*vector.Vector, buf *vector.Vector) {
	s.addAll(groups, negatedFloats(buf, args[0]).Floats())
}

func (s *productSum) retract(groups []int32, args []*vector.Vector, buf *vector.Vector) {
	s.add(groups, []*vector.Vector{negatedFloats(buf, args[0]), args[1]}, 0)
}

// infinities counts the terms of a floatSum that are infinite with the given sign. NaN counts for both signs, because it
// is their sum. Subtraction cannot remove such terms from the sum itself.
type infinities struct {
	count
	sum, sign int
}

func (c *infinities) add(groups []int32, args []*vector.Vector, _ int64) {
	c.addEach(groups, args[0], 1)
}

func (c *infinities) retract(groups []int32, args []*vector.Vector, _ *vector.Vector) {
	c.addEach(groups, args[0], -1)
}

func (c *infinities) addEach(groups []int32, v *vector.Vector, weight int64) {
	for i, x := range v.Floats() {
		if math.IsNaN(x) || math.IsInf(x, c.sign) {
			c.N[groups[i]] += weight
		}
	}
}

// restoreInfinities sets the infinite part of each floatSum from its counts, which follow it.
func (t *groupTable) restoreInfinities() {
	for _, s := range t.states {
		switch s := s.(type) {
		case *floatSum:
			for _, sum := range s.bigSums {
				sum.special = 0
			}
		case *infinities:
			for g, n := range s.N {
				if n > 0 {
					t.states[s.sum].(*floatSum).bigSumOf(int32(g)).special += math.Inf(s.sign)
				}
			}
		}
	}
}

// distinctCount is the number of entries in a valueSet. It changes when the set is committed, not when rows arrive.
type distinctCount struct{ count }

func (*distinctCount) add([]int32, []*vector.Vector, int64)              {}
func (*distinctCount) retract([]int32, []*vector.Vector, *vector.Vector) {}
