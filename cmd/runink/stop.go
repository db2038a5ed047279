package main

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/runs/model"
)

func newStopCmd() *cobra.Command {
	var drain, kill bool
	c := &cobra.Command{
		Use:   "stop RUN",
		Short: "Stop a run (a streaming run takes a checkpoint first)",
		Long: `Stop a run. For a batch run, the slices are killed and the output is not published.

A streaming run takes a final checkpoint instead, and the command waits until the sinks have received its
rows. Windows stay open, and the pipeline's next run resumes from that checkpoint.`,
		Example: "  runink stop 1hkz3v0c8q2m4x7a\n  runink stop --drain 1hkz3v0c8q2m4x7a",
		Args:    exactArgs(1, "one RUN"),
		RunE: withAPI(func(c *clusterCmd) error {
			runs := v1.NewRunServiceClient(c)
			r, err := runs.Get(c.Context(), &v1.GetRunRequest{Id: c.args[0]})
			switch {
			case err != nil:
			case drain && r.Stream == nil:
				err = badInput(c, "run %s has no open windows", r.Id).WithField("--drain").WithHint("omit the flag")
			case r.Stream == nil || kill:
				r, err = runs.Cancel(c.Context(), &v1.CancelRunRequest{Id: r.Id})
			default:
				r, err = v1.NewStreamServiceClient(c).Stop(c.Context(), &v1.StopStreamRequest{Id: r.Id, Drain: drain})
				if err == nil && !finalState(r.State) {
					eprintf(c, "taking a checkpoint; use `runink stop --kill %s` to stop without one\n", r.Id)
					return watchRun(c, c.Client, r.Id, false)
				}
			}
			if err != nil {
				return err
			}
			return emit(c, r, func(w io.Writer) {
				if r.State == model.RunSucceeded {
					fmt.Fprintf(w, "run %s has %s\n", r.Id, r.State)
					return
				}
				if !finalState(r.State) { // It has staged output.
					fmt.Fprintf(w, "run %s is stopping: %s\n", r.Id, r.Reason)
					return
				}
				fmt.Fprintf(w, "run %s is %s\n", r.Id, r.State)
			})
		}),
	}
	addClientFlags(c)
	addOutputFlag(c)
	c.Flags().BoolVar(&drain, "drain", false, "close all open windows before the final checkpoint")
	c.Flags().BoolVar(&kill, "kill", false, "stop without a checkpoint; the next run resumes from the previous one")
	c.MarkFlagsMutuallyExclusive("drain", "kill")
	return c
}
