package job

import (
	"context"
	"time"

	"github.com/runink/runink/agent/workload"
	"github.com/runink/runink/internal/slicechan"
)

// timeLimit says how long a job may run. The leader has already added the time for which the job was suspended.
type timeLimit struct {
	seconds   int64 // from the launch; 0 means no limit
	suspended bool
}

// setTimeLimit queues the leader's latest time limit for the job.
func (t *Job) setTimeLimit(limit timeLimit) {
	for {
		select {
		case t.timeLimit <- limit:
			return
		case <-t.timeLimit:
		}
	}
}

// enforceTimeLimit sends each new time limit to the job's init process, and kills the job if it exceeds the limit.
// It runs until ctx is done. The init process cannot be trusted to enforce the limit, because the job's user can
// suspend that process. The keeper does not need to enforce the limit while the agent is down, because it kills all
// slices anyway if the agent stays down.
func (t *Job) enforceTimeLimit(ctx context.Context, conn *slicechan.Conn) {
	r := t.launchRecord()
	if r == nil { // An older release launched the job, and the keeper enforces its limit.
		return
	}
	select {
	case <-t.Confirmed(): // Wait for the leader, because the limit in the record may be stale.
	case <-ctx.Done():
		return
	}
	var expired <-chan time.Time
	for sent := (timeLimit{seconds: -1}); ; {
		select {
		case <-ctx.Done():
			return
		case limit := <-t.timeLimit:
			if limit == sent {
				continue
			}
			sent, expired = limit, nil
			if limit.seconds > 0 {
				expired = time.After(max(0, r.Launched+time.Duration(limit.seconds)*time.Second-t.node.Boottime()) + t.node.Scaled(jobGrace))
			}
			if err := conn.Send(slicechan.Down{TimeLimit: &limit.seconds, Suspended: limit.suspended}); err != nil && !workload.IsSocketClosed(err) {
				t.Log().Warn("failed to send the time limit", "err", err)
			}
		case <-expired:
			if err := t.Update(func(r *workload.Record) { r.TimedOut = true }); err != nil {
				t.Log().Error("failed to save attempt record", "err", err)
			}
			t.RetryKill(func(ctx context.Context) error { return t.Kill(ctx, "time limit exceeded") })
		}
	}
}
