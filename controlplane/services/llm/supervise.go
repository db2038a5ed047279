package llm

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/lifecycle"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/services/jobs"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/job"
)

const (
	// lookEvery is how often the leader looks at the programs, if their records do not change.
	lookEvery = 500 * time.Millisecond
	// maxFailures is how many failures of a program in a row fail a run.
	maxFailures = 3
	// steadyAfter is how long a job has to run until the failures before it no longer count, unless it may take longer to start.
	steadyAfter = 10 * time.Minute
	// The pause after a failure doubles from firstPause to maxPause.
	firstPause = 500 * time.Millisecond
	maxPause   = 5 * time.Minute
)

// supervise starts and stops the programs of providers, and fails the runs that wait for them in vain.
func (s *server) supervise(ctx context.Context) error {
	for ctx.Err() == nil {
		v, err := s.h.View(ctx, v1.Consistency_CONSISTENCY_STALE)
		if err != nil {
			return err
		}
		all, err := hostings.List(v, "")
		for i := range all {
			err = errors.Join(err, errs.Wrap("provider "+all[i].key(), s.tend(ctx, v, &all[i])))
		}
		if err != nil {
			return err
		}
		if err := s.awaitChange(ctx, v, len(all) > 0); err != nil {
			return err
		}
	}
	return nil
}

func (s *server) awaitChange(ctx context.Context, v barn.View, hasPrograms bool) error {
	pause := time.Hour
	if hasPrograms {
		pause = lookEvery
	}
	ctx, cancel := context.WithTimeout(ctx, pause)
	defer cancel()
	w, err := s.h.Barn.Watch(ctx, string(hostings), v.Cursor())
	if err == nil {
		_, _, err = w.Next(ctx)
	}
	if ctx.Err() != nil || errors.Is(err, barn.ErrCompacted) {
		return nil
	}
	return err
}

// tend takes the next step for one program. A step that changes the record makes supervise look again.
func (s *server) tend(ctx context.Context, v barn.View, h *hosting) (err error) {
	propose := func(kind string, payload any) error { return s.h.ProposeAs(ctx, principal, kind, payload, "", nil) }
	var j jobs.Status
	if h.Job != 0 {
		if j, err = s.jobs.Status(v, h.Job); err != nil {
			return err
		}
	}
	seen, err := h.follow(v, j)
	if err != nil {
		return err
	}
	if seen.Ended != nil || len(seen.Left) > 0 || seen.Why != "" {
		return propose(cmdFollow, seen)
	}
	if h.Program == nil {
		return nil
	}
	now := time.Now()
	for _, run := range h.runs() {
		u := h.Runs[run]
		if !u.Waits.IsZero() && now.Sub(u.Asked) > scaled(quietAfter, s.h.TimeScale) {
			return propose(cmdAsk, asking{h.key(), run, true})
		}
		if reason, hint := h.givesUp(u, j, s.h.TimeScale); reason != "" {
			if err := propose(lifecycle.CmdFail, lifecycle.Failure{Run: run, Reason: reason, Hint: hint}); err != nil {
				return err
			}
		}
	}
	if stop := h.stopDue(j, now); stop != nil {
		return propose(cmdStop, stop)
	}
	if !h.startDue(now) {
		return nil
	}
	start := starting{Key: h.key(), Program: h.Program}
	if start.Prepared, err = s.prepareJob(v, h); err != nil {
		start.Refusal = strings.TrimSuffix(err.Error()+"; "+errs.HintOf(err), "; ")
	}
	return propose(cmdStart, start)
}

func scaled(d time.Duration, timeScale float64) time.Duration {
	return time.Duration(float64(d) * max(1, timeScale))
}

// follow compares the record with the job and the runs.
func (h *hosting) follow(v barn.View, j jobs.Status) (following, error) {
	seen := following{Key: h.key()}
	if h.Job != 0 && !jobs.Live(v, h.Job) {
		seen.Ended = &ending{Job: h.Job, Failure: failureOf(j.Job)}
		if h.Program != nil && j.GetStarted() != nil {
			seen.Ended.Steady = j.Ended.AsTime().Sub(j.Started.AsTime()) >= max(steadyAfter, h.Program.StartTimeout)
		}
	}
	for _, run := range h.runs() {
		st, needs, err := h.neededBy(v, run)
		switch {
		case err != nil:
			return seen, err
		case !needs:
			seen.Left = append(seen.Left, run)
		case seen.Ended == nil && !h.Runs[run].Waits.IsZero():
			if why := "waits for provider " + h.Name + ": " + h.obstacle(j); why != st.Waits[h.waitName()] {
				seen.Why = why
			}
		}
	}
	return seen, nil
}

// neededBy reports whether a slice that names the provider has a node and has not ended. A slice that waits for a node does
// not count, because the program may hold the room that it waits for.
func (h *hosting) neededBy(v barn.View, run string) (*model.State, bool, error) {
	if _, live := v.Get(model.LivePrefix + run); !live || h.Program == nil {
		return nil, false, nil
	}
	spec, st, err := model.ReadRun(v, "read run", run)
	if err != nil || st.Final() {
		return nil, false, err
	}
	for _, sl := range spec.Slices {
		if !slices.Contains(slices.Collect(maps.Values(sl.Providers)), h.Name) {
			continue
		}
		state, _, err := model.Get[model.SliceState](v, model.SliceKey(run, sl.Name))
		if err != nil || state.Node != "" && state.Exit == nil {
			return &st, true, err
		}
	}
	return nil, false, nil
}

// startDue reports whether the program should get a job now.
func (h *hosting) startDue(now time.Time) bool {
	if h.Job != 0 {
		return false
	}
	// A run gets its tries quickly, however often the program failed before the run came.
	wanted, failures := h.Program.AlwaysOn, h.Failures
	for _, u := range h.Runs {
		if u.Failures < maxFailures {
			wanted, failures = true, min(failures, u.Failures)
		}
	}
	return wanted && (failures == 0 || now.Sub(h.Failure.At) >= min(firstPause<<min(failures-1, 20), maxPause))
}

// stopDue returns the command that stops the job, or nil if the job should stay.
func (h *hosting) stopDue(j jobs.Status, now time.Time) *stopping {
	stop := &stopping{Key: h.key(), Job: h.Job}
	switch {
	case h.Job == 0 || h.Stopping:
		return nil
	case j.LaunchFailed:
		stop.Failure = &failure{What: fmt.Sprintf("job %d %s", h.Job, j.Message)}
	case j.Restored:
	case h.Program.AlwaysOn || len(h.Runs) > 0:
		return nil
	case j.GetState() == job.Pending || now.Sub(h.Idle) >= h.Program.Idle:
		stop.Idle = true
	default:
		return nil
	}
	return stop
}
