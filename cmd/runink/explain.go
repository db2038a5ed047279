package main

import (
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/scheduler"
	"github.com/runink/runink/internal/feature"
	"github.com/runink/runink/internal/overview"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/internal/slurm"
)

func newExplainCmd() *cobra.Command {
	c := &cobra.Command{
		Use:     "explain RUN|JOB",
		Short:   "Explain why a run or batch job is pending, or why a window does not close",
		Example: "  runink explain 1hkz3v0c8q2m4x7a\n  runink explain 4711",
		Args:    exactArgs(1, "one RUN or JOB"),
		RunE: withAPI(func(c *clusterCmd) error {
			if id, err := strconv.ParseUint(c.args[0], 10, 48); err == nil && len(c.args[0]) < 16 { // run IDs have 16 characters
				return explainJob(c, id)
			}
			return emitReply(c, v1.NewRunServiceClient(c).Explain, &v1.ExplainRunRequest{Id: c.args[0]}, func(w io.Writer, e *v1.ExplainRunResponse) {
				fmt.Fprintln(w, e.Summary)
				for _, line := range e.Earlier {
					fmt.Fprintln(w, line)
				}
				if e.Scaling != nil {
					row(w, overview.Scaling(e.Scaling))
				}
				slurm.PrintPriority(w, e.Priority)
				printStream(w, e.Stream)
				if len(e.Reasons) == 0 {
					return
				}
				nextTable(w, "SLICE", "NODE", "LACKS", "WANTED", "AVAILABLE")
				for _, r := range e.Reasons {
					row(w, r.Slice, r.Node, r.Dimension, r.Wanted, r.Available)
				}
				fmt.Fprintln(w, "\nPossible fixes:")
				for _, step := range remedies(e.Reasons) {
					fmt.Fprintln(w, "  "+step)
				}
			})
		}),
	}
	addClientFlags(c)
	return withOutputFlag(c)
}

func explainJob(c *clusterCmd, id uint64) error {
	return emitReply(c, v1.NewJobServiceClient(c).Explain, &v1.ExplainJobRequest{Id: id}, func(w io.Writer, e *v1.ExplainJobResponse) { slurm.PrintExplanation(w, e, time.Now()) })
}

// remedies returns one suggested fix for each resource or constraint (a dimension) that prevents placement. The
// fixes are in the same order as the reasons.
func remedies(reasons []*v1.PlacementReason) []string {
	const needsResources = "wait for other slices to finish, add a worker, or request less in @requires and resubmit"
	const overQOSLimit = "wait for other runs and jobs in the QOS to finish, or resubmit with a different --qos"
	byDimension := map[string]string{
		"cpu":                      needsResources,
		"memory":                   needsResources,
		"disk":                     needsResources,
		"spread":                   `add a worker, or remove spread="node" from @affinity and resubmit`,
		"colocate":                 "add a larger worker, or remove colocate_with from @affinity and resubmit",
		"wireguard":                "load the wireguard module on the workers and restart their agents, or make all slices fit on one node",
		"label":                    "label the nodes that qualify: runink node label NODE KEY=VALUE",
		"domain":                   "label the workers that do not have this label: runink node label NODE KEY=VALUE",
		"quota":                    "wait for the herd's other slices to finish, or raise its quota: runink herd put --help",
		"priority":                 "wait for the run ahead in the queue to start, or set a --time limit that ends before then",
		"gpu":                      needsResources,
		scheduler.OverQOSUserJobs:  overQOSLimit,
		scheduler.OverQOSUserUsage: overQOSLimit,
		scheduler.OverQOSUsage:     overQOSLimit,
		"maintenance":              "wait until the maintenance window ends: runink reservation list",
		"reservation":              "wait until the reservation ends: runink reservation list",
		"rebooting":                "wait until the nodes have restarted: runink rollout get",
		"draining":                 "runink node resume NODE",
	}
	var out []string
	for _, r := range reasons {
		dimension, _, _ := strings.Cut(r.Dimension, "/") // for example, gpu/h100
		step, ok := byDimension[dimension]
		switch {
		case r.Dimension == "label" && r.Wanted == feature.NodePipelineGPUs:
			step = "add a worker with GPUs, or remove gpu= from @requires and resubmit"
		case r.Dimension == "label" && r.Wanted == feature.NodeSystems:
			step = "add a worker that can mount systems: one that boots the image, or a host that runs jobs"
		case r.Dimension == "label" && r.Wanted == feature.NodePlanVersion6:
			step = "upgrade the workers, because their release cannot read the plan of this bundle: runink node upgrade"
		case r.Dimension == "label" && strings.TrimPrefix(r.Wanted, "!") == model.LabelARM64:
			step = "to also use nodes of the other architecture, run the pipeline with --arch amd64,arm64"
		case ok:
		case r.Node == "": // the cluster has no workers
			step = "add a worker: runink token create --help"
		default: // the dimension is the node's state
			step = "check the nodes that are not ready: runink doctor --node NODE"
		}
		out = slicesx.AppendNew(out, step)
	}
	return out
}
