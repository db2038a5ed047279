package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
)

func newBackfillCmd() *cobra.Command {
	req := &v1.BackfillRequest{}
	var partition string
	var waits bool
	c := newScheduleActionCmd("backfill", "Run a range of a pipeline's partitions", func(c *cobra.Command, cl v1.ScheduleServiceClient, s *v1.Schedule) error {
		if partition != "" && req.From+req.To != "" || partition == "" && !req.OnlyFailed && (req.From == "" || req.To == "") {
			return errs.E(errs.Invalid, c.CommandPath(), "name either one partition or a range").WithHint("pass --partition 2026-03-10, --from 2026-03-01 --to 2026-03-31, or --failed")
		}
		req.Herd, req.Name, req.From, req.To = s.Herd, s.Name, cmp.Or(partition, req.From), cmp.Or(partition, req.To)
		resp, err := cl.Backfill(c.Context(), req)
		if err != nil {
			return withRangeFlag(err, partition != "")
		}
		if s.State != "active" {
			fmt.Fprintf(c.ErrOrStderr(), "warning: the schedule is %s, so nothing runs before `runink schedule resume %s`\n", s.State, s.Name)
		}
		err = emit(c, resp, func(w io.Writer) {
			if resp.Partitions == 0 {
				fmt.Fprintf(w, "no partition of %s to run\n", s.Name)
				return
			}
			fmt.Fprintf(w, "partitions of %s to run, from %s to %s: %d\n", s.Name, resp.First, resp.Last, resp.Partitions)
		})
		if err != nil || !waits || resp.Partitions == 0 {
			return err
		}
		return awaitBackfill(c.Context(), c.ErrOrStderr(), cl, s, resp)
	})
	c.Long = `Run partitions of a pipeline with @partitioned again, or for the first time. The pipeline must have been added
with "runink schedule add" or "runink apply". The cluster runs them oldest first, and then the partitions of other pipelines that depend
on them. Follow them with "runink schedule partitions".`
	c.Example = "  runink backfill trips --from 2026-03-01 --to 2026-03-30 --parallel 4\n  runink backfill trips --partition 2026-03-10 --wait"
	fl := c.Flags()
	fl.StringVar(&partition, "partition", "", "the only partition to run, by its name or a date")
	fl.StringVar(&req.From, "from", "", "first partition, by its name or a date")
	fl.StringVar(&req.To, "to", "", "last partition, by its name or a date")
	fl.Int32Var(&req.Parallel, "parallel", 1, "number of partitions that may run at a time")
	fl.BoolVar(&req.OnlyFailed, "failed", false, "run only the partitions whose last run has failed; the range is then optional")
	fl.BoolVar(&waits, "wait", false, "wait until the range has run, and fail if a partition in it has failed")
	addClientFlags(c)
	addOutputFlag(c)
	return c
}

// withRangeFlag replaces the request's field from or to in an error with the flag that has set it.
func withRangeFlag(err error, isOnePartition bool) error {
	e, ok := errors.AsType[*errs.Error](err)
	switch {
	case !ok || e.Field != "from" && e.Field != "to":
		return err
	case isOnePartition:
		return e.WithField("--partition")
	}
	return e.WithField("--" + e.Field)
}

// awaitBackfill waits until no partition in a range is pending or running. It reports what the first of them waits for.
func awaitBackfill(ctx context.Context, log io.Writer, cl v1.ScheduleServiceClient, s *v1.Schedule, r *v1.BackfillResponse) error {
	for reported := ""; ; {
		resp, err := cl.ListPartitions(ctx, &v1.ListSchedulePartitionsRequest{Herd: s.Herd, Name: s.Name, Unfinished: true, From: r.First, To: r.Last})
		if err != nil {
			return err
		}
		var failed, remaining []*v1.SchedulePartition
		for _, p := range resp.Partitions {
			if p.State == "failed" {
				failed = append(failed, p)
			} else {
				remaining = append(remaining, p)
			}
		}
		switch {
		case len(remaining) == 0 && len(failed) == 0:
			return nil
		case len(remaining) == 0:
			return errs.E(errs.Invalid, "backfill", "%d of the partitions failed; the first is %s: %s", len(failed), failed[0].Name, failed[0].Reason).
				WithHint("correct the cause, and repeat the command with --failed")
		}
		if p := remaining[0]; p.Reason != "" && p.Name+p.Reason != reported {
			reported = p.Name + p.Reason
			fmt.Fprintf(log, "%s: %s\n", p.Name, p.Reason)
		}
		select {
		case <-time.After(time.Second):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func newSchedulePartitionsCmd() *cobra.Command {
	req := &v1.ListSchedulePartitionsRequest{}
	c := newScheduleActionCmd("partitions", "List the partitions that have run or are due", func(c *cobra.Command, cl v1.ScheduleServiceClient, s *v1.Schedule) error {
		req.Herd, req.Name = s.Herd, s.Name
		resp, err := cl.ListPartitions(c.Context(), req)
		if err != nil {
			return withRangeFlag(err, false)
		}
		if resp.Omitted > 0 {
			fmt.Fprintf(c.ErrOrStderr(), "note: %d earlier partitions are not shown; raise --limit, or pass --to\n", resp.Omitted)
		}
		return emit(c, resp, func(w io.Writer) {
			row(w, "PARTITION", "STATE", "LAST RUN", "REASON")
			for _, p := range resp.Partitions {
				reason := p.Reason
				if p.Outdated && p.State == "succeeded" {
					reason = "ran with another version of the pipeline"
				}
				row(w, p.Name, p.State, p.Run, reason)
			}
		})
	})
	c.Example = "  runink schedule partitions trips --unfinished"
	fl := c.Flags()
	fl.BoolVar(&req.Unfinished, "unfinished", false, "omit the partitions that have succeeded")
	fl.StringVar(&req.From, "from", "", "first partition, by its name or a date")
	fl.StringVar(&req.To, "to", "", "last partition, by its name or a date")
	fl.Int32Var(&req.Limit, "limit", 100, "list only this many of the latest, up to 10000")
	addOutputFlag(c)
	return c
}
