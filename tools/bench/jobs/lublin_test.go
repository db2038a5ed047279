package jobs

import (
	"math"
	"testing"
)

func TestLublinTrace(t *testing.T) {
	const count = 10_000
	jobs := lublinTrace(count, 0.9).Jobs
	var serial, work, daytime float64
	for i, j := range jobs {
		if j.CPUs < 1 || j.CPUs > lublinCPUs || j.Runtime < 1 || j.Limit < j.Runtime || i > 0 && j.Submit < jobs[i-1].Submit {
			t.Fatalf("job %d is %+v", i, j)
		}
		if j.CPUs == 1 {
			serial++
		}
		if hour := 5 + j.Submit%86400/3600; hour >= 8 && hour < 20 {
			daytime++
		}
		work += float64(j.CPUs * j.Runtime)
	}
	load := work / lublinCPUs / float64(jobs[count-1].Submit)
	if math.Abs(serial/count-0.244) > 0.02 || math.Abs(load-0.9) > 0.02 || daytime/count < 0.65 {
		t.Errorf("%v jobs are serial, %v arrive by day, and the load is %v; want about 2440, 7400 and 0.9", serial, daytime, load)
	}
}
