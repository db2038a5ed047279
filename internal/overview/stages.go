package overview

import (
	"cmp"
	"fmt"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/units"
)

// Scaling describes in one line how a resized run uses the cluster. s must not be nil.
func Scaling(s *v1.RunScaling) string {
	text := "resized for " + units.HumanSize(s.InputBytes) + " of input"
	if s.CostlyStep != "" {
		text = "resized for step " + s.CostlyStep
	}
	switch memory := units.HumanSize(s.Memory); {
	case s.Memory == 0:
		return text
	case s.SingleReason != "":
		return fmt.Sprintf("%s: at least %s of memory for each slice; not divided into tasks, because %s", text, memory, s.SingleReason)
	case s.Workers > 0 || s.WantedWorkers > 0:
		return fmt.Sprintf("%s: at least %s of memory for each slice; workers: %d running, %d wanted", text, memory, s.Workers, s.WantedWorkers)
	default:
		return fmt.Sprintf("%s: at least %s of memory for each slice", text, memory)
	}
}

// Attempt returns the number of a region's attempt. A region without that number shows its epoch.
func Attempt(r *v1.RunRegion) uint64 { return cmp.Or(r.GetAttempt(), r.GetEpoch()) }

// StageTime formats the duration of a stage, or returns "" if it has not ended.
func StageTime(s *v1.Stage) string {
	if s.EndMillis == 0 {
		return ""
	}
	return Duration(time.Duration(s.EndMillis-s.StartMillis) * time.Millisecond)
}

// Skew formats the ratio of a stage's longest task to its mean task, or returns "" if no task has finished.
func Skew(s *v1.Stage) string {
	if s.MeanTaskMicros <= 0 {
		return ""
	}
	return fmt.Sprintf("%.1f", float64(s.MaxTaskMicros)/float64(s.MeanTaskMicros))
}

// Shares returns each slice's percentage of the time that all of them spent on tasks.
func Shares(all []*v1.SliceWork) []float64 {
	var total float64
	for _, s := range all {
		total += float64(s.BusyMicros)
	}
	shares := make([]float64, len(all))
	for i, s := range all {
		shares[i] = 100 * float64(s.BusyMicros) / max(total, 1)
	}
	return shares
}

// IsStoppedWorker reports whether a slice is a worker that was stopped on request. That is how every worker ends, so
// it is not a failure.
func IsStoppedWorker(region *v1.RunRegion, s *v1.RunSlice) bool {
	return s.Role == "worker" && region.State == "done"
}
