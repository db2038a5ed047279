package upgrade

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/internal/rollout"
	"github.com/runink/runink/internal/slicesx"
)

const pollInterval = time.Second

// Follow prints the progress of a rollout until only nodes that are off remain. It fails if the rollout stops, or if no
// node makes progress within the rollout's timeout. It never changes the rollout.
func Follow(ctx context.Context, api v1.RolloutServiceClient, r *v1.Rollout, progress io.Writer) (*v1.Rollout, error) {
	fmt.Fprintf(progress, "rollout %d has started, and continues if this command ends\n", r.Id)
	phases, lastProgress := map[string]string{}, time.Now()
	for {
		latest, err := api.Get(ctx, &v1.GetRolloutRequest{Id: r.Id})
		if err == nil {
			r = latest
		}
		for _, s := range r.Nodes {
			if phases[s.Name] != s.Phase {
				phases[s.Name] = s.Phase
				lastProgress = time.Now()
				printPhase(progress, r, s)
			}
		}
		stalled := time.Since(lastProgress).Seconds() > float64(r.Limits.TimeoutSeconds+r.Limits.SoakSeconds)
		unreachable := errs.IsTransient(err) // the only control node may be restarting
		switch {
		case unreachable && stalled:
			return nil, errs.E(errs.Timeout, opOf(r), "the cluster did not recover in time: %v", err).WithHint("run `runink doctor`")
		case unreachable:
		case err != nil:
			return nil, err
		case firstIn(r, rollout.Restarting) != nil:
		case r.State != rollout.Running:
			return r, outcome(r)
		case stalled:
			return nil, stallError(r)
		}
		if err := retry.Sleep(ctx, pollInterval); err != nil {
			return nil, err
		}
	}
}

func printPhase(w io.Writer, r *v1.Rollout, s *rollout.Step) {
	text := cmp.Or(s.Detail, s.Phase)
	switch {
	case s.Phase == rollout.Pending:
		return
	case s.Phase == rollout.Restarting && r.Kind == rollout.Upgrade:
		text = "restarting with " + Target{version: r.Target.Version, digest: r.Target.Digest}.name()
	case s.Phase == rollout.Done && s.WasUnhealthy:
		text = "restarted but still unhealthy; run `runink node list` for the reason"
	case s.Phase == rollout.Done:
		text = "ready"
	}
	fmt.Fprintf(w, "%s: %s\n", s.Name, text)
}

func opOf(r *v1.Rollout) string {
	if r.Kind == rollout.Undo {
		return "rollout undo"
	}
	return "node " + r.Kind
}

func firstIn(r *v1.Rollout, phases ...string) *rollout.Step {
	return slicesx.First(r.Nodes, func(s *rollout.Step) bool { return slices.Contains(phases, s.Phase) })
}

func outcome(r *v1.Rollout) error {
	s := firstIn(r, rollout.Failed, rollout.Overdue)
	switch {
	case r.State == rollout.Done, r.State == rollout.Waiting:
		return nil
	case s == nil:
		return errs.E(errs.Conflict, opOf(r), "rollout %d is %s", r.Id, r.State).WithHint("see `runink rollout get %d`", r.Id)
	}
	kind := errs.Unavailable
	if s.TimedOut {
		kind = errs.Timeout
	}
	details := "check the node's console"
	if r.Target != nil && !r.Target.Image {
		details = "run journalctl -u runink-upgrade -u runink-agent on that host"
	}
	next := "the command again"
	if r.Id != 0 {
		next = fmt.Sprintf("`runink rollout resume %d`; `runink rollout --help` shows how to give up", r.Id)
	}
	return errs.E(kind, opOf(r), "node %s %s", s.Name, s.Detail).WithHint("%s for details, then run %s", details, next)
}

func stallError(r *v1.Rollout) error {
	s := cmp.Or(firstIn(r, rollout.Draining), firstIn(r, rollout.Pending))
	what := fmt.Sprintf("node %s did not drain within %s: %s", s.GetName(), time.Duration(r.Limits.TimeoutSeconds)*time.Second, cmp.Or(s.GetDetail(), "the node is "+s.GetPhase()))
	if r.Id == 0 {
		return errs.E(errs.Timeout, opOf(r), "%s; the node was not changed", what).
			WithHint("run `runink ps` and `runink explain RUN` to see what cannot be rescheduled; wait for it to finish, or increase --timeout")
	}
	return errs.E(errs.Timeout, opOf(r), "%s; the rollout continues", what).WithHint("see `runink rollout get %d`, or end it with `runink rollout cancel %[1]d`", r.Id)
}

// Unchanged returns the error for a node that the user asked for, but that is off or was skipped.
func Unchanged(r *v1.Rollout, s *rollout.Step) error {
	kind := errs.Conflict
	if s.Phase == rollout.Offline && !strings.HasSuffix(s.Detail, "asleep") {
		kind = errs.Unavailable
	}
	return errs.E(kind, opOf(r), "%s: %s", s.Name, whyUnchanged(r, s)).WithHint("see `runink node get %s`", s.Name)
}

func whyUnchanged(r *v1.Rollout, s *rollout.Step) string {
	switch {
	case s.Phase == rollout.Skipped:
		return s.Detail
	case r.Id == 0:
		return s.Detail + ": run this command again when it is back"
	case s.Phase == rollout.Offline:
		return fmt.Sprintf("%s: rollout %d continues when it is back", s.Detail, r.Id)
	}
	return fmt.Sprintf("%s in rollout %d", s.Phase, r.Id)
}

// pollFor calls check until it returns true or an error. Reaching the limit is not an error.
func pollFor(ctx context.Context, limit time.Duration, check func() (bool, error)) error {
	for deadline := time.Now().Add(limit); ; {
		if done, err := check(); done || err != nil || time.Now().After(deadline) {
			return err
		}
		if err := retry.Sleep(ctx, pollInterval); err != nil {
			return err
		}
	}
}
