package schedules

import (
	"time"

	"github.com/runink/runink/internal/calendar"
	"github.com/runink/runink/internal/plan"
)

const (
	// punctual is how late a run may begin before its time counts as missed: a change of leaders takes
	// seconds.
	punctual = time.Minute
	// ahead is how far Done may be after the present before it is of a clock that was wrong.
	ahead = time.Hour
)

// due says what is to be done at a time: run is the due time to submit a run for, zero if there is none, and next
// is the progress to record, without that run. busy reports whether the last run is not over; it is asked only if
// that matters.
func (s *Schedule) due(c *calendar.Calendar, now time.Time, busy func() (bool, error)) (run time.Time, next Progress, err error) {
	next = s.Progress
	if next.Done.After(now.Add(ahead)) {
		next.Done = now
	}
	run = next.Waits
	if last := c.Last(next.Done, now); !last.IsZero() {
		next.Done = last
		if s.Missed == plan.MissedSkip && now.Sub(last) > punctual {
			next.Why = "no control node could start the run of " + last.Format(time.RFC3339)
		} else {
			run = last
		}
	}
	if run.IsZero() || s.Overlap == plan.OverlapAllow {
		return run, next, nil
	}
	wait, err := busy()
	if err != nil || !wait {
		return run, next, err
	}
	if s.Overlap == plan.OverlapSkip {
		next.Waits, next.Why = time.Time{}, "run "+s.Run+" was not over at "+run.Format(time.RFC3339)
	} else {
		next.Waits = run
	}
	return time.Time{}, next, nil
}
