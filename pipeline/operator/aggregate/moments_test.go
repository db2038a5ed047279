package aggregate

import (
	"math"
	"math/rand/v2"
	"testing"

	"github.com/runink/runink/pipeline/vector"
)

func TestQuickCovarianceEqualsTheExactOne(t *testing.T) {
	random, quick := rand.New(rand.NewPCG(1, 2)), 0
	const trials = 20_000
	for range trials {
		n, offset, unit := 2+random.IntN(6), float64(random.IntN(2))*math.Pow10(random.IntN(14)), math.Pow10(random.IntN(4))
		values, groups := &vector.Vector{Kind: vector.Float}, make([]int32, n)
		for range n {
			values.N = append(values.N, vector.FloatWord(offset+float64(random.IntN(1000))/unit))
		}
		s := momentSums{x: &floatSum{}, products: &productSum{}}
		s.y = s.x
		for _, state := range []aggState{s.x, s.products} {
			state.resize(1)
			state.add(groups, []*vector.Vector{values, values}, 1)
		}
		divisor := float64(n * (n - 1))
		got, ok := s.quickQuotient(0, int64(n), divisor)
		if want, _ := s.quotient(0, int64(n), divisor).Float64(); ok && got != want {
			t.Fatalf("variance of %v = %v, want %v", values.Floats(), got, want)
		}
		quick += vector.Bit(ok)
	}
	if quick < trials/2 {
		t.Errorf("only %d of %d variances took the quick path", quick, trials)
	}
}
