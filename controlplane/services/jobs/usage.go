package jobs

import (
	"context"
	"sync"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/controlplane/services/jobs/usagehistory"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/slurm/job"
)

// liveUsage holds the most recently reported resource usage of nodes and their running jobs. It exists only in the
// leader's memory.
type liveUsage struct {
	mu     sync.Mutex
	byNode map[string]nodeReport

	history usagehistory.Store
}

type nodeReport struct {
	jobs     map[attemptKey]*v1.Usage
	load     *v1.NodeLoad
	received time.Time
}

type attemptKey struct {
	run     string
	attempt uint64
}

// ReportUsage implements JobService. A report replaces the node's previous one.
func (s *server) ReportUsage(ctx context.Context, req *v1.ReportUsageRequest) (*v1.ReportUsageResponse, error) {
	all := map[attemptKey]*v1.Usage{}
	for _, j := range req.GetJobs() {
		all[attemptKey{j.GetKey().GetRun(), model.AttemptOf(j.GetKey().GetEpoch())}] = j.GetUsage()
	}
	s.usage.history.Record(service.CallerOf(ctx).Node(), time.Now(), req.GetJobs())
	s.usage.mu.Lock()
	defer s.usage.mu.Unlock()
	mapsx.Set(&s.usage.byNode, service.CallerOf(ctx).Node(), nodeReport{all, req.GetLoad(), time.Now()})
	return &v1.ReportUsageResponse{}, nil
}

// forJob sums the usage that a job's own nodes have reported for it. It returns nil if there are no reports.
func (u *liveUsage) forJob(row *v1.Job) *v1.Usage {
	nodes := map[string]bool{row.Node: true}
	for _, share := range row.Shares {
		nodes[share.Node] = true
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	var sum model.Usage
	for node := range nodes {
		sum.Add(model.UsageOf(u.byNode[node].jobs[attemptKey{row.Run, uint64(row.Restarts) + 1}]))
	}
	return sum.API()
}

// loadOf returns the load of a node, or nil if the node has not reported recently.
func (u *liveUsage) loadOf(node string) *v1.NodeLoad {
	u.mu.Lock()
	defer u.mu.Unlock()
	if report := u.byNode[node]; time.Since(report.received) < 3*job.UsageInterval {
		return report.load
	}
	return nil
}
