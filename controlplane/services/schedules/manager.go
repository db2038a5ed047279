package schedules

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"sync"
	"time"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/lifecycle"
	"github.com/runink/runink/controlplane/runs/metastore"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/iolock"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/wake"
)

// Runs is the part of the run manager that a Manager needs.
type Runs interface {
	// Submit submits a run on behalf of a principal. Repeating a request ID returns the same run.
	Submit(ctx context.Context, principal string, req *apiv1.SubmitRunRequest) (*apiv1.Run, error)
	// CheckScheduled is a dry run of Submit, for which the pipeline's tables need not exist yet. Those in the sorted
	// list rewritten may also have other columns.
	CheckScheduled(ctx context.Context, principal string, req *apiv1.SubmitRunRequest, rewritten ...string) (*apiv1.Run, error)
	// Get returns a run, or a NotFound error if it was deleted.
	Get(v barn.View, id string) (*apiv1.Run, error)
	// Watch calls send whenever the run changes, and returns after the run has finished.
	Watch(ctx context.Context, id string, send func(*apiv1.Run) error) error
	// Plan returns the plan of a bundle.
	Plan(ctx context.Context, digest string) (*plan.Plan, error)
}

// Clock is the time source for schedules. Tests inject a fake one.
type Clock interface {
	Now() time.Time
	After(d time.Duration) <-chan time.Time
}

type realClock struct{}

func (realClock) Now() time.Time                         { return time.Now() }
func (realClock) After(d time.Duration) <-chan time.Time { return time.After(d) }

// Config configures a Manager. Fields are required unless marked optional.
type Config struct {
	Barn *barn.Barn
	Runs Runs
	// Authorize returns nil if an owner is still allowed to run pipelines in a herd, and otherwise a Denied or
	// Unauthenticated error.
	Authorize func(v barn.View, o Owner, herd string) error
	Clock     Clock // optional
	Log       *slog.Logger
}

// Manager manages schedules. On the leader, Lead submits their runs. All methods are safe for concurrent use.
type Manager struct {
	cfg  Config
	wake chan struct{} // wakes Lead after a change

	// mu serializes Lead's changes to schedules with those made by users.
	mu        iolock.Mutex
	calendars calendarCache
}

// New returns a Manager. It submits no scheduled runs until Lead is called.
func New(cfg Config) *Manager {
	if cfg.Clock == nil {
		cfg.Clock = realClock{}
	}
	return &Manager{cfg: cfg, wake: make(chan struct{}, 1)}
}

func (m *Manager) wakeLead() {
	wake.Up(m.wake)
}

// maxSleep is the longest time that Lead sleeps. It ensures that Lead notices when the clock is set or a backup is
// restored. retryAfter is how long Lead sleeps after an error.
const (
	maxSleep   = time.Minute
	retryAfter = 5 * time.Second
)

// Lead submits runs as they become due, until ctx is done. It runs on the leader.
func (m *Manager) Lead(ctx context.Context) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	wg.Go(func() {
		if err := m.wakeOnTableChanges(ctx); ctx.Err() == nil {
			m.cfg.Log.Warn("failed to watch the tables; their changes now start runs with a delay", "delay", maxSleep, "err", err)
		}
	})
	watched := map[string]chan struct{}{} // runs that schedules are waiting for; each channel is closed when its watch ends
	for ctx.Err() == nil {
		sleep, awaitedRuns, err := m.processAll(ctx)
		if err != nil && ctx.Err() == nil {
			m.cfg.Log.Warn("failed to process schedules", "err", err)
		}
		for run, watchDone := range watched {
			select {
			case <-watchDone:
				delete(watched, run)
			default:
			}
		}
		for _, run := range awaitedRuns {
			if watched[run] != nil {
				continue
			}
			watchDone := make(chan struct{})
			watched[run] = watchDone
			wg.Go(func() {
				defer m.wakeLead()
				defer close(watchDone)
				if err := m.cfg.Runs.Watch(ctx, run, func(*apiv1.Run) error { return nil }); err != nil && ctx.Err() == nil {
					m.cfg.Log.Warn("failed to watch a scheduled run", "run", run, "err", err)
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

// wakeOnTableChanges wakes Lead after each change of a table. It returns when ctx is done or Barn fails.
func (m *Manager) wakeOnTableChanges(ctx context.Context) error {
	for {
		v, err := m.cfg.Barn.View(ctx, barn.Stale)
		if err != nil {
			return err
		}
		w, err := m.cfg.Barn.Watch(ctx, metastore.Prefix, v.Cursor())
		for err == nil {
			m.wakeLead() // The first call covers the changes before the view.
			_, _, err = w.Next(ctx)
		}
		if !errors.Is(err, barn.ErrCompacted) {
			return err
		}
	}
}

// processAll processes every schedule that is due. It returns how long to sleep before the next call, and the runs
// that must finish before their schedules can continue.
func (m *Manager) processAll(ctx context.Context) (sleep time.Duration, awaitedRuns []string, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	v, all, err := m.localSchedules(ctx)
	if err != nil {
		return retryAfter, nil, err
	}
	sleep = maxSleep
	isChanged, err := m.recordAllPartitions(ctx, v, all)
	isRecorded := err == nil
	if !isRecorded {
		sleep = retryAfter
	}
	if isChanged {
		var verr error
		if v, all, verr = m.localSchedules(ctx); verr != nil {
			return retryAfter, nil, errors.Join(err, verr)
		}
	}
	triggers := newTriggerGraph(v, all)
	for _, s := range all {
		runs, serr := m.runSchedule(ctx, v, &s, triggers)
		if !isRecorded && s.Partitioned != nil { // A time or the end of a run that was not recorded would wake Lead at once.
			err = errors.Join(err, serr)
			continue
		}
		awaitedRuns = append(awaitedRuns, runs...)
		nextDue, terr := m.nextTime(&s)
		if serr = cmp.Or(serr, terr); serr != nil {
			err, sleep = errors.Join(err, serr), min(sleep, retryAfter)
		} else if !nextDue.IsZero() {
			sleep = min(sleep, max(0, nextDue.Sub(m.cfg.Clock.Now())))
		}
	}
	return sleep, awaitedRuns, err
}

func (m *Manager) localSchedules(ctx context.Context) (v barn.View, all []Schedule, err error) {
	if v, err = m.cfg.Barn.View(ctx, barn.Stale); err == nil {
		all, err = List(v, "")
	}
	return v, all, err
}

// recordAllPartitions precedes all submissions, so that a reader sees what its writers have yet to do.
func (m *Manager) recordAllPartitions(ctx context.Context, v barn.View, all []Schedule) (isChanged bool, err error) {
	g := newTriggerGraph(v, all)
	for i := range all {
		if all[i].Partitioned != nil {
			changed, serr := m.recordPartitions(ctx, v, g, &all[i])
			isChanged, err = isChanged || changed, errors.Join(err, serr)
		}
	}
	return isChanged, err
}

// runSchedule submits a schedule's due runs, and returns those of its runs whose end it must see. The caller must hold mu.
func (m *Manager) runSchedule(ctx context.Context, v barn.View, s *Schedule, triggers *triggerGraph) (awaited []string, _ error) {
	if s.Partitioned != nil {
		return m.runPartitions(ctx, v, triggers, s)
	}
	lastRun := s.Run
	if err := m.processSchedule(ctx, v, s, triggers); err != nil {
		return nil, err
	}
	if !s.Deferred.IsZero() && s.state() == active || len(s.On) > 0 && (s.Run != lastRun || triggers.isRunning(s)) {
		awaited = []string{s.Run}
	}
	return awaited, nil
}

// processSchedule submits the due run of a schedule without partitions, if any. The caller must hold mu.
func (m *Manager) processSchedule(ctx context.Context, v barn.View, s *Schedule, triggers *triggerGraph) error {
	if s.state() != active || s.Partitioned != nil {
		return nil
	}
	run, progress, err := m.dueRun(v, s, triggers)
	if err != nil {
		return err
	}
	kind, stopReason := CmdAdvance, ""
	if run != (dueRun{}) {
		err := m.cfg.Authorize(v, s.Owner, s.Herd)
		if isAuthError(err) {
			kind, stopReason = CmdStop, cause(err)
		} else if err == nil {
			err = m.submit(ctx, v, s, run, &progress)
		}
		if err != nil && kind != CmdStop {
			return err
		}
	}
	if kind == CmdAdvance && progress == s.Progress {
		return nil
	}
	return m.record(ctx, kind, s, stopReason, progress)
}

// record proposes the leader's own change of a schedule, and replaces s with the result.
func (m *Manager) record(ctx context.Context, kind string, s *Schedule, why string, progress Progress) error {
	var changed Schedule
	if err := m.propose(ctx, Principal, kind, "", change{Herd: s.Herd, Name: s.Name, Why: why, Progress: progress}, &changed); err != nil {
		return err
	}
	*s = changed
	return nil
}

// nextTime returns the next scheduled time, which is zero if the schedule has no times or is not active.
func (m *Manager) nextTime(s *Schedule) (time.Time, error) {
	if s.Times == "" || s.state() != active {
		return time.Time{}, nil
	}
	cal, err := m.calendars.get(&s.Definition)
	if err != nil {
		return time.Time{}, err
	}
	return cal.Next(s.Done), nil
}

// dueRun is a run for a scheduled time or, if commit is not 0, for the change of a table at that time.
type dueRun struct {
	time   time.Time
	commit uint64
}

// dueRun returns the run to submit now, which may be zero, and the progress without that run.
func (m *Manager) dueRun(v barn.View, s *Schedule, triggers *triggerGraph) (run dueRun, progress Progress, err error) {
	progress = s.Progress
	if s.Times != "" {
		cal, err := m.calendars.get(&s.Definition)
		if err != nil {
			return run, progress, err
		}
		run.time, progress, err = s.due(cal, m.cfg.Clock.Now(), func() (bool, error) { return m.isRunActive(v, s.Run) })
		if err != nil || !run.time.IsZero() {
			return run, progress, err
		}
	}
	if len(s.On) == 0 {
		return run, progress, nil
	}
	change, _, err := triggers.due(s)
	return dueRun{change.time, change.commit}, progress, err
}

// cause returns err's message without the operation prefix, because the schedule's record provides its own context.
func cause(err error) string {
	if e, ok := errors.AsType[*errs.Error](err); ok && e.Err != nil {
		return e.Err.Error()
	}
	return err.Error()
}

// isAuthError reports whether an error from Config.Authorize is a denial, as opposed to a failure of the check itself.
func isAuthError(err error) bool {
	return errs.IsAny(err, errs.Denied, errs.Unauthenticated)
}

// isRunActive reports whether a run exists and has not finished.
func (m *Manager) isRunActive(v barn.View, id string) (bool, error) {
	if id == "" {
		return false, nil
	}
	r, err := m.cfg.Runs.Get(v, id)
	if errors.Is(err, errs.NotFound) {
		return false, nil
	}
	return err == nil && r.Ended == nil, err
}

// submit submits a due run and records it in progress. A rejected submission is also recorded there, so
// submit returns only errors that may be temporary.
func (m *Manager) submit(ctx context.Context, v barn.View, s *Schedule, run dueRun, progress *Progress) error {
	r, err := m.submitOnce(ctx, v, s, run)
	progress.Deferred, progress.Seen = time.Time{}, max(progress.Seen, run.commit)
	if isRejection(err) {
		progress.SkipReason = "the run for " + run.time.Format(time.RFC3339) + " was rejected: " + cause(err)
		return nil
	}
	if err != nil {
		return err
	}
	progress.Run, progress.RunTime, progress.SkipReason = r.Id, run.time, ""
	if len(s.On) == 0 {
		return nil
	}
	if v, err = m.view(ctx); err != nil {
		return err
	}
	if spec, ok := v.Get(model.SpecPrefix + r.Id); ok { // The entry that created the spec has pinned the versions that the run reads.
		progress.Seen = spec.Created
	}
	return nil
}

// isRejection reports whether a submission has failed for good.
func isRejection(err error) bool {
	switch errs.KindOf(err) {
	case errs.Invalid, errs.NotFound, errs.Denied, errs.Exhausted, errs.Unimplemented, errs.Conflict:
		return true
	}
	return false
}

func (m *Manager) submitOnce(ctx context.Context, v barn.View, s *Schedule, run dueRun) (*apiv1.Run, error) {
	req := s.request(run.time)
	if run.commit == 0 {
		req.RequestId = "schedule " + s.Herd + "/" + s.Name + " " + run.time.UTC().Format(time.RFC3339)
		return m.submitRequest(ctx, s, req)
	}
	// The ID does not name the change, because a later one may have followed. Two runs at once could commit in the wrong order.
	req.RequestId = fmt.Sprintf("schedule %s/%s %d after %d", s.Herd, s.Name, s.Added.UnixNano(), s.Seen)
	return m.submitOrAdopt(ctx, v, s, req)
}

func (m *Manager) submitRequest(ctx context.Context, s *Schedule, req *apiv1.SubmitRunRequest) (*apiv1.Run, error) {
	r, err := m.cfg.Runs.Submit(ctx, s.Owner.Principal, req)
	for _, warning := range r.GetWarnings() {
		m.cfg.Log.Warn(warning, "herd", s.Herd, "schedule", s.Name, "run", r.Id)
	}
	return r, err
}

// submitOrAdopt returns the run that an earlier leader has submitted without recording it, or else a new one.
func (m *Manager) submitOrAdopt(ctx context.Context, v barn.View, s *Schedule, req *apiv1.SubmitRunRequest) (*apiv1.Run, error) {
	data, _, isSubmitted := v.StoredResult(ctx, lifecycle.CmdSubmit, s.Owner.Principal, req.RequestId)
	if !isSubmitted {
		return m.submitRequest(ctx, s, req)
	}
	var submitted lifecycle.Submitted
	err := json.Unmarshal(data, &submitted)
	return &apiv1.Run{Id: submitted.Run}, errs.Wrap("decode result of "+lifecycle.CmdSubmit, err)
}

// request returns the submission request for a due time, without a request ID.
func (d *Definition) request(due time.Time) *apiv1.SubmitRunRequest {
	req := &apiv1.SubmitRunRequest{Herd: d.Herd, BundleDigest: d.Bundle, Params: map[string]string{}, Terms: d.Terms}
	maps.Copy(req.Params, d.Params)
	if d.HasScheduledParam {
		req.Params[plan.Scheduled] = due.UTC().Format(time.RFC3339)
	}
	for _, in := range d.Inputs {
		req.Inputs = append(req.Inputs, &apiv1.RunInput{Block: in.Block, Digest: in.Digest, Size: in.Size, File: in.File, Uri: in.URI})
	}
	return req
}

func (m *Manager) propose(ctx context.Context, principal, kind, requestID string, payload, result any) error {
	return m.cfg.Barn.ProposeJSON(ctx, barn.Command{Kind: kind, Version: 1, Principal: principal, RequestID: requestID, Time: m.cfg.Clock.Now()}, payload, result)
}
