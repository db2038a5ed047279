package placement

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/lifecycle"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/scheduler"
)

// Config configures the placement loop.
type Config struct {
	Barn      *barn.Barn
	Directory model.Directory
	Tables    *model.Cache
	// Propose submits a command on behalf of the scheduler. An essential command is accepted even if the disk is
	// nearly full.
	Propose func(ctx context.Context, kind string, essential bool, payload, out any) error
	// Demand returns the demand of a coordinator on a node. It is the zero value if it is not known.
	Demand func(node string, coordinator lifecycle.AttemptKey) Demand
	// ReportedUntil reports whether a slice that was placed on a node at one time is known not to have ended long before
	// another. After an outage, that takes until the node has sent its reports.
	ReportedUntil func(node string, placed, until time.Time) bool
	Retry         time.Duration // delay after a rejected placement or an error
	Log           *slog.Logger
}

// Loop is the placement loop for one term as leader. It also answers queries about waiting runs. Its queue is empty
// until Run is called. All methods are safe for concurrent use.
type Loop struct {
	cfg       Config
	waiting   *waitQueue
	decisions *decisionLog
	forecast  forecast
	demand    demandSignal
}

// NewLoop returns a Loop. It does nothing until Run is called.
func NewLoop(cfg Config) *Loop {
	return &Loop{cfg: cfg, waiting: newWaitQueue(), decisions: newDecisionLog()}
}

// Run places runs until ctx is done or Barn's state cannot be read.
func (l *Loop) Run(ctx context.Context) error {
	return (&placer{cfg: &l.cfg, waiting: l.waiting, decisions: l.decisions, demand: &l.demand}).run(ctx)
}

// DemandChanged tells the loop that Config.Demand has a new number of workers, or new workers to release.
func (l *Loop) DemandChanged() { l.demand.raise() }

// Reasons returns the reasons why a run's pending regions were not placed when they were last evaluated.
func (l *Loop) Reasons(run string) []scheduler.Unplaced {
	l.waiting.mu.Lock()
	defer l.waiting.mu.Unlock()
	return l.waiting.queue.Reasons(run)
}

// Explain is like Reasons, but also finds the reasons by node for a job behind the front of the queue. That requires
// reading all nodes and placements.
func (l *Loop) Explain(v barn.View, spec *model.Spec) ([]scheduler.Unplaced, error) {
	known := l.Reasons(spec.ID)
	if len(known) == 0 || !known[0].Behind {
		return known, nil
	}
	_, alone, err := l.Try(v, spec)
	if len(alone) == 0 {
		return known, err
	}
	return alone, nil
}

// Front calls scheduler.Queue.Front on the loop's queue.
func (l *Loop) Front() map[string]bool {
	l.waiting.mu.Lock()
	defer l.waiting.mu.Unlock()
	return l.waiting.queue.Front()
}

// Summary returns the summary of the first result of Reasons, or "". The channel is closed when the summary may have
// changed.
func (l *Loop) Summary(run string) (string, <-chan struct{}) {
	l.waiting.mu.Lock()
	defer l.waiting.mu.Unlock()
	return l.waiting.queue.Summary(run), l.waiting.changed
}

// WaitOf calls scheduler.Queue.WaitOf on the loop's queue.
func (l *Loop) WaitOf(run string) (scheduler.Wait, bool) {
	l.waiting.mu.Lock()
	defer l.waiting.mu.Unlock()
	return l.waiting.queue.WaitOf(run)
}

// Policy returns the policy that the scheduler used most recently.
func (l *Loop) Policy() *scheduler.Policy {
	l.waiting.mu.Lock()
	defer l.waiting.mu.Unlock()
	return l.waiting.policy
}

// Decisions calls emit for each of the last n decisions, oldest first. If n is 0, it emits all retained decisions.
func (l *Loop) Decisions(n int, emit func(*scheduler.Decision) error) error {
	return l.decisions.last(n, emit)
}

// Try returns where a run's regions would be placed now if no other run were waiting.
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

// FirstFit returns the first variant of a run that can be placed immediately. If there is none, it returns the first
// variant that would fit the nodes and the quota on an idle cluster, or else the last variant.
func (l *Loop) FirstFit(v barn.View, choices []*model.Spec) (*model.Spec, error) {
	if len(choices) == 1 {
		return choices[0], nil
	}
	p := &placer{cfg: &l.cfg, assumeAwake: true}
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

// NeededNodes returns the nodes that waiting runs need, including sleeping nodes that must be woken. It calls
// scheduler.NeededNodes on a copy of the queue.
func (l *Loop) NeededNodes(v barn.View, getFollowers func(barn.View) (map[string]scheduler.Followers, error), asleep []string, limit int) (map[string]bool, error) {
	l.waiting.mu.Lock()
	hasWaiting := l.waiting.queue.Len() > 0
	l.waiting.mu.Unlock()
	if !hasWaiting {
		return nil, nil
	}
	p := &placer{cfg: &l.cfg, waiting: newWaitQueue(), assumeAwake: true}
	followers, err := getFollowers(v)
	if err := errors.Join(err, p.load(v)); err != nil {
		return nil, err
	}
	return scheduler.NeededNodes(p.st, p.waiting.queue, followers, asleep, limit), nil
}

// forecastTimeout limits the simulation. It is a time and not a number of passes, because the cost of a pass varies a
// thousandfold with the number of nodes and the variety of jobs.
const forecastTimeout = 2 * time.Second

// forecast caches the last result of scheduler.Forecast, which many users may request at the same time.
type forecast struct {
	mu     sync.Mutex
	starts map[string]int64
	index  uint64
	until  time.Time
}

// Forecast returns the expected start times of waiting runs. It calls scheduler.Forecast on a copy of the queue. The
// caller must not modify the result.
//
// A result is cached for ten times as long as it took to compute, so forecasts use at most a tenth of a CPU. If
// Barn's state has not changed, the result is cached for up to policyRefreshInterval longer.
func (l *Loop) Forecast(v barn.View, getFollowers func() (map[string]scheduler.Followers, error)) (map[string]int64, error) {
	f := &l.forecast
	f.mu.Lock()
	defer f.mu.Unlock()
	begin := time.Now()
	if late := begin.Sub(f.until); late < 0 || late < policyRefreshInterval && f.index == v.Index() {
		return f.starts, nil
	}
	followers, err := getFollowers()
	if err != nil {
		return nil, err
	}
	p := &placer{cfg: &l.cfg, waiting: newWaitQueue()}
	if err := p.load(v); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(context.Background(), forecastTimeout) // not the caller's context, because the result is shared
	defer cancel()
	f.starts, f.index = scheduler.Forecast(ctx, p.st, p.waiting.queue, followers), v.Index()
	f.until = time.Now().Add(10 * time.Since(begin))
	return f.starts, nil
}
