package aggregate

import (
	"encoding/binary"
	"math"
	"math/big"
	"slices"

	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/pipeline/vector"
)

// floatSum adds floats without intermediate rounding, so the result is independent of the order of the values and is
// rounded only once.
//
// Each group has two floats: the rounded sum and the sum of its rounding errors (Knuth's TwoSum). This pair
// represents most sums exactly. Any remainder that the pair cannot represent is added to a per-group big.Float.
type floatSum struct {
	pairs    []floatPair
	bigSums  map[int32]*bigSum
	saved    vector.Vector
	savedBig vector.Vector
}

type floatPair struct{ sum, errors float64 }

type bigSum struct {
	finite  big.Float
	special float64 // the sum of the infinities and NaNs
}

// exactBits is enough precision to represent any sum of products of two floats exactly.
const exactBits = 2*(1024+1074) + 192

func newExactFloat(x float64) *big.Float { return new(big.Float).SetPrec(exactBits).SetFloat64(x) }

func twoSum(a, b float64) (sum, rounding float64) {
	sum = a + b
	part := sum - a
	return sum, (a - (sum - part)) + (b - part)
}

func (s *floatSum) resize(groups int) {
	if groups == 0 {
		s.pairs, s.bigSums = s.pairs[:0], nil
	}
	s.pairs = vector.Grown(s.pairs, groups)
}

func (s *floatSum) add(groups []int32, args []*vector.Vector, _ int64) {
	s.addAll(groups, args[0].Floats())
}

func (s *floatSum) addAll(groups []int32, values []float64) {
	pairs := s.pairs
	if len(pairs) == 1 { // All of groups is 0.
		values = pairs[0].addWhileExact(values)
	}
	for i, x := range values {
		p := &pairs[groups[i]]
		sum, rounding := twoSum(p.sum, x)
		errors, lostError := twoSum(p.errors, rounding)
		if lostError == 0 {
			p.sum, p.errors = sum, errors
			continue
		}
		// The pair cannot hold the new sum exactly, so add x to the big.Float. Move the accumulated errors there as
		// well. Otherwise their low digits would force the following values onto this slow path too.
		r := s.bigSumOf(groups[i])
		r.add(x)
		r.add(p.errors)
		p.errors = 0
	}
}

// addWhileExact adds values in registers, and returns those from the first that the pair cannot hold.
func (p *floatPair) addWhileExact(values []float64) []float64 {
	total, i := *p, 0
	for ; i < len(values); i++ {
		sum, rounding := twoSum(total.sum, values[i])
		errors, lostError := twoSum(total.errors, rounding)
		if lostError != 0 {
			break
		}
		total = floatPair{sum, errors}
	}
	*p = total
	return values[i:]
}

func (s *floatSum) bigSumOf(group int32) *bigSum {
	if s.bigSums[group] == nil {
		mapsx.Set(&s.bigSums, group, &bigSum{})
		s.bigSums[group].finite.SetPrec(exactBits)
	}
	return s.bigSums[group]
}

func (r *bigSum) add(x float64) {
	if math.IsNaN(x) || math.IsInf(x, 0) {
		r.special += x
	} else {
		r.finite.Add(&r.finite, big.NewFloat(x))
	}
}

// exact returns a group's exact sum, or nil if any of its values was not finite.
func (s *floatSum) exact(group int) *big.Float {
	z := newExactFloat(s.pairs[group].sum)
	if e := s.pairs[group].errors; e != 0 {
		z.Add(z, big.NewFloat(e))
	}
	switch r := s.bigSums[int32(group)]; {
	case r == nil:
		return z
	case r.special == 0:
		return z.Add(z, &r.finite)
	}
	return nil
}

// total returns a group's sum, rounded to the nearest float.
func (s *floatSum) total(group int) float64 {
	switch r := s.bigSums[int32(group)]; {
	case r == nil:
		return s.pairs[group].sum + s.pairs[group].errors
	case math.IsNaN(r.special):
		return math.NaN()
	case r.special != 0:
		return r.special
	}
	f, _ := s.exact(group).Float64()
	return f
}

func (s *floatSum) save(dst []*vector.Vector) []*vector.Vector {
	s.saved.Reset(vector.Float, len(s.pairs))
	for g, p := range s.pairs {
		s.saved.N[g] = vector.FloatWord(p.sum)
		s.saved.SetHigh(g, vector.FloatWord(p.errors))
	}
	s.savedBig.Reset(vector.Text, len(s.pairs))
	clear(s.savedBig.N)
	for g, r := range s.bigSums {
		s.savedBig.SetBytes(int(g), r.finite.Append(binary.LittleEndian.AppendUint64(nil, math.Float64bits(r.special)), 'p', 0))
	}
	return append(dst, &s.saved, &s.savedBig)
}

func (s *floatSum) merge(groups []int32, saved []*vector.Vector) []*vector.Vector {
	s.addAll(groups, saved[0].Floats())
	s.addAll(groups, vector.Cast[float64](saved[0].Hi))
	for i, g := range groups {
		if saved[1].N[i]&vector.MaxText == 0 {
			continue
		}
		b, r := saved[1].Bytes(i), s.bigSumOf(g)
		r.special += math.Float64frombits(binary.LittleEndian.Uint64(b))
		finite, _, err := big.ParseFloat(string(b[8:]), 0, exactBits, big.ToNearestEven)
		if err != nil {
			panic(err) // unreachable: save wrote this value
		}
		r.finite.Add(&r.finite, finite)
	}
	return saved[2:]
}

func (s *floatSum) size() int64 { return int64(16*len(s.pairs) + 160*len(s.bigSums)) }

// productSum computes the exact sum of products of two floats.
type productSum struct {
	rounded, errors floatSum
	high, low       []float64
}

func (s *productSum) resize(groups int) {
	s.rounded.resize(groups)
	s.errors.resize(groups)
}

func (s *productSum) add(groups []int32, args []*vector.Vector, _ int64) {
	s.high, s.low = vector.Sized(s.high, len(groups)), vector.Sized(s.low, len(groups))
	ys := args[1].Floats()
	for i, x := range args[0].Floats() {
		y := ys[i]
		p := float64(x * y)
		if size := math.Abs(p); size > 1e-270 && size < 1e300 {
			s.high[i], s.low[i] = p, math.FMA(x, y, -p)
			continue
		}
		// Two floats cannot represent this product exactly, so use the big.Float. Products of non-finite values are
		// never used and are skipped.
		s.high[i], s.low[i] = 0, 0
		if x != 0 && y != 0 && !math.IsNaN(p) && !math.IsInf(x, 0) && !math.IsInf(y, 0) {
			r, product := s.rounded.bigSumOf(groups[i]), newExactFloat(x)
			r.finite.Add(&r.finite, product.Mul(product, big.NewFloat(y)))
		}
	}
	s.rounded.addAll(groups, s.high)
	if slices.ContainsFunc(s.low, func(f float64) bool { return f != 0 }) {
		s.errors.addAll(groups, s.low)
	}
}

func (s *productSum) exact(group int) *big.Float {
	z := s.rounded.exact(group)
	if s.errors.pairs[group] == (floatPair{}) && s.errors.bigSums[int32(group)] == nil {
		return z
	}
	return z.Add(z, s.errors.exact(group))
}

func (s *productSum) save(dst []*vector.Vector) []*vector.Vector {
	return s.errors.save(s.rounded.save(dst))
}

func (s *productSum) merge(groups []int32, saved []*vector.Vector) []*vector.Vector {
	return s.errors.merge(groups, s.rounded.merge(groups, saved))
}

func (s *productSum) size() int64 { return s.rounded.size() + s.errors.size() }
