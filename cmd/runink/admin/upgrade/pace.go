package upgrade

import (
	"math"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
)

// Pace is v1.RolloutLimits before the number of nodes is known.
type Pace struct {
	MaxUnavailable          int32
	Percent                 bool // MaxUnavailable is a percentage of the nodes
	Canaries, MaxFailures   int32
	Soak, Timeout, Backfill time.Duration
}

// Limits returns the limits for a rollout over the given number of nodes.
func (p Pace) Limits(nodes int) *v1.RolloutLimits {
	if p.Percent {
		p.MaxUnavailable = int32(nodes) * p.MaxUnavailable / 100
	}
	seconds := func(d time.Duration) int64 { return int64(math.Ceil(d.Seconds())) }
	return &v1.RolloutLimits{
		MaxUnavailable: max(1, p.MaxUnavailable), Canaries: p.Canaries, MaxFailures: p.MaxFailures,
		SoakSeconds: seconds(p.Soak), TimeoutSeconds: seconds(p.Timeout), BackfillSeconds: seconds(p.Backfill),
	}
}
