package simulate

import (
	"slices"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/mapsx"
)

// Result summarizes how one scheduling algorithm performed on a trace. Times are in seconds.
type Result struct {
	Scheduler  string  `json:"scheduler"`
	MeanWait   float64 `json:"mean_wait"`
	MedianWait int64   `json:"median_wait"`
	P95Wait    int64   `json:"p95_wait"`
	MaxWait    int64   `json:"max_wait"`
	// Slowdown is the mean of (wait + run time) / run time. The divisor is at least 10 seconds, and each ratio is at
	// least 1.
	Slowdown float64 `json:"slowdown"`
	// Utilization is the CPU utilization between the first submission and the end of the last job.
	Utilization float64 `json:"use"`
	// UserWait is the mean of the per-user mean waits, so a user with few jobs counts as much as one with many.
	UserWait float64 `json:"user_wait"`
	// Fairness is Jain's index across users. It is computed from the fraction of each user's total wait and run time
	// that was spent running. 1 means that all users were treated equally.
	Fairness float64 `json:"fairness"`
}

// Compare replays a trace on a machine with the given number of CPUs, once for each of the three algorithms.
//
// Errors: Invalid if a job is larger than the machine.
func Compare(t *Trace, cpus int64, s Settings) ([]Result, error) {
	if widest := slices.MaxFunc(t.Jobs, func(a, b Job) int { return int(a.CPUs - b.CPUs) }).CPUs; widest > cpus {
		return nil, errs.E(errs.Invalid, "simulate", "a job needs %d CPUs, but the machine has only %d", widest, cpus).WithHint("set the machine's size with --cpus")
	}
	return []Result{
		Measure("first come", t.Jobs, cpus, baseline(t.Jobs, cpus, false)),
		Measure("EASY backfill", t.Jobs, cpus, baseline(t.Jobs, cpus, true)),
		Measure("Runink", t.Jobs, cpus, replay(t.Jobs, cpus, s)),
	}, nil
}

// userTotals accumulates the jobs of one user.
type userTotals struct{ jobs, wait, runtime float64 }

// Measure summarizes a schedule. jobs must be sorted by submission time, and starts holds the start time of each.
func Measure(name string, jobs []Job, cpus int64, starts []int64) Result {
	const shortest = 10
	r, count := Result{Scheduler: name}, float64(len(jobs))
	waits, users := make([]int64, len(jobs)), map[int64]userTotals{}
	var end int64
	for i, j := range jobs {
		waits[i], end = starts[i]-j.Submit, max(end, starts[i]+j.Runtime)
		wait, ran, u := float64(waits[i]), float64(j.Runtime), users[j.User]
		r.MeanWait += wait / count
		r.Slowdown += max(1, (wait+ran)/max(shortest, ran)) / count
		r.Utilization += ran * float64(j.CPUs)
		users[j.User] = userTotals{u.jobs + 1, u.wait + wait, u.runtime + ran}
	}
	r.Utilization /= float64(cpus) * float64(end-jobs[0].Submit)
	slices.Sort(waits)
	r.MedianWait, r.P95Wait, r.MaxWait = waits[len(waits)/2], waits[len(waits)*95/100], waits[len(waits)-1]
	var sum, squares float64
	for _, u := range mapsx.Sorted(users) {
		running := u.runtime / (u.runtime + u.wait)
		r.UserWait, sum, squares = r.UserWait+u.wait/u.jobs/float64(len(users)), sum+running, squares+running*running
	}
	r.Fairness = sum * sum / (float64(len(users)) * squares)
	return r
}
