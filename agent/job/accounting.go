package job

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"time"

	"github.com/runink/runink/agent/workload"
	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slurm/job"
	"github.com/runink/runink/slice/keeper"
)

// maxBlockingWaits is how many Wait calls may block at the same time. The limit leaves users enough connections for
// other commands.
const maxBlockingWaits = userConnections / 2

// maxWaitSeconds is how long a Wait call may block. It must be shorter than the API client's timeout of a call.
// Otherwise the call is abandoned, and the leader logs an error.
const maxWaitSeconds = 15

// Wait forwards the call to the leader. Calls beyond maxBlockingWaits return immediately, so their callers fall back
// to polling.
func (p jobProxy) Wait(ctx context.Context, req *apiv1.WaitForJobRequest) (*apiv1.WaitForJobResponse, error) {
	req.CallerUid, req.Seconds = callerUID(ctx), min(req.Seconds, maxWaitSeconds)
	select {
	case p.waits <- struct{}{}:
		defer func() { <-p.waits }()
	default:
		req.Seconds = 0
	}
	return withStatus(p.leader.Wait(ctx, req))
}

// earlyUsageInterval is how often usage is reported while any job is younger than job.UsageInterval.
const earlyUsageInterval = 5 * time.Second

// ReportUsage periodically reports the node's load and the running jobs' resource usage to the leader, until ctx is
// done.
func (rn *Runner) ReportUsage(ctx context.Context) error {
	var lastReport time.Time
	for tick := time.Tick(earlyUsageInterval); ; {
		select {
		case <-ctx.Done():
			return nil
		case <-tick:
		}
		if !rn.node.Connected() {
			continue
		}
		req, hasYoungJob, err := rn.jobUsage(ctx)
		if err == nil && (hasYoungJob || time.Since(lastReport) >= job.UsageInterval) {
			err, lastReport = rn.sendUsage(ctx, req), time.Now()
		}
		// The session already reports an unavailable leader.
		if err != nil && ctx.Err() == nil && (len(req.Jobs) > 0 || !errors.Is(err, errs.Unavailable)) {
			rn.deps.Log.Warn("failed to report job usage", "err", err)
		}
	}
}

func (rn *Runner) sendUsage(ctx context.Context, req *apiv1.ReportUsageRequest) error {
	ctx, cancel := context.WithTimeout(ctx, job.UsageInterval)
	defer cancel()
	var loadErr error
	req.Load, loadErr = nodeLoad(os.DirFS("/proc"))
	_, err := apiv1.NewJobServiceClient(rn.node.API()).ReportUsage(ctx, req)
	return cmp.Or(err, loadErr)
}

// nodeLoad reads proc_loadavg(5) and proc_meminfo(5).
func nodeLoad(proc fs.FS) (*apiv1.NodeLoad, error) {
	averages, loadErr := fs.ReadFile(proc, "loadavg")
	memory, err := fs.ReadFile(proc, "meminfo")
	if err := cmp.Or(loadErr, err); err != nil {
		return nil, err
	}
	_, available, _ := strings.Cut(string(memory), "MemAvailable:")
	var load1, load5 float64
	var kib int64
	_, loadErr = fmt.Sscan(string(averages), &load1, &load5)
	if _, err = fmt.Sscan(available, &kib); loadErr != nil || err != nil {
		return nil, fmt.Errorf("read the node's load: %w", cmp.Or(loadErr, err))
	}
	return &apiv1.NodeLoad{Load: load5, FreeMemory: kib << 10}, nil
}

// jobUsage measures the running jobs, and reports whether any of them is younger than job.UsageInterval.
func (rn *Runner) jobUsage(ctx context.Context) (req *apiv1.ReportUsageRequest, hasYoungJob bool, err error) {
	req, jobs := &apiv1.ReportUsageRequest{}, map[string]bool{}
	for _, j := range rn.deps.Jobs() {
		jobs[j.ID()] = true
	}
	if len(jobs) == 0 {
		return req, false, nil
	}
	all, err := rn.deps.ListSlices(ctx)
	for _, s := range all {
		if jobs[s.ID] && s.State == keeper.StateRunning {
			key := &apiv1.SliceKey{Run: s.Run, Slice: s.Slice, Epoch: s.Epoch}
			usage := workload.UsageOf(s.Usage)
			usage.Gpus = rn.deps.GPUUsage(s.ID)
			req.Jobs, hasYoungJob = append(req.Jobs, &apiv1.AttemptUsage{Key: key, Usage: usage}), hasYoungJob || time.Since(s.Started) < job.UsageInterval
		}
	}
	return req, hasYoungJob, err
}
