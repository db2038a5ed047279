package main

import (
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/scheduler"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/slurm"
)

func newExplainCmd() *cobra.Command {
	c := &cobra.Command{
		Use:     "explain RUN|JOB",
		Short:   "Say why a run or a batch job is not placed, or why a window does not close",
		Example: "  runink explain 1hkz3v0c8q2m4x7a\n  runink explain 4711",
		Args:    exactArgs(1, "one RUN"),
		RunE: withAPI(func(c *cobra.Command, api *apiclient.Client, args []string) error {
			if id, err := strconv.ParseUint(args[0], 10, 48); err == nil && len(args[0]) < 16 { // a run's id has 16 characters
				return explainJob(c, api, id)
			}
			e, err := v1.NewRunServiceClient(api).Explain(c.Context(), &v1.ExplainRunRequest{Id: args[0]})
			if err != nil {
				return err
			}
			return emit(c, e, func(w io.Writer) {
				fmt.Fprintln(w, e.Summary)
				for _, line := range e.Earlier {
					fmt.Fprintln(w, line)
				}
				slurm.PrintPriority(w, e.Priority)
				printStream(w, e.Stream)
				if len(e.Reasons) == 0 {
					return
				}
				fmt.Fprintln(w)
				row(w, "SLICE", "NODE", "LACKS", "WANTED", "AVAILABLE")
				for _, r := range e.Reasons {
					row(w, r.Slice, r.Node, r.Dimension, r.Wanted, r.Available)
				}
				fmt.Fprintln(w, "\nWhat helps:")
				for _, step := range remedies(e.Reasons) {
					fmt.Fprintln(w, "  "+step)
				}
			})
		}),
	}
	addClientFlags(c)
	addOutputFlag(c)
	return c
}

func explainJob(c *cobra.Command, api *apiclient.Client, id uint64) error {
	e, err := v1.NewJobServiceClient(api).Explain(c.Context(), &v1.ExplainJobRequest{Id: id})
	if err != nil {
		return err
	}
	return emit(c, e, func(w io.Writer) { slurm.PrintExplanation(w, e, time.Now()) })
}

// remedies are the next steps, one for each dimension that is in the way, in the order of the
// reasons.
func remedies(reasons []*v1.PlacementReason) []string {
	const more = "wait until other slices end; add a worker; or ask for less in @requires, and run it again"
	const ofQOS = "wait until other runs and jobs of the QOS end; or run it again with another --qos"
	byDimension := map[string]string{
		"cpu":                  more,
		"memory":               more,
		"disk":                 more,
		"spread":               `add a worker; or take spread="node" out of @affinity, and run it again`,
		"colocate":             "add a larger worker; or take colocate_with out of @affinity, and run it again",
		"wireguard":            "load the module wireguard on the workers and start their agents again; or let all slices fit one node",
		"label":                "runink node label NODE KEY=VALUE, where that is true",
		"domain":               "runink node label NODE KEY=VALUE, for workers that have no such label",
		"quota":                "wait until other slices of the herd end; or raise its quota: runink herd put --help",
		"priority":             "wait until the run ahead of it has started; or give it a --time that ends before then",
		"gpu":                  more,
		scheduler.OverUserJobs: ofQOS,
		scheduler.OverUserUse:  ofQOS,
		scheduler.OverQOSUse:   ofQOS,
		"maintenance":          "wait until the maintenance window ends: runink reservation list",
		"reservation":          "wait until the reservation ends: runink reservation list",
		"draining":             "runink node resume NODE",
	}
	var out []string
	for _, r := range reasons {
		dimension, _, _ := strings.Cut(r.Dimension, "/") // as of gpu/h100
		step, ok := byDimension[dimension]
		switch {
		case r.Dimension == "label" && r.Wanted == model.LabelGPUs:
			step = "add a worker with GPUs, or upgrade those that have some; or take gpu= out of @requires, and run it again"
		case r.Dimension == "label" && r.Wanted == model.LabelStreams:
			step = "upgrade the workers: their release runs no pipelines that follow their sources"
		case r.Dimension == "label" && strings.TrimPrefix(r.Wanted, "!") == model.LabelARM64:
			step = "to use nodes of the other architecture too, run the pipeline with --arch amd64,arm64"
		case ok:
		case r.Node == "": // there is none at all
			step = "add a worker: runink token create --help"
		default: // the node's state
			step = "runink doctor --node NODE, for nodes that are not ready"
		}
		if !slices.Contains(out, step) {
			out = append(out, step)
		}
	}
	return out
}
