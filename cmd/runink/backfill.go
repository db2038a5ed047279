package main

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/mattn/go-isatty"
	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/retry"
)

// backfillFlags holds the flags of `runink backfill`.
type backfillFlags struct {
	req                      v1.BackfillRequest
	partition                string
	wait, dryRun, yes, stops bool
}

func newBackfillCmd() *cobra.Command {
	f := &backfillFlags{}
	c := newScheduleActionCmd("backfill", "Run a range of a pipeline's partitions", func(c command, cl v1.ScheduleServiceClient, s *v1.Schedule) error {
		if f.stops {
			return stopBackfill(c, cl, s)
		}
		return f.start(c, cl, s)
	})
	c.Long = `Run partitions of a pipeline with @partitioned again, or for the first time. The pipeline must have been added
with "runink schedule add" or "runink apply". The cluster runs them oldest first, and then the partitions of other pipelines that depend
on them. Follow them with "runink schedule partitions". On a terminal, the command shows the number of partitions and asks first.`
	c.Example = "  runink backfill trips --from 2026-03-01 --to 2026-03-30 --parallel 4\n  runink backfill trips --partition 2026-03-10 --wait"
	fl := c.Flags()
	fl.StringVar(&f.partition, "partition", "", "the only partition to run, by its name or a date")
	fl.StringVar(&f.req.From, "from", "", "first partition, by its name or a date")
	fl.StringVar(&f.req.To, "to", "", "last partition, by its name or a date")
	fl.Int32Var(&f.req.Parallel, "parallel", 1, "number of partitions that may run at a time")
	fl.BoolVar(&f.req.OnlyFailed, "failed", false, "run only the partitions whose last run has failed; the range is then optional")
	fl.BoolVar(&f.req.OnlyStale, "stale", false, "run only the partitions that ran before an input file changed; the range is then optional")
	fl.BoolVar(&f.wait, "wait", false, "wait until the range has run, and fail if a partition in it has failed")
	fl.BoolVar(&f.dryRun, "dry-run", false, "only show the number of partitions")
	fl.BoolVar(&f.yes, "yes", false, "do not ask")
	fl.BoolVar(&f.stops, "stop", false, "withdraw the partitions of the pipeline's backfills that have not started")
	for _, name := range []string{"partition", "from", "to", "parallel", "failed", "stale", "wait", "dry-run"} {
		c.MarkFlagsMutuallyExclusive("stop", name)
	}
	addClientFlags(c)
	return withOutputFlag(c)
}

func (f *backfillFlags) start(c command, cl v1.ScheduleServiceClient, s *v1.Schedule) error {
	req := &f.req
	needsRange := !req.OnlyFailed && !req.OnlyStale
	if f.partition != "" && req.From+req.To != "" || f.partition == "" && needsRange && (req.From == "" || req.To == "") {
		return badInput(c, "name either one partition or a range").WithHint("pass --partition 2026-03-10, --from 2026-03-01 --to 2026-03-31, --failed or --stale")
	}
	req.Herd, req.Name, req.From, req.To = s.Herd, s.Name, cmp.Or(f.partition, req.From), cmp.Or(f.partition, req.To)
	resp, err := f.request(c, cl)
	if err != nil {
		return withRangeFlag(err, f.partition != "")
	}
	if s.State != "active" {
		eprintf(c, "warning: the schedule is %s, so nothing runs before `runink schedule resume %s`\n", s.State, s.Name)
	}
	if resp.InOrder && req.Parallel > 1 {
		eprintf(c, "note: %s reads its own output, so its partitions run one at a time\n", s.Name)
	}
	err = emit(c, resp, func(w io.Writer) { fmt.Fprintln(w, describeBackfill(s.Name, resp)) })
	if err != nil || !f.wait || f.dryRun || resp.Partitions == 0 {
		return err
	}
	return awaitBackfill(c.Context(), c.ErrOrStderr(), cl, s, resp)
}

// request starts the backfill, unless this is a dry run or the user declines.
func (f *backfillFlags) request(c command, cl v1.ScheduleServiceClient) (*v1.BackfillResponse, error) {
	if f.dryRun {
		return cl.PreviewBackfill(c.Context(), &f.req)
	}
	if in, ok := c.InOrStdin().(*os.File); ok && isatty.IsTerminal(in.Fd()) && !f.yes {
		preview, err := cl.PreviewBackfill(c.Context(), proto.CloneOf(&f.req))
		if err != nil {
			return nil, err
		}
		if err := confirmBackfill(c, f.req.Name, preview); err != nil {
			return nil, err
		}
	}
	return cl.Backfill(c.Context(), &f.req)
}

func confirmBackfill(c command, name string, preview *v1.BackfillResponse) error {
	if preview.Partitions <= 1 {
		return nil
	}
	eprintf(c, "%s\nStart them? [yes/no] ", describeBackfill(name, preview))
	line, err := bufio.NewReader(c.InOrStdin()).ReadString('\n')
	if err != nil && !errors.Is(err, io.EOF) {
		return errs.E(errs.Invalid, "backfill", "%w", err)
	}
	if answer := strings.ToLower(strings.TrimSpace(line)); answer != "yes" && answer != "y" {
		return errs.E(errs.Invalid, "backfill", "nothing was started").WithHint("answer yes, or add --yes")
	}
	return nil
}

func describeBackfill(name string, r *v1.BackfillResponse) string {
	if r.Partitions == 0 {
		return "no partition of " + name + " to run"
	}
	return fmt.Sprintf("partitions of %s to run, from %s to %s: %d", name, r.First, r.Last, r.Partitions)
}

func stopBackfill(c command, cl v1.ScheduleServiceClient, s *v1.Schedule) error {
	return emitReply(c, cl.StopBackfill, &v1.StopBackfillRequest{Herd: s.Herd, Name: s.Name}, func(w io.Writer, resp *v1.StopBackfillResponse) {
		fmt.Fprintf(w, "partitions of %s that no longer run: %d\n", s.Name, resp.Withdrawn)
		if resp.Running > 0 {
			fmt.Fprintf(w, "already running: %d; `runink stop RUN` ends a run\n", resp.Running)
		}
		if resp.Pending > 0 {
			fmt.Fprintf(w, "still to run, because their time has come or their inputs have changed: %d; `runink schedule pause %s` holds them\n", resp.Pending, s.Name)
		}
	})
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
			} else if p.State != "stale" {
				remaining = append(remaining, p)
			}
		}
		switch {
		case len(remaining) == 0 && len(failed) == 0:
			return nil
		case len(remaining) == 0, r.InOrder && len(failed) > 0 && failed[0].Name < remaining[0].Name:
			return errs.E(errs.Invalid, "backfill", "%d of the partitions failed; the first is %s: %s", len(failed), failed[0].Name, failed[0].Reason).
				WithHint("correct the cause, and repeat the command with --failed")
		}
		if p := remaining[0]; p.Reason != "" && p.Name+p.Reason != reported {
			reported = p.Name + p.Reason
			fmt.Fprintf(log, "%s: %s\n", p.Name, p.Reason)
		}
		if err := retry.Sleep(ctx, time.Second); err != nil {
			return err
		}
	}
}

func newSchedulePartitionsCmd() *cobra.Command {
	req := &v1.ListSchedulePartitionsRequest{}
	c := newScheduleActionCmd("partitions", "List the partitions that have run or are due", func(c command, cl v1.ScheduleServiceClient, s *v1.Schedule) error {
		req.Herd, req.Name = s.Herd, s.Name
		resp, err := cl.ListPartitions(c.Context(), req)
		if err != nil {
			return withRangeFlag(err, false)
		}
		if resp.Omitted > 0 {
			eprintf(c, "note: %d earlier partitions are not shown; raise --limit, or pass --to\n", resp.Omitted)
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
	return withOutputFlag(c)
}
