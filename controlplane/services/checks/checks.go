package checks

import (
	"context"
	"fmt"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/health"
)

// Checks implements service.Checker.
func (s *server) Checks() []service.Check {
	return []service.Check{
		{Name: health.Nodes, Run: s.checkNodes},
		{Name: "node certificates", Scope: service.OnEachReplica, Run: s.checkOwnCertificate},
		{Name: "submissions", Scope: service.OnEachReplica, Run: s.checkSubmissions},
	}
}

func (s *server) checkNodes(_ context.Context, v barn.View) (problems []*v1.HealthProblem, _ error) {
	nodes, err := s.runs.Nodes(v)
	if err != nil {
		return nil, err
	}
	for _, n := range nodes {
		problems = append(problems, health.OfNode(n)...)
		if low, err := runs.HasLowDisk(v, n.Name); err != nil {
			return nil, err
		} else if low {
			problems = append(problems, health.LowDiskOf(n.Name))
		}
	}
	if lost := s.runs.NodesLostTogether(); lost > 0 {
		problems = append(problems, &v1.HealthProblem{
			Severity: health.Critical, Subject: "many lost",
			Reason:  fmt.Sprintf("%d nodes fell silent together, so their jobs are requeued slowly", lost),
			Advice:  "check the network, and drain each node that is really down",
			Command: "runink node drain NODE --down --reason outage",
		})
	}
	return problems, nil
}

func (s *server) checkOwnCertificate(context.Context, barn.View) ([]*v1.HealthProblem, error) {
	return health.NodeCertificate(s.h.Node, s.h.Issuer.Expiry(), time.Now()), nil
}

const (
	// failingAfter is longer than a change of leader, during which failures are expected.
	failingAfter = 10 * time.Second
	// quietAfter is the time without a submission after which the cause may be gone, so the problem becomes a warning.
	// Where submissions are rare, the time is longer, so that the severity does not change between them.
	quietAfter = time.Minute
)

func (s *server) checkSubmissions(context.Context, barn.View) (problems []*v1.HealthProblem, _ error) {
	for kind, f := range s.h.Submissions.Failing() {
		if f.Last.Sub(f.First) < s.h.TimeScale.Apply(failingAfter) {
			continue
		}
		p := s.h.ProblemOf(fmt.Sprintf("the last %d %s through %s failed, most recently at %s", f.Count, kind, s.h.Node, f.Last.UTC().Format(time.RFC3339)), f.Err)
		p.Subject = string(kind)
		if time.Since(f.Last) > max(s.h.TimeScale.Apply(quietAfter), 2*f.LongestGap) {
			p.Severity = health.Warning
		}
		problems = append(problems, p)
	}
	return problems, nil
}
