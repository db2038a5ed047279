package jobs

import (
	"math"
	"math/rand/v2"

	"github.com/runink/runink/controlplane/simulate"
)

// lublinModel generates jobs by the workload model of Lublin and Feitelson. The parameters are those of the authors'
// program m_lublin99.c for a machine of 128 processors, without the distinction between batch and interactive jobs.
type lublinModel struct{ *rand.Rand }

const lublinCPUs = 128

// lublinTrace returns count jobs. It adds two things to the model: each time limit is one to three times the run
// time, and the arrival rate is scaled so that the jobs request the given fraction of the machine.
func lublinTrace(count int, load float64) *simulate.Trace {
	m, t := lublinModel{rand.New(rand.NewPCG(1, 1))}, &simulate.Trace{CPUs: lublinCPUs}
	var work, elapsed float64
	arrivals := make([]float64, count)
	for i := range arrivals {
		cpus := m.size()
		runtime := m.runtime(cpus)
		t.Jobs = append(t.Jobs, simulate.Job{CPUs: int64(cpus), Runtime: int64(runtime), Limit: int64(runtime * (1 + 2*m.Float64()))})
		work += cpus * runtime
		elapsed += expBelow(13, func() float64 { return m.gamma(10.2303*1.0225, 0.4871) })
		arrivals[i] = elapsed
	}
	for i, at := range arrivals {
		t.Jobs[i].Submit = int64(withDailyCycle(at / elapsed * work / lublinCPUs / load))
	}
	return t
}

func (m lublinModel) size() float64 {
	const serial, powerOfTwo, small = 0.244, 0.576, 0.86 // probabilities
	low, high := 0.8, 4.5
	if m.Float64() > small {
		low, high = high, math.Log2(lublinCPUs)
	}
	exponent := low + (high-low)*m.Float64()
	switch kind := m.Float64(); {
	case kind < serial:
		return 1
	case kind < serial+powerOfTwo:
		exponent = math.Round(exponent)
	}
	return math.Round(math.Exp2(exponent))
}

func (m lublinModel) runtime(cpus float64) float64 {
	return expBelow(12, func() float64 {
		if isShort := m.Float64() < 0.78-0.0054*cpus; isShort {
			return m.gamma(4.2, 0.94)
		}
		return m.gamma(312, 0.03)
	})
}

// expBelow returns e to the power of the first draw that does not exceed limit.
func expBelow(limit float64, draw func() float64) float64 {
	for {
		if x := draw(); x <= limit {
			return math.Exp(x)
		}
	}
}

// gamma draws from a gamma distribution whose shape is at least 1, by the method of Marsaglia and Tsang.
func (m lublinModel) gamma(shape, scale float64) float64 {
	d := shape - 1.0/3
	for {
		x := m.NormFloat64()
		if v := math.Pow(1+x/math.Sqrt(9*d), 3); v > 0 && math.Log(m.Float64()) < x*x/2+d*(1-v+math.Log(v)) {
			return d * v * scale
		}
	}
}

// withDailyCycle converts an arrival time at a constant rate into one at the model's rate for each half hour. That
// rate follows a gamma density over a day that begins at 05:00.
func withDailyCycle(seconds float64) float64 {
	const halfHour, day, firstSlot = 1800, 86400, 11
	var rates [day / halfHour]float64
	total := 0.0
	for i := range rates {
		x := float64(firstSlot + i)
		rates[i] = math.Pow(x, 8.1737-1) * math.Exp(-x/3.9631)
		total += rates[i]
	}
	days, fraction := math.Modf(seconds / day)
	slots, left := 0.0, fraction*total
	for _, rate := range rates {
		slots += min(1, max(0, left/rate))
		left -= rate
	}
	return days*day + slots*halfHour
}
