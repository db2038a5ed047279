package runs

import (
	"bytes"
	"context"
	"encoding/json"
	"sync"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/lifecycle"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/retry"
)

// publishRetrier retries failed publications and paused regions with exponential backoff, capped at a few minutes.
// Its timers exist only in the leader's memory, so a new leader schedules the retries again.
type publishRetrier struct {
	t         *term
	mu        sync.Mutex
	nextRetry map[string]time.Duration // time of the next retry by run, on the leader's clock
}

// Initial and maximum backoff between attempts to publish.
const (
	publishBackoff    = 2 * time.Second
	maxPublishBackoff = 5 * time.Minute
)

// scan schedules a retry for every run in v that is waiting to be retried.
func (p *publishRetrier) scan(v barn.View) {
	for id := range barn.Names(v, model.LivePrefix) {
		if val, ok := v.Get(model.StatePrefix + id); ok {
			p.handleState(id, val.Data)
		}
	}
}

// handleState receives a run's new state in encoded form. It schedules a retry if a region of the run is waiting to
// be retried.
func (p *publishRetrier) handleState(run string, data []byte) {
	if !bytes.Contains(data, []byte(model.RunPublishing)) && !bytes.Contains(data, []byte(`"paused":true`)) {
		return // the common case; skip decoding
	}
	var st model.State
	if json.Unmarshal(data, &st) != nil {
		return // the committer logs decoding errors
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, r := range st.Regions {
		if _, ok := p.nextRetry[run]; !ok && st.AwaitsRetry(r) {
			backoff := retry.Exponential(publishBackoff, maxPublishBackoff).Delay(max(r.Retries, r.Outages))
			p.nextRetry[run] = p.t.m.cfg.Clock.Now() + p.t.m.cfg.TimeScale.Apply(backoff)
		}
	}
}

// due removes and returns the runs whose backoff has elapsed.
func (p *publishRetrier) due() []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	var out []string
	now := p.t.m.cfg.Clock.Now()
	for run, at := range p.nextRetry {
		if at <= now {
			out = append(out, run)
			delete(p.nextRetry, run)
		}
	}
	return out
}

func (p *publishRetrier) run(ctx context.Context) {
	for {
		select {
		case <-p.t.m.cfg.Clock.After(p.t.m.cfg.TimeScale.Apply(publishBackoff / 4)):
		case <-ctx.Done():
			return
		}
		for _, run := range p.due() {
			if err := p.t.m.propose(ctx, lifecycle.Principal, lifecycle.CmdPublish, "", false, lifecycle.Publication{Run: run}, nil); err != nil && ctx.Err() == nil {
				p.t.m.log.Warn("cannot restart publishing; retrying", "run", run, "err", err)
				p.mu.Lock()
				p.nextRetry[run] = p.t.m.cfg.Clock.Now() + p.t.m.cfg.TimeScale.Apply(publishBackoff)
				p.mu.Unlock()
			}
		}
	}
}
