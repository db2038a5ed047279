package rollouts

import (
	"context"
	"errors"
	"fmt"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/scheduler"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/health"
	"github.com/runink/runink/internal/rollout"
)

// stuckAfter is how long a node may wait for something that has no deadline before the wait is reported.
const stuckAfter = time.Hour

// Checks implements service.Checker.
func (s *server) Checks() []service.Check {
	return []service.Check{{Name: "rollouts", Run: s.check}, {Name: "rollouts", Run: checkFinished}}
}

func (s *server) check(_ context.Context, v barn.View) (problems []*v1.HealthProblem, err error) {
	all, err := loadAll(v, isActive)
	for _, r := range all {
		if r.State == rollout.Paused {
			problems = append(problems, r.problem("", "is paused", "resume", "resume it, or end it with `runink rollout cancel`"))
		}
		for _, step := range r.Nodes {
			p, err := s.checkStep(v, r, step)
			if err != nil {
				return nil, err
			}
			if p != nil {
				problems = append(problems, p)
			}
		}
	}
	return problems, err
}

// checkFinished names the way back from an upgrade that was done before its last nodes became unhealthy.
func checkFinished(_ context.Context, v barn.View) (problems []*v1.HealthProblem, _ error) {
	r, err := load(v, 0)
	if errors.Is(err, errs.NotFound) {
		return nil, nil
	}
	if err != nil || r.Kind != rollout.Upgrade || r.State != rollout.Done {
		return nil, err
	}
	for _, step := range r.Nodes {
		if !rollout.IsWatched(step, time.Now().Unix()) {
			continue
		}
		n, _, err := barn.Get[model.NodeState](v, model.NodePrefix+step.Name)
		if err != nil {
			return nil, err
		}
		if n.State == model.NodeUnhealthy {
			problems = append(problems, r.problem(step.Name, "is done, but "+step.Name+" became unhealthy after its restart",
				"undo", "unless the node is at fault, reverse the upgrade"))
		}
	}
	return problems, nil
}

func (s *server) checkStep(v barn.View, r record, step *rollout.Step) (*v1.HealthProblem, error) {
	name := step.Name
	leaveOut := "cancel --nodes " + name
	switch {
	case rollout.HasFailed(step):
		return r.failure(step), nil
	case r.State != rollout.Running || time.Since(time.Unix(step.Since, 0)) < stuckAfter:
	case rollout.NeedsRepair(step):
		return r.problem(name, "is stuck: "+name+" "+step.Detail, leaveOut, "check the consoles, or leave the node out"), nil
	case step.Phase == rollout.Draining:
		if at, err := s.runs.IdleAt(v, name); err != nil || at != scheduler.Never {
			return nil, err
		}
		return r.problem(name, "is stuck: "+name+" runs work without a time limit", leaveOut, "cancel or requeue that work, or leave the node out"), nil
	}
	return nil, nil
}

func (r record) failure(step *rollout.Step) *v1.HealthProblem {
	subcommand, advice := "resume", "check the node's console, and then continue"
	switch {
	case r.State == rollout.Cancelled:
		subcommand, advice = "cancel", "check the node's console, and then release the node"
	case r.Kind == rollout.Upgrade:
		subcommand, advice = "undo", "if the node is at fault, repair it and run `runink rollout resume`; otherwise reverse the upgrade"
	}
	p := r.problem(step.Name, fmt.Sprintf("is %s: %s %s", r.State, step.Name, step.Detail), subcommand, advice)
	if step.Phase == rollout.Overdue { // the node is down
		p.Severity = health.Critical
	}
	return p
}

func (r record) problem(node, what, subcommand, advice string) *v1.HealthProblem {
	subject := fmt.Sprint("rollout ", r.Id)
	return &v1.HealthProblem{
		Severity: health.Warning, Node: node, Subject: subject, Reason: subject + " " + what,
		Command: fmt.Sprint("runink rollout ", subcommand, " ", r.Id), Advice: advice,
	}
}
