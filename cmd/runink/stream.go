package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
)

func newStreamCmd() *cobra.Command {
	c := &cobra.Command{
		Use: "stream", Short: "List and delete the checkpoints of pipelines that follow their sources",
		Long:    `A stream is the checkpoints of one pipeline in one herd. "runink run" goes on from its last one.`,
		Example: "  runink stream list",
	}
	addClientFlags(c)
	c.AddCommand(newStreamListCmd(), newStreamDeleteCmd())
	return c
}

func newStreamListCmd() *cobra.Command {
	var herd string
	c := &cobra.Command{
		Use: "list", Short: "List the pipelines that have checkpoints",
		Example: "  runink stream list --herd analytics",
		Args:    cobra.NoArgs,
		RunE: withAPI(func(c *cobra.Command, api *apiclient.Client, _ []string) error {
			all, err := v1.NewStreamServiceClient(api).List(c.Context(), &v1.ListStreamsRequest{Herd: herd})
			if err != nil {
				return err
			}
			return emit(c, all, func(w io.Writer) {
				row(w, "NAME", "HERD", "ID", "RUN", "LIVE", "CHECKPOINT", "TAKEN", "STATE", "ROLLBACK TO")
				for _, s := range all.Streams {
					live, back := "no", ""
					if s.Live {
						live = "yes"
					}
					if s.Rollback > 0 {
						back = fmt.Sprint(s.Rollback)
					}
					row(w, s.Name, s.Herd, s.Status.Id, s.Run, live, s.Status.Checkpoint, when(s.Status.Committed), size(s.Status.StateBytes), back)
				}
			})
		}),
	}
	addOutputFlag(c)
	c.Flags().StringVar(&herd, "herd", "", "of this herd only")
	return c
}

func newStreamDeleteCmd() *cobra.Command {
	var herd string
	c := &cobra.Command{
		Use: "delete NAME", Short: "Delete the checkpoints of a pipeline, so that its next run begins afresh",
		Long: `Delete removes state and positions. If the pipeline follows a table, a short run first drops its replication slot.
If that run fails, Delete warns, and the slot stays.`,
		Example: "  runink stream delete busy-lots --herd analytics",
		Args:    exactArgs(1, "the NAME of one pipeline"),
		RunE: withAPI(func(c *cobra.Command, api *apiclient.Client, args []string) error {
			if err := releaseStream(c, api, herd, args[0]); err != nil {
				return err
			}
			if _, err := v1.NewStreamServiceClient(api).Delete(c.Context(), &v1.DeleteStreamRequest{Herd: herd, Name: args[0]}); err != nil {
				return err
			}
			fmt.Fprintf(c.OutOrStdout(), "the checkpoints of %s are deleted\n", args[0])
			return nil
		}),
	}
	c.Flags().StringVar(&herd, "herd", "", "whose pipeline it is")
	return c
}

// releaseTime is how long the run may take that drops the slots of a stream.
const releaseTime = 2 * time.Minute

// releaseStream has other systems drop what they keep for a stream. Where that fails it only warns, because such a system may be
// gone for good.
func releaseStream(c *cobra.Command, api *apiclient.Client, herd, name string) error {
	release, err := v1.NewStreamServiceClient(api).Release(c.Context(), &v1.ReleaseStreamRequest{Herd: herd, Name: name})
	why := release.GetWarning()
	switch {
	case errors.Is(err, errs.Unimplemented):
		why = "the control nodes are of an earlier release"
	case err != nil:
		return err
	case release.Run != "":
		fmt.Fprintf(c.ErrOrStderr(), "run %s drops the replication slots of %s\n", release.Run, name)
		ctx, cancel := context.WithTimeout(c.Context(), releaseTime)
		defer cancel()
		last, err := follow(ctx, api, release.Run, func(*v1.Run) error { return nil })
		if err != nil && ctx.Err() != nil && c.Context().Err() == nil {
			if _, err = v1.NewRunServiceClient(api).Cancel(c.Context(), &v1.CancelRunRequest{Id: release.Run}); err == nil {
				last, err = follow(c.Context(), api, release.Run, func(*v1.Run) error { return nil })
			}
		}
		if err != nil {
			return err
		}
		if last.State != model.RunSucceeded {
			why = fmt.Sprintf("run %s is %s: %s", last.Id, last.State, last.Reason)
		}
	}
	if why != "" {
		fmt.Fprintf(c.ErrOrStderr(), "warning: %s; if the pipeline has a replication slot, drop it yourself, or it keeps the server's log (docs/pipelines/connectors.md)\n", harmless(nil, []byte(why), ""))
	}
	return nil
}

// streamSummary says in one line how far an endless run is.
func streamSummary(s *v1.StreamStatus) string {
	if s.GetCheckpoint() == 0 {
		return "no checkpoint yet"
	}
	parts := []string{
		fmt.Sprintf("checkpoint %d is %s old", s.Checkpoint, time.Since(s.Committed.AsTime()).Round(time.Second)),
		fmt.Sprint("lag ", s.Lag), "state " + size(s.StateBytes),
	}
	if s.UnpublishedRows > 0 {
		parts = append(parts, fmt.Sprint(s.UnpublishedRows, " rows wait for sinks"))
	}
	if s.Stopping {
		parts = append(parts, "stopping")
	}
	return strings.Join(parts, ", ")
}

// reasonOf is what a list says about a run.
func reasonOf(r *v1.Run) string {
	if r.Reason != "" || r.Stream == nil || finalState(r.State) {
		return r.Reason
	}
	return streamSummary(r.Stream)
}

// printStream shows what the slices of an endless run have said.
func printStream(w io.Writer, s *v1.StreamStatus) {
	if len(s.GetSources()) == 0 && len(s.GetFindings()) == 0 {
		return
	}
	fmt.Fprintf(w, "\n%s\n", streamSummary(s))
	for _, f := range s.Findings {
		fmt.Fprintf(w, "  %s\n", harmless(nil, []byte(f), ""))
	}
	fmt.Fprintln(w)
	row(w, "SOURCE", "LAG", "SPLITS", "SLOWEST", "ITS TIME")
	for _, x := range s.Sources {
		row(w, x.Block, x.Lag, x.Splits, x.Slowest, eventTime(x.SlowestTime))
	}
	if len(s.Steps) > 0 {
		fmt.Fprintln(w)
		row(w, "STEP", "WATERMARK", "NEXT WINDOW ENDS", "KEYS", "STATE")
	}
	for _, x := range s.Steps {
		row(w, x.Block, eventTime(x.Watermark), eventTime(x.Due), x.Keys, size(x.Bytes))
	}
}

func eventTime(t *timestamppb.Timestamp) string {
	if t == nil {
		return ""
	}
	return t.AsTime().Format(time.RFC3339)
}
