package nodecmd

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/runink/runink/internal/node/nodeclock"
	"github.com/runink/runink/internal/retry"
)

// If no session has delivered the cluster's time for timeStaleAfter, a node polls for it every timePollInterval.
// Both are multiplied by the time scale.
const (
	timeStaleAfter   = 2 * time.Minute
	timePollInterval = 30 * time.Second
)

// sessionTime forwards the cluster time that agent sessions deliver, and polls for the time when there is no
// session. Without polling, a node whose recorded time is in the future would treat the certificates of all control
// nodes as expired. It would never open a session, and so never learn that its time is wrong.
type sessionTime struct {
	forward func(nodeclock.Reading)
	last    atomic.Pointer[time.Time] // when a session last delivered a reading
}

func (s *sessionTime) onReading(r nodeclock.Reading) {
	now := time.Now()
	s.last.Store(&now)
	s.forward(r)
}

// silence returns the time since the last reading, or since start if there was none.
func (s *sessionTime) silence(start time.Time) time.Duration {
	if last := s.last.Load(); last != nil {
		return time.Since(*last)
	}
	return time.Since(start)
}

// pollWhileStale calls fetch periodically while sessions deliver no time, until ctx is done. fetch must pass its
// reading to the same function as s.forward.
func (s *sessionTime) pollWhileStale(ctx context.Context, scale retry.Scale, fetch func(context.Context) error, log *slog.Logger) {
	start := time.Now()
	tick := time.NewTicker(scale.Apply(timePollInterval))
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		if s.silence(start) < scale.Apply(timeStaleAfter) {
			continue
		}
		if err := fetch(ctx); err != nil && ctx.Err() == nil {
			log.Warn("cannot compare this node's clock with the cluster's", "err", err)
		}
	}
}
