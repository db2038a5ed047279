package blobs

import (
	"context"
	"fmt"
	"slices"
	"strings"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/artifacts"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/health"
)

// maxLostProblems limits the report of a cluster that has lost all of its blobs.
const maxLostProblems = 20

// Checks implements service.Checker.
func (s *server) Checks() []service.Check {
	return []service.Check{
		{Name: "artifacts", Scope: service.OnEachReplica, Run: s.checkDamage},
		{Name: "artifact store", Run: s.checkStore},
	}
}

func (s *server) checkDamage(_ context.Context, v barn.View) (problems []*v1.HealthProblem, _ error) {
	damage, err := s.h.Blobs.Damage(v)
	if err != nil {
		return nil, err
	}
	if len(damage.Waiting) > 0 {
		p := s.h.ProblemOf(fmt.Sprintf("%s lacks an intact copy of %d artifacts", s.h.Node, len(damage.Waiting)), damage.Cause)
		p.Severity = health.Warning
		problems = append(problems, p)
	}
	for _, blob := range damage.Lost[:min(len(damage.Lost), maxLostProblems)] {
		problems = append(problems, lostProblem(v, blob.Digest))
	}
	if more := len(damage.Lost) - maxLostProblems; more > 0 {
		problems = append(problems, &v1.HealthProblem{
			Severity: health.Critical, Reason: fmt.Sprintf("%d more artifacts have no intact copy", more),
			Advice: "restore a backup with artifacts, which undoes all changes since that backup", Command: "runink cluster restore FILE --yes",
		})
	}
	return problems, nil
}

func lostProblem(v barn.View, digest string) *v1.HealthProblem {
	const maxUsers = 10
	users := artifacts.Referrers(v, digest)
	users = users[:min(len(users), maxUsers)]
	p := &v1.HealthProblem{
		Severity: health.Critical, Subject: digest,
		Reason: fmt.Sprintf("no intact copy of %s exists; it is used by %s", digest, strings.Join(users, ", ")),
		Advice: "unless an automatic backup replaces it within minutes, upload or produce it again, or delete what uses it",
	}
	runIDs := slices.DeleteFunc(users, func(id string) bool {
		_, isRun := v.Get(model.SpecPrefix + id)
		return !isRun
	})
	if len(runIDs) > 0 {
		p.Command = "runink delete " + strings.Join(runIDs, " ")
	}
	return p
}

// checkStore reports if the leader cannot store new blobs.
func (s *server) checkStore(ctx context.Context, v barn.View) ([]*v1.HealthProblem, error) {
	b, _, err := s.h.Blobs.Bucket(v)
	if err != nil {
		return nil, err
	}
	command := "runink delete RUN"
	if b == nil {
		err = s.h.Blobs.CheckFreeSpace()
	} else {
		err = b.CheckMarker(ctx)
		command = "runink cluster store"
	}
	if err == nil {
		return nil, nil
	}
	return []*v1.HealthProblem{{
		Severity: health.Critical, Node: s.h.Node, Reason: s.h.Node + " cannot store artifacts: " + err.Error(), Advice: errs.HintOf(err), Command: command,
	}}, nil
}
