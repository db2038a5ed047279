package runs

import (
	"bytes"
	"context"
	"encoding/json"
	"strings"
	"sync"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/lifecycle"
	"github.com/runink/runink/controlplane/runs/model"
)

// publisher has outputs published again that could not be: sooner at first, and then every few minutes, for as
// long as their run is not given up. What it knows is lost with the leadership, and then the next leader begins
// with a short pause.
type publisher struct {
	t    *term
	mu   sync.Mutex
	next map[string]time.Duration // by run, on the leader's clock
}

// Pauses between two attempts to publish.
const (
	publishPause    = 2 * time.Second
	publishPauseMax = 5 * time.Minute
)

// all begins with every run that is being published.
func (p *publisher) all(v barn.View) {
	v.Range(model.LivePrefix, func(key string, _ barn.Value) bool {
		id := strings.TrimPrefix(key, model.LivePrefix)
		if val, ok := v.Get(model.StatePrefix + id); ok {
			p.changed(id, val.Data)
		}
		return true
	})
}

// changed looks at a run's new state.
func (p *publisher) changed(run string, data []byte) {
	if !bytes.Contains(data, []byte(model.RunPublishing)) && !bytes.Contains(data, []byte(`"paused":true`)) {
		return // as most are: not worth decoding
	}
	var st model.State
	if json.Unmarshal(data, &st) != nil || st.Phase != model.RunPublishing && st.Stream == nil {
		return // the committer reports what cannot be read
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, r := range st.Regions {
		if _, ok := p.next[run]; !ok && r.Phase == model.RegionWaiting && (st.Stream == nil || r.Paused) {
			pause := min(publishPause<<min(r.Retries, 10), publishPauseMax)
			p.next[run] = p.t.m.cfg.Clock.Now() + p.t.m.scaled(pause)
		}
	}
}

// due removes and returns the runs whose time has come.
func (p *publisher) due() []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	var out []string
	now := p.t.m.cfg.Clock.Now()
	for run, at := range p.next {
		if at <= now {
			out = append(out, run)
			delete(p.next, run)
		}
	}
	return out
}

func (p *publisher) run(ctx context.Context) {
	for {
		select {
		case <-p.t.m.cfg.Clock.After(p.t.m.scaled(publishPause / 4)):
		case <-ctx.Done():
			return
		}
		for _, run := range p.due() {
			if err := p.t.m.propose(ctx, lifecycle.Principal, lifecycle.CmdPublish, "", false, lifecycle.Publication{Run: run}, nil); err != nil && ctx.Err() == nil {
				p.t.m.log.Warn("outputs are not published again yet", "run", run, "err", err)
				p.mu.Lock()
				p.next[run] = p.t.m.cfg.Clock.Now() + p.t.m.scaled(publishPause)
				p.mu.Unlock()
			}
		}
	}
}
