package backups

import (
	"cmp"
	"context"
	"fmt"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/health"
)

// Checks implements service.Checker.
func (s *server) Checks() []service.Check {
	return []service.Check{
		{Name: "backups", Run: checkHistory},
		{Name: "backups", Scope: service.OnEachReplica, Run: s.checkShared},
	}
}

func checkHistory(_ context.Context, v barn.View) ([]*v1.HealthProblem, error) {
	st, err := readState(v)
	return st.problems(time.Now()), err
}

// checkShared finds a directory that only the leader has, whose backups would be lost with that machine.
func (s *server) checkShared(ctx context.Context, v barn.View) ([]*v1.HealthProblem, error) {
	const timeout = 3 * time.Second
	st, err := readState(v)
	if err != nil || !st.isOn() || st.Location.Dir == "" || len(st.Backups) == 0 {
		return nil, err
	}
	if err = s.stat(ctx, st.uriOf(st.newest()), timeout); err == nil {
		return nil, nil
	}
	return []*v1.HealthProblem{{
		Severity: health.Warning, Node: s.h.Node, Subject: "directory", Reason: s.h.Node + " cannot see the newest backup: " + err.Error(),
		Advice: hintOf(err) + "; then take another backup", Command: nowCommand,
	}}, nil
}

// minOverdue allows a backup to take longer than a short interval.
const minOverdue = time.Hour

func (st *state) problems(now time.Time) (problems []*v1.HealthProblem) {
	if !st.isOn() {
		return []*v1.HealthProblem{{
			Severity: health.Warning, Subject: off, Reason: "the cluster does not back itself up",
			Advice: "name an S3 bucket or a shared directory", Command: setCommand,
		}}
	}
	last := st.newest()
	if since := cmp.Or(last.Time, st.Requested, now); now.Sub(since) > st.Every+max(st.Every, minOverdue) {
		problems = append(problems, &v1.HealthProblem{
			Severity: health.Critical, Subject: "age", Command: nowCommand,
			Reason: fmt.Sprintf("no backup has reached %s since %s", st.Location, since.UTC().Format(time.RFC3339)),
		})
	}
	if f := st.Failure; f != nil {
		problems = append(problems, &v1.HealthProblem{
			Severity: health.Warning, Node: f.Node, Subject: "failure", Reason: "the last backup failed on " + f.Node + ": " + f.Reason,
			Advice: f.Hint + "; then try again", Command: nowCommand,
		})
	}
	if last.Lost > 0 {
		problems = append(problems, &v1.HealthProblem{
			Severity: health.Warning, Subject: "incomplete", Reason: fmt.Sprintf("the newest backup lacks %d artifacts, which the leader could not read", last.Lost),
			Advice: "repair the artifacts or their store, and take another backup", Command: nowCommand,
		})
	}
	return problems
}
