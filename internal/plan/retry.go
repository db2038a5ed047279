package plan

import "time"

// Retry says how a Go step or a connector is called again after an error that can pass.
type Retry struct {
	Times   int   `json:"times"`
	Backoff int64 `json:"backoff"` // nanoseconds before the first time; they double
	Budget  int64 `json:"budget"`  // nanoseconds, after which no call begins
}

// Wait returns the pause before the next call, after so many repeated calls and so much time. ok is false if there is no
// next call. r may be nil.
func (r *Retry) Wait(repeated int, spent time.Duration) (wait time.Duration, ok bool) {
	if r == nil || repeated >= r.Times {
		return 0, false
	}
	for wait = time.Duration(r.Backoff); repeated > 0 && wait < time.Hour; repeated-- {
		wait = min(2*wait, time.Hour)
	}
	return wait, wait <= time.Duration(r.Budget)-spent
}
