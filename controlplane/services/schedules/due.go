package schedules

import (
	"time"

	"github.com/runink/runink/internal/calendar"
	"github.com/runink/runink/internal/plan"
)

const (
	// maxStartDelay is how late a run may start before its due time counts as missed. It allows for a leader change,
	// which takes seconds.
	maxStartDelay = time.Minute
	// maxFutureProgress is how far in the future Progress.Done may be. A later value must have come from a wrong
	// clock, and is reset to the current time.
	maxFutureProgress = time.Hour
)

func (p *Progress) resetIfAhead(now time.Time) (wasAhead bool) {
	if wasAhead = p.Done.After(now.Add(maxFutureProgress)); wasAhead {
		p.Done, p.SweepUntil, p.Swept = now, time.Time{}, ""
	}
	return wasAhead
}

// due decides what the schedule should do at time now. runTime is the due time of the run to submit, or zero if no
// run is due. progress is the progress to record, which does not include that run yet. busy reports whether the
// previous run is still active; due calls it only if the answer is needed.
func (s *Schedule) due(c *calendar.Calendar, now time.Time, busy func() (bool, error)) (runTime time.Time, progress Progress, err error) {
	progress = s.Progress
	progress.resetIfAhead(now)
	runTime = progress.Deferred
	if last := c.Last(progress.Done, now); !last.IsZero() {
		progress.Done = last
		if s.Missed == plan.MissedSkip && now.Sub(last) > maxStartDelay {
			progress.SkipReason = "no control node could start the run of " + last.Format(time.RFC3339)
		} else {
			runTime = last
		}
	}
	if runTime.IsZero() || s.Overlap == plan.OverlapAllow {
		return runTime, progress, nil
	}
	isBusy, err := busy()
	if err != nil || !isBusy {
		return runTime, progress, err
	}
	if s.Overlap == plan.OverlapSkip {
		progress.Deferred, progress.SkipReason = time.Time{}, "run "+s.Run+" was still active at "+runTime.Format(time.RFC3339)
	} else {
		progress.Deferred = runTime
	}
	return time.Time{}, progress, nil
}
