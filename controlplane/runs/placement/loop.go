package placement

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/scheduler"
)

// Config is what the placement loop needs of its replica.
type Config struct {
	Barn      *barn.Barn
	Directory model.Directory
	Tables    *model.Cache
	// Propose has a command applied in the scheduler's name. An essential one is accepted even if the disk is nearly full.
	Propose func(ctx context.Context, kind string, essential bool, payload, out any) error
	Retry   time.Duration // after a refusal or an error
	Log     *slog.Logger
}

// Loop is the placement loop of one leadership, and what it knows about the runs that wait. All methods are safe for
// concurrent use. Before Run it knows of none.
type Loop struct {
	cfg       Config
	why       *waiting
	decisions *decisions
	forecast  forecast
}

// NewLoop returns a Loop that does nothing until Run.
func NewLoop(cfg Config) *Loop {
	return &Loop{cfg: cfg, why: newWaiting(), decisions: newDecisions()}
}

// Run places runs until ctx ends, or the state cannot be read.
func (l *Loop) Run(ctx context.Context) error {
	return (&placer{cfg: &l.cfg, why: l.why, rec: l.decisions}).run(ctx)
}

// Why says what the pending regions of a run wait for, as of when they were last looked at.
func (l *Loop) Why(run string) []scheduler.Unplaced {
	l.why.mu.Lock()
	defer l.why.mu.Unlock()
	return l.why.queue.Why(run)
}

// Summary is the summary of the first that Why says, or "". The channel is closed when that may have changed.
func (l *Loop) Summary(run string) (string, <-chan struct{}) {
	l.why.mu.Lock()
	defer l.why.mu.Unlock()
	return l.why.queue.Summary(run), l.why.changed
}

// WaitOf is scheduler.Queue.WaitOf.
func (l *Loop) WaitOf(run string) (scheduler.Wait, bool) {
	l.why.mu.Lock()
	defer l.why.mu.Unlock()
	return l.why.queue.WaitOf(run)
}

// Policy returns the rules that the scheduler used last.
func (l *Loop) Policy() *scheduler.Policy {
	l.why.mu.Lock()
	defer l.why.mu.Unlock()
	return l.why.policy
}

// Decisions hands the last n decisions (0: all that are kept) to emit, oldest first.
func (l *Loop) Decisions(n int, emit func(*scheduler.Decision) error) error {
	return l.decisions.last(n, emit)
}

// Try says where the regions of a run would be placed now, if nothing else waited.
func (l *Loop) Try(v barn.View, spec *model.Spec) ([]scheduler.Placement, []scheduler.Unplaced, error) {
	p := &placer{cfg: &l.cfg}
	if err := p.load(v); err != nil {
		return nil, nil, err
	}
	placed, unplaced := p.try(spec)
	return placed, unplaced, nil
}

func (p *placer) try(spec *model.Spec) ([]scheduler.Placement, []scheduler.Unplaced) {
	var groups []scheduler.Group
	for i := range spec.Regions {
		groups = append(groups, groupOf(spec, i))
	}
	return scheduler.Place(p.st, groups)
}

// FirstFit returns the first of some forms of a run that can be placed at once. If the run must wait in any case, that is the
// first for which the nodes and the quota have room when nothing else runs, or else the last.
func (l *Loop) FirstFit(v barn.View, choices []*model.Spec) (*model.Spec, error) {
	if len(choices) == 1 {
		return choices[0], nil
	}
	p := &placer{cfg: &l.cfg, awake: true}
	if err := p.load(v); err != nil {
		return nil, err
	}
	return p.firstFit(choices), nil
}

func (p *placer) firstFit(choices []*model.Spec) *model.Spec {
	for range 2 {
		for _, spec := range choices {
			if _, unplaced := p.try(spec); len(unplaced) == 0 {
				return spec
			}
		}
		for _, slices := range p.placed {
			for key := range slices {
				run, slice, _ := strings.Cut(key, "/")
				p.st.Release(run, slice)
			}
		}
	}
	return choices[len(choices)-1]
}

// Needed is scheduler.Needed on a copy of the queue.
func (l *Loop) Needed(v barn.View, more func(barn.View) (map[string]scheduler.Followers, error), asleep []string, most int) (map[string]bool, error) {
	l.why.mu.Lock()
	waits := l.why.queue.Len() > 0
	if l.why.mu.Unlock(); !waits {
		return nil, nil
	}
	p := &placer{cfg: &l.cfg, why: newWaiting(), awake: true}
	behind, err := more(v)
	if err := errors.Join(err, p.load(v)); err != nil {
		return nil, err
	}
	return scheduler.Needed(p.st, p.why.queue, behind, asleep, most), nil
}

// forecast keeps the last result of scheduler.Forecast, which many users may ask for at once.
type forecast struct {
	mu     sync.Mutex
	starts map[string]int64
	index  uint64
	until  time.Time
}

// Forecast is scheduler.Forecast on a copy of the queue. The result is for reading only. It is reused while the state is the
// same, and otherwise for ten times as long as it took, so forecasts take at most a tenth of a processor.
func (l *Loop) Forecast(v barn.View, more func() (map[string]scheduler.Followers, error)) (map[string]int64, error) {
	f := &l.forecast
	f.mu.Lock()
	defer f.mu.Unlock()
	begin := time.Now()
	if late := begin.Sub(f.until); late < 0 || late < policyAge && f.index == v.Index() {
		return f.starts, nil
	}
	behind, err := more()
	if err != nil {
		return nil, err
	}
	p := &placer{cfg: &l.cfg, why: newWaiting()}
	if err := p.load(v); err != nil {
		return nil, err
	}
	f.starts, f.index = scheduler.Forecast(p.st, p.why.queue, behind), v.Index()
	f.until = time.Now().Add(10 * time.Since(begin))
	return f.starts, nil
}
