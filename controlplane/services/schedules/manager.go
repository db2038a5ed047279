package schedules

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"sync"
	"time"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
)

// Runs is what a Manager needs of who runs pipelines.
type Runs interface {
	// Submit submits a run in the name of a principal. The same request id gives the same run.
	Submit(ctx context.Context, principal string, req *apiv1.SubmitRunRequest) (*apiv1.Run, error)
	// Get returns a run. NotFound if it was deleted.
	Get(v barn.View, id string) (*apiv1.Run, error)
	// Watch sends a run at each change, and returns after its end.
	Watch(ctx context.Context, id string, send func(*apiv1.Run) error) error
	// Plan returns the plan of a bundle.
	Plan(ctx context.Context, digest string) (*plan.Plan, error)
}

// Clock is the time of calendars. Tests inject another.
type Clock interface {
	Now() time.Time
	After(d time.Duration) <-chan time.Time
}

type realClock struct{}

func (realClock) Now() time.Time                         { return time.Now() }
func (realClock) After(d time.Duration) <-chan time.Time { return time.After(d) }

// Config is what a Manager needs. Everything without "optional" is required.
type Config struct {
	Barn *barn.Barn
	Runs Runs
	// May returns nil if an owner may still run pipelines in a herd, else Denied or Unauthenticated.
	May   func(v barn.View, o Owner, herd string) error
	Clock Clock // optional
	Log   *slog.Logger
}

// Manager serves schedules. On the leader, Lead submits their runs. All methods are safe for concurrent use.
type Manager struct {
	cfg  Config
	wake chan struct{} // something changed that Lead looks at

	// mu keeps what Lead does to a schedule apart from what its users do.
	mu        sync.Mutex
	calendars calendars
}

// New returns a Manager. It submits nothing by itself: see Lead.
func New(cfg Config) *Manager {
	if cfg.Clock == nil {
		cfg.Clock = realClock{}
	}
	return &Manager{cfg: cfg, wake: make(chan struct{}, 1)}
}

func (m *Manager) poke() {
	select {
	case m.wake <- struct{}{}:
	default: // it looks anyway
	}
}

// How long Lead sleeps at most, because somebody may set the clock or restore a backup, and after an error.
const (
	lookEvery  = time.Minute
	retryAfter = 5 * time.Second
)

// Lead submits what comes due until ctx ends. It runs on the leader.
func (m *Manager) Lead(ctx context.Context) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	followed := map[string]chan struct{}{} // runs whose end something waits for; closed after it
	for ctx.Err() == nil {
		sleep, waits, err := m.pass(ctx)
		if err != nil && ctx.Err() == nil {
			m.cfg.Log.Warn("schedules are not up to date", "err", err)
		}
		for run, end := range followed {
			select {
			case <-end:
				delete(followed, run)
			default:
			}
		}
		for _, run := range waits {
			if followed[run] != nil {
				continue
			}
			end := make(chan struct{})
			followed[run] = end
			wg.Go(func() {
				defer m.poke()
				defer close(end)
				if err := m.cfg.Runs.Watch(ctx, run, func(*apiv1.Run) error { return nil }); err != nil && ctx.Err() == nil {
					m.cfg.Log.Warn("a schedule's run is not followed", "run", run, "err", err)
					select {
					case <-m.cfg.Clock.After(retryAfter):
					case <-ctx.Done():
					}
				}
			})
		}
		select {
		case <-m.wake:
		case <-m.cfg.Clock.After(sleep):
		case <-ctx.Done():
		}
	}
	return nil
}

// pass deals with everything that is due. It returns how long nothing else will be, and the runs whose end
// schedules wait for.
func (m *Manager) pass(ctx context.Context) (sleep time.Duration, waits []string, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	v, err := m.cfg.Barn.View(ctx, barn.Stale)
	if err != nil {
		return retryAfter, nil, err
	}
	all, err := List(v, "")
	if err != nil {
		return lookEvery, nil, err
	}
	sleep = lookEvery
	for _, s := range all {
		next, serr := m.settle(ctx, v, &s)
		if serr != nil {
			err, sleep = errors.Join(err, serr), min(sleep, retryAfter)
			continue
		}
		if !s.Waits.IsZero() && s.state() == active {
			waits = append(waits, s.Run)
		}
		if !next.IsZero() {
			sleep = min(sleep, max(0, next.Sub(m.cfg.Clock.Now())))
		}
	}
	return sleep, waits, err
}

// settle deals with what is due of one schedule, and returns when something is next. The caller holds mu.
func (m *Manager) settle(ctx context.Context, v barn.View, s *Schedule) (next time.Time, err error) {
	if s.state() != active {
		return next, nil
	}
	cal, err := m.calendars.of(&s.Definition)
	if err != nil {
		return next, err
	}
	run, progress, err := s.due(cal, m.cfg.Clock.Now(), func() (bool, error) { return m.busy(v, s.Run) })
	if err != nil {
		return next, err
	}
	kind, why := CmdAdvance, ""
	if !run.IsZero() {
		err := m.cfg.May(v, s.Owner, s.Herd)
		if mayNot(err) {
			kind, why = CmdStop, cause(err)
		} else if err == nil {
			err = m.submit(ctx, s, run, &progress)
		}
		if err != nil && kind != CmdStop {
			return next, err
		}
	}
	if kind == CmdStop || progress != s.Progress {
		if *s, err = m.propose(ctx, Principal, kind, "", change{Herd: s.Herd, Name: s.Name, Why: why, Progress: progress}); err != nil {
			return next, err
		}
	}
	if s.state() != active {
		return next, nil
	}
	return cal.Next(s.Done), nil
}

// cause is an error without what was being done: a schedule's record says that in its own words.
func cause(err error) string {
	if e, ok := errors.AsType[*errs.Error](err); ok && e.Err != nil {
		return e.Err.Error()
	}
	return err.Error()
}

// mayNot reports whether an error of Config.May is its verdict.
func mayNot(err error) bool {
	return errors.Is(err, errs.Denied) || errors.Is(err, errs.Unauthenticated)
}

// busy reports whether a run is not over.
func (m *Manager) busy(v barn.View, id string) (bool, error) {
	if id == "" {
		return false, nil
	}
	r, err := m.cfg.Runs.Get(v, id)
	if errors.Is(err, errs.NotFound) {
		return false, nil
	}
	return err == nil && r.Ended == nil, err
}

// submit submits the run of a due time and notes it in progress. An error is one that may pass: a submission that
// is refused is noted, too.
func (m *Manager) submit(ctx context.Context, s *Schedule, due time.Time, progress *Progress) error {
	req := s.request(due)
	req.RequestId = "schedule " + s.Herd + "/" + s.Name + " " + due.UTC().Format(time.RFC3339)
	r, err := m.cfg.Runs.Submit(ctx, s.Owner.Principal, req)
	progress.Waits = time.Time{}
	switch errs.KindOf(err) {
	case errs.Invalid, errs.NotFound, errs.Denied, errs.Exhausted, errs.Unimplemented, errs.Conflict:
		progress.Why = "the run of " + due.Format(time.RFC3339) + " was refused: " + cause(err)
		return nil
	}
	if err != nil {
		return err
	}
	progress.Run, progress.RunTime, progress.Why = r.Id, due, ""
	return nil
}

// request is the submission of a run for a due time, without its id.
func (d *Definition) request(due time.Time) *apiv1.SubmitRunRequest {
	req := &apiv1.SubmitRunRequest{Herd: d.Herd, BundleDigest: d.Bundle, Params: map[string]string{}, Terms: d.Terms}
	for k, v := range d.Params {
		req.Params[k] = v
	}
	if d.TakesTime {
		req.Params[plan.Scheduled] = due.UTC().Format(time.RFC3339)
	}
	for _, in := range d.Inputs {
		req.Inputs = append(req.Inputs, &apiv1.RunInput{Block: in.Block, Digest: in.Digest, Size: in.Size, File: in.File, Uri: in.URI})
	}
	return req
}

func (m *Manager) propose(ctx context.Context, principal, kind, requestID string, payload any) (s Schedule, err error) {
	data, err := json.Marshal(payload)
	if err != nil {
		return s, errs.E(errs.Internal, "encode "+kind, "%w", err)
	}
	res, err := m.cfg.Barn.Propose(ctx, barn.Command{
		Kind: kind, Version: 1, Payload: data, Principal: principal, RequestID: requestID, Time: m.cfg.Clock.Now(),
	})
	if err != nil {
		return s, err
	}
	if err := json.Unmarshal(res.Data, &s); err != nil {
		return s, errs.E(errs.Internal, "decode result of "+kind, "%w", err)
	}
	return s, nil
}
