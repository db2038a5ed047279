package eval

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/vector"
)

// The times are around midnight, on days that share their entries of the cache.
func TestFunctionsByDay(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	times := &vector.Vector{Kind: vector.Time, N: make([]int64, 2000)}
	for i := range times.N {
		day := random.Int64N(3) + (random.Int64N(5)-2)*cachedDays + (random.Int64N(3)-1)<<32
		times.N[i] = day*86400 + random.Int64N(3) - 1
	}
	tested := 0
	for _, f := range expr.Functions() {
		if len(f.Forms) == 0 || !f.Forms[0].ByDay {
			continue
		}
		tested++
		call := f.Forms[0].Call.(func(time.Time) int64)
		var s Scope
		rows := s.Begin(&vector.Batch{Cols: []*vector.Vector{times}, Len: times.Len()})
		got := liftByDay(func(*Scope, []int32) *vector.Vector { return times }, call)(&s, rows)
		for i := range times.N {
			if want := call(times.Time(i)); got.N[i] != want {
				t.Fatalf("%s of %s is %d, want %d", f.Name(), times.Time(i), got.N[i], want)
			}
		}
	}
	if tested == 0 {
		t.Error("no function depends only on the day")
	}
}
