package pipeline

import (
	"log/slog"

	"github.com/runink/runink/agent/cache"
	"github.com/runink/runink/agent/hardware"
	"github.com/runink/runink/agent/telemetry"
	"github.com/runink/runink/agent/workload"
	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/egress"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/internal/slicechan"
)

// Runner holds the state that all pipeline slices on a node share. Set the exported fields before the first call,
// and do not change them afterwards.
type Runner struct {
	Node       workload.Node
	Blobs      workload.Blobs
	Cache      *cache.Cache
	GPUs       *hardware.GPUs
	Systems    Systems
	Metrics    *telemetry.Metrics
	Relay      *egress.Relay // makes outbound connections if the node has no route to the outside; optional
	ScratchDir string        // directory on the scratch drives, for spill files; optional
	HostSystem bool          // see agent.Config
	TimeScale  retry.Scale
	Log        *slog.Logger

	checkpoints checkpointStream
}

// NewSlice returns the workload of an attempt.
func (r *Runner) NewSlice(t workload.Attempt, assignment *apiv1.SliceAssignment) workload.Workload {
	s := pipelineSlice{Attempt: t, runner: r, node: r.Node, herd: assignment.Herd, bundle: assignment.BundleDigest, planSlice: workload.PlanSlice(assignment)}
	switch role := workload.RoleOf(assignment); {
	case assignment.Stream:
		return newStreamSlice(s, assignment)
	case role == slicechan.RoleCoordinator:
		return coordinatorSlice{s, make(chan struct{}, 1)}
	case role == slicechan.RoleWorker && assignment.Egress != nil:
		return workerSlice{s}
	}
	return s
}
