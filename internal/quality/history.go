package quality

import (
	"slices"

	"github.com/runink/runink/internal/plan"
)

// History has the row counts of a pipeline's last successful runs, by block and oldest first. In a run that never ends
// they are those of its periods, or of each time that a table was read.
type History map[string][]int64

// With returns the history after one more run. It keeps only the blocks that have a rule about change.
func (h History) With(results []Result) History {
	next := History{}
	for _, r := range results {
		if r.Metric == plan.MetricChange {
			next[r.Block] = append(slices.Clone(last(h[r.Block], plan.MaxComparedRuns-1)), r.Rows)
		}
	}
	return next
}

// Add notes the newest count of a block, and keeps those that a rule can compare it with.
func (h History) Add(block string, rows int64) {
	h[block] = append(slices.Clone(last(h[block], plan.MaxComparedRuns)), rows)
}

// JudgeNewest makes a result about change that of the newest count of its block, against so many before it.
func (h History) JudgeNewest(r *Result, runs int) {
	if all := h[r.Block]; len(all) > 0 {
		r.Rows = all[len(all)-1]
		r.compare(last(all[:len(all)-1], runs))
	}
}

// compare passes if there is nothing to differ from.
func (r *Result) compare(earlier []int64) {
	r.Value = change(r.Rows, earlier)
	r.Passed = r.Value == nil || holds(*r.Value, r.Operator, r.Limits)
}

func last(counts []int64, n int) []int64 { return counts[max(len(counts)-n, 0):] }

// change returns by how many percent rows differs from the mean of earlier counts, or nil if there are none. A mean
// below one row counts as one.
func change(rows int64, earlier []int64) *float64 {
	if len(earlier) == 0 {
		return nil
	}
	var sum int64
	for _, n := range earlier {
		sum += n
	}
	mean := float64(sum) / float64(len(earlier))
	return new(100 * (float64(rows) - mean) / max(mean, 1))
}
