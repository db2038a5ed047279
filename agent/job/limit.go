package job

import (
	"cmp"
	"context"
	"time"

	"github.com/runink/runink/agent/workload"
	"github.com/runink/runink/internal/slicechan"
)

// setTimeLimit queues the leader's latest time limit for the job. It also saves a changed limit, because the next
// agent may have no leader to ask.
func (t *Job) setTimeLimit(limit workload.TimeLimit) {
	if t.latestLimit == nil { // This is the assignment with which the job started.
		limit = *cmp.Or(t.Record().Limit, &limit)
	} else if limit != *t.latestLimit {
		if err := t.Update(func(r *workload.Record) { r.Limit = &limit }); err != nil {
			t.Log().Error("failed to save attempt record", "err", err)
		}
	}
	t.latestLimit = &limit
	t.suspended.Store(limit.Suspended)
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
// suspend that process.
func (t *Job) enforceTimeLimit(ctx context.Context, conn *slicechan.Conn) {
	r := t.launchRecord()
	if r == nil { // The limit cannot be enforced without the time of the launch.
		return
	}
	var expired <-chan time.Time
	for sent := (workload.TimeLimit{Seconds: -1}); ; {
		select {
		case <-ctx.Done():
			return
		case limit := <-t.timeLimit:
			if limit == sent {
				continue
			}
			sent, expired = limit, nil
			if limit.Seconds > 0 {
				expired = time.After(max(0, r.Launched+time.Duration(limit.Seconds)*time.Second-t.node.Boottime()) + t.node.Scaled(jobGrace))
			}
			if err := conn.Send(slicechan.Down{TimeLimit: &limit.Seconds, Suspended: limit.Suspended}); err != nil && !workload.IsSocketClosed(err) {
				t.Log().Warn("failed to send the time limit", "err", err)
			}
		case <-expired:
			if r.Held && t.callersMayBeAbsent() { // The init process may be keeping the output of finished tasks for srun.
				expired = time.After(t.node.Scaled(jobGrace))
				continue
			}
			if err := t.Update(func(r *workload.Record) { r.TimedOut = true }); err != nil {
				t.Log().Error("failed to save attempt record", "err", err)
			}
			t.RetryKill(func(ctx context.Context) error { return t.Kill(ctx, "time limit exceeded") })
		}
	}
}
