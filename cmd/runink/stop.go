package main

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
)

func newStopCmd() *cobra.Command {
	var drain, kill bool
	c := &cobra.Command{
		Use:   "stop RUN",
		Short: "End a run; one that follows its sources takes a checkpoint first",
		Long: `Stop kills the slices of a run, and what it wrote is not published.

A run that follows its sources takes a last checkpoint instead, and stop waits until the sinks have its rows.
Its windows stay open, and the pipeline's next run goes on from there.`,
		Example: "  runink stop 1hkz3v0c8q2m4x7a\n  runink stop --drain 1hkz3v0c8q2m4x7a",
		Args:    exactArgs(1, "one RUN"),
		RunE: withAPI(func(c *cobra.Command, api *apiclient.Client, args []string) error {
			runs := v1.NewRunServiceClient(api)
			r, err := runs.Get(c.Context(), &v1.GetRunRequest{Id: args[0]})
			switch {
			case err != nil:
			case drain && r.Stream == nil:
				err = errs.E(errs.Invalid, c.CommandPath(), "run %s has no open windows", r.Id).WithField("--drain").WithHint("leave it out")
			case r.Stream == nil || kill:
				r, err = runs.Cancel(c.Context(), &v1.CancelRunRequest{Id: r.Id})
			default:
				r, err = v1.NewStreamServiceClient(api).Stop(c.Context(), &v1.StopStreamRequest{Id: r.Id, Drain: drain})
				if err == nil && !finalState(r.State) {
					fmt.Fprintf(c.ErrOrStderr(), "taking a checkpoint; `runink stop --kill %s` ends the run without it\n", r.Id)
					return watchRun(c, api, r.Id)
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
				fmt.Fprintf(w, "run %s is %s\n", r.Id, r.State)
			})
		}),
	}
	addClientFlags(c)
	addOutputFlag(c)
	c.Flags().BoolVar(&drain, "drain", false, "close all open windows before the last checkpoint")
	c.Flags().BoolVar(&kill, "kill", false, "take no checkpoint; the next run goes on from the one before")
	c.MarkFlagsMutuallyExclusive("drain", "kill")
	return c
}
