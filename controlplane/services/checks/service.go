// Package checks implements HealthService, which serves the results of all services' health checks. It also has the
// checks of nodes and of submissions. It does not modify any state.
package checks

import (
	"context"
	"slices"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/runs"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/bounded"
	"github.com/runink/runink/internal/health"
)

// Limits on concurrent calls of Check, each of which makes the leader read all nodes.
const maxCalls, maxCallsPerUser = 4, 2

// Service defines HealthService.
func Service() service.Definition {
	return service.Definition{
		Desc: &v1.HealthService_ServiceDesc,
		REST: v1.RegisterHealthServiceHandler,
		Rules: map[string]service.Rule{
			v1.HealthService_Check_FullMethodName:        {Allow: service.AtLeast(service.Viewer), Route: service.ToAny},
			v1.HealthService_CheckReplica_FullMethodName: {Allow: []service.Role{service.Control}, Route: service.ToAny},
		},
		New: func(h *service.Host, r *runs.Manager) any {
			return &server{h: h, runs: r, calls: bounded.NewSlots(maxCalls, maxCallsPerUser)}
		},
	}
}

type server struct {
	v1.UnimplementedHealthServiceServer
	h     *service.Host
	runs  *runs.Manager
	calls *bounded.Slots
}

// Check implements HealthService.
func (s *server) Check(ctx context.Context, _ *v1.CheckHealthRequest) (*v1.HealthReport, error) {
	caller := service.CallerOf(ctx)
	if caller.Role == service.Operator {
		return s.h.Health.Cluster(ctx)
	}
	release, err := s.calls.Take(ctx, caller.QueryKey())
	if err != nil {
		return nil, err
	}
	defer release()
	report, err := s.h.Health.Cluster(ctx)
	if err != nil {
		return nil, err
	}
	return redact(report), nil
}

// redact removes the details that only operators may see, such as the names of other herds' keys and runs.
func redact(report *v1.HealthReport) *v1.HealthReport {
	public := []string{health.ControlPlane, health.Nodes, health.Duties, health.Clocks, health.Disks}
	for i, p := range report.Problems {
		if !slices.Contains(public, p.Check) {
			report.Problems[i] = &v1.HealthProblem{
				Check: p.Check, Severity: p.Severity, Reason: "only operators can see the details", Advice: "ask an operator to run `runink doctor`",
			}
		}
	}
	return health.Merge(report)
}

// CheckReplica implements HealthService.
func (s *server) CheckReplica(ctx context.Context, _ *v1.CheckHealthRequest) (*v1.HealthReport, error) {
	return s.h.Health.Replica(ctx), nil
}
