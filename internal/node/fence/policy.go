package fence

import (
	"math"
	"time"
)

// Never is a grace period or a time that does not end.
const Never = time.Duration(math.MaxInt64)

// Policy says what happens to a slice when its node's lease ends. The zero value kills the slice at once.
type Policy struct {
	// Grace is the time from the end of the lease until the slice is killed, or Never.
	Grace time.Duration `json:"grace,omitempty"`
	// Freeze keeps the slice frozen during the grace period. A new lease does not thaw it, because the leader may have
	// replaced it.
	Freeze bool `json:"freeze,omitempty"`
}

// Action is what a policy requires of a slice.
type Action int

// The actions.
const (
	Run Action = iota
	Freeze
	Kill
)

// At returns the action that is due at now, and the period for which it is due. Times are on the lease's clock.
func (p Policy) At(leaseEnd, now time.Duration) (a Action, since, until time.Duration) {
	killAt := leaseEnd + min(p.Grace, Never-leaseEnd)
	switch {
	case now >= killAt:
		return Kill, killAt, Never
	case !p.Freeze:
		return Run, 0, killAt
	case now >= leaseEnd:
		return Freeze, leaseEnd, killAt
	}
	return Run, 0, leaseEnd
}

// Exclusive reports whether the slice must never run beside its replacement. Only such a slice justifies a reboot.
func (p Policy) Exclusive() bool { return p.Freeze || p.Grace != Never }
