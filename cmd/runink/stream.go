package main

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/units"
)

func newStreamCmd() *cobra.Command {
	return clientGroup(&cobra.Command{
		Use: "stream", Short: "List and delete the checkpoints of streaming pipelines",
		Long:    `A stream is the sequence of checkpoints of one pipeline in one herd. "runink run" resumes from the latest.`,
		Example: "  runink stream list",
	}, newStreamListCmd(), newStreamDeleteCmd())
}

func newStreamListCmd() *cobra.Command {
	req := &v1.ListStreamsRequest{}
	c := &cobra.Command{
		Use: "list", Short: "List the pipelines that have checkpoints",
		Example: "  runink stream list --herd analytics",
		Args:    cobra.NoArgs,
		RunE: replyPrinter(v1.NewStreamServiceClient, v1.StreamServiceClient.List, req,
			func(w io.Writer, all *v1.ListStreamsResponse) {
				row(w, "NAME", "HERD", "ID", "RUN", "LIVE", "CHECKPOINT", "TAKEN", "STATE", "ROLLBACK TO")
				for _, s := range all.Streams {
					live, rollbackTo := "no", ""
					if s.Live {
						live = "yes"
					}
					if s.Rollback > 0 {
						rollbackTo = fmt.Sprint(s.Rollback)
					}
					row(w, s.Name, s.Herd, s.Status.Id, s.Run, live, s.Status.Checkpoint, formatTime(s.Status.Committed), units.Size(s.Status.StateBytes), rollbackTo)
				}
			}),
	}
	addOutputFlag(c)
	addHerdFilter(c, &req.Herd)
	return c
}

func newStreamDeleteCmd() *cobra.Command {
	var herd string
	c := &cobra.Command{
		Use: "delete NAME", Short: "Delete a pipeline's checkpoints so that its next run starts from scratch",
		Long: `Delete a stream's state and source positions. If the pipeline uses change data capture (CDC), a short run
first drops its replication slot. If that run fails, the command prints a warning and the slot remains.`,
		Example: "  runink stream delete busy-lots --herd analytics",
		Args:    exactArgs(1, "one pipeline NAME"),
		RunE: withAPI(func(c *clusterCmd) error {
			if err := releaseStream(c, herd, c.args[0]); err != nil {
				return err
			}
			if err := invoke(c, v1.NewStreamServiceClient(c).Delete, &v1.DeleteStreamRequest{Herd: herd, Name: c.args[0]}); err != nil {
				return err
			}
			printf(c, "deleted the checkpoints of %s\n", c.args[0])
			return nil
		}),
	}
	c.Flags().StringVar(&herd, "herd", "", "herd that the pipeline belongs to")
	return c
}

// releaseTimeout is the time limit for the run that drops a stream's replication slots.
const releaseTimeout = 2 * time.Minute

// releaseStream drops the resources that external systems hold for a stream, such as replication slots. If they
// cannot be dropped, it only prints a warning, because the external system may no longer exist.
func releaseStream(c *clusterCmd, herd, name string) error {
	release, err := v1.NewStreamServiceClient(c).Release(c.Context(), &v1.ReleaseStreamRequest{Herd: herd, Name: name})
	warning := release.GetWarning()
	switch {
	case err != nil:
		return err
	case release.Run != "":
		eprintf(c, "run %s is dropping the replication slots of %s\n", release.Run, name)
		ctx, cancel := context.WithTimeout(c.Context(), releaseTimeout)
		defer cancel()
		last, err := followRun(ctx, c.Client, release.Run, func(*v1.Run) error { return nil })
		if err != nil && ctx.Err() != nil && c.Context().Err() == nil {
			if _, err = v1.NewRunServiceClient(c).Cancel(c.Context(), &v1.CancelRunRequest{Id: release.Run}); err == nil {
				last, err = followRun(c.Context(), c.Client, release.Run, func(*v1.Run) error { return nil })
			}
		}
		if err != nil {
			return err
		}
		if last.State != model.RunSucceeded {
			warning = fmt.Sprintf("run %s is %s: %s", last.Id, last.State, last.Reason)
		}
	}
	if warning != "" {
		eprintf(c, "warning: %s; if the pipeline has a replication slot, drop it manually, or the database server will keep retaining its log (see docs/connectors/cdc.md)\n", sanitize(warning))
	}
	return nil
}

// streamSummary describes a streaming run's progress in one line.
func streamSummary(s *v1.StreamStatus) string {
	if s.GetCheckpoint() == 0 {
		return "no checkpoint yet"
	}
	parts := []string{
		fmt.Sprintf("checkpoint %d is %s old", s.Checkpoint, time.Since(s.Committed.AsTime()).Round(time.Second)),
		fmt.Sprint("lag ", s.Lag), "state " + units.Size(s.StateBytes),
	}
	if s.UnpublishedRows > 0 {
		parts = append(parts, fmt.Sprint(s.UnpublishedRows, " rows pending for sinks"))
	}
	if s.Stopping {
		parts = append(parts, "stopping")
	}
	return strings.Join(parts, ", ")
}

// reasonOf returns the text for a run's REASON column.
func reasonOf(r *v1.Run) string {
	if r.Reason != "" || r.Stream == nil || finalState(r.State) {
		return r.Reason
	}
	return streamSummary(r.Stream)
}

// printStream prints the status reported by a streaming run's slices.
func printStream(w io.Writer, s *v1.StreamStatus) {
	if len(s.GetSources()) == 0 && len(s.GetFindings()) == 0 {
		return
	}
	fmt.Fprintf(w, "\n%s\n", streamSummary(s))
	for _, f := range s.Findings {
		fmt.Fprintf(w, "  %s\n", sanitize(f))
	}
	nextTable(w, "SOURCE", "LAG", "SPLITS", "SLOWEST", "ITS TIME")
	for _, x := range s.Sources {
		row(w, x.Block, x.Lag, x.Splits, x.Slowest, eventTime(x.SlowestTime))
	}
	if len(s.Steps) > 0 {
		nextTable(w, "STEP", "WATERMARK", "NEXT WINDOW ENDS", "KEYS", "STATE")
	}
	for _, x := range s.Steps {
		row(w, x.Block, eventTime(x.Watermark), eventTime(x.Due), x.Keys, units.Size(x.Bytes))
	}
}

func eventTime(t *timestamppb.Timestamp) string {
	if t == nil {
		return ""
	}
	return t.AsTime().Format(time.RFC3339)
}
