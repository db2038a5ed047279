package model

import (
	"time"
)

// Suspension records how long an attempt of a batch job has been suspended. It requires state version 4.
type Suspension struct {
	Since   int64 `json:"since,omitempty"`   // in Unix seconds; 0 unless the attempt is suspended
	Earlier int64 `json:"earlier,omitempty"` // seconds of earlier suspensions
}

// Toggled returns the record after suspending a running attempt, or resuming a suspended attempt.
func (s Suspension) Toggled(now time.Time) Suspension {
	if s.Since == 0 {
		return Suspension{now.Unix(), s.Earlier}
	}
	return Suspension{0, s.Earlier + max(0, now.Unix()-s.Since)}
}

// Extend converts a time limit to seconds from the attempt's start. A suspended attempt has no limit, which is 0.
func (s Suspension) Extend(limit int64) int64 {
	if limit == 0 || s.Since != 0 {
		return 0
	}
	return limit + s.Earlier
}
