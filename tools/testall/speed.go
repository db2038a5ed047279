package main

import (
	"math"
	"math/rand/v2"
	"slices"
	"time"
)

// referenceTime is the duration of calibrate on the kind of machine that costs are stated for. A first-generation
// AMD EPYC takes twice as long.
const referenceTime = 75 * time.Millisecond

// measureSlowness returns the factor by which tasks take longer here than their costs say. It is at least 1, because
// tests also wait for timers, which a faster CPU does not shorten.
func measureSlowness() float64 {
	best := time.Duration(math.MaxInt64)
	for range 3 {
		best = min(best, calibrate())
	}
	return max(1, float64(best)/float64(referenceTime))
}

// calibrate returns the time that a fixed piece of work takes. Like compilers and most tests, it depends on branches
// and on memory.
func calibrate() time.Duration {
	random := rand.New(rand.NewPCG(1, 1))
	numbers := make([]uint64, 1<<20)
	began := time.Now()
	for i := range numbers {
		numbers[i] = random.Uint64()
	}
	slices.Sort(numbers)
	return time.Since(began)
}
