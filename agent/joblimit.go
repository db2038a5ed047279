package agent

import (
	"context"
	"time"

	"github.com/runink/runink/internal/slicechan"
	"github.com/runink/runink/slice/keeper"
)

// wantLimit notes the time limit that the leader has for a job, in seconds.
func (t *batchJob) wantLimit(seconds int64) {
	for {
		select {
		case t.limit <- seconds:
			return
		case <-t.limit:
		}
	}
}

// keepLimit tells a job's first process of each new time limit, and kills a job that outlasts it, until ctx ends. A job's
// user can stop that process. The keeper need not do this, because it kills the slices of a node whose agent stays away.
func (t *batchJob) keepLimit(ctx context.Context, conn *slicechan.Conn) {
	r := t.jobRecord()
	if r == nil { // It was launched by an earlier release, and the keeper has its limit.
		return
	}
	select {
	case <-t.wanted: // The record's limit may be old.
	case <-ctx.Done():
		return
	}
	var over <-chan time.Time
	for told := int64(-1); ; {
		select {
		case <-ctx.Done():
			return
		case seconds := <-t.limit:
			if seconds == told {
				continue
			}
			if told, over = seconds, nil; seconds > 0 {
				over = time.After(max(0, r.Launched+time.Duration(seconds)*time.Second-keeper.Boottime()) + t.a.scaled(jobGrace))
			}
			if err := conn.Send(slicechan.Down{TimeLimit: &seconds}); err != nil && !hungUp(err) {
				t.log.Warn("time limit not sent", "err", err)
			}
		case <-over:
			if err := t.update(func(r *record) { r.TimedOut = true }); err != nil {
				t.log.Error("record not saved", "err", err)
			}
			t.insist(func(ctx context.Context) error { return t.a.cfg.Keeper.Kill(ctx, t.id, "its time limit has passed") })
		}
	}
}
