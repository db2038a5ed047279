package main

import (
	"fmt"
	"io"
	"math"
	"time"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/retention"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan/rule"
	"github.com/runink/runink/internal/units"
)

func newClusterRetentionCmd() *cobra.Command {
	var runAge, lineageAge, jobAge, logs string
	var runs, audit int64
	c := &cobra.Command{
		Use: "retention", Short: "Show or set retention periods", Args: cobra.NoArgs,
		Long: `Show the retention limits for finished runs, lineage, job accounting, audit records and logs, or change
them with flags.

Runs that exceed the count limit are deleted within minutes. Runs, lineage and jobs that exceed the age
limit are deleted only after the leader has seen them as expired for an hour, so a brief clock error
deletes nothing. Bundles, inputs and outputs are deleted with the last run that references them.

A cluster that was created before retention existed keeps runs and lineage forever by default.`,
		Example: "  runink cluster retention\n  runink cluster retention --run-age 30d --runs 20000",
		RunE: withAPI(func(c *clusterCmd) error {
			client := v1.NewClusterServiceClient(c)
			update, changed := &v1.Retention{}, false
			for _, f := range []struct {
				flag string
				read func() (int64, error)
				v    **int64
			}{
				{"run-age", func() (int64, error) { return parseRetention("--run-age", runAge) }, &update.RunSeconds},
				{"runs", func() (int64, error) { return runs, nil }, &update.Runs},
				{"lineage-age", func() (int64, error) { return parseRetention("--lineage-age", lineageAge) }, &update.LineageSeconds},
				{"job-age", func() (int64, error) { return parseRetention("--job-age", jobAge) }, &update.JobSeconds},
				{"audit", func() (int64, error) { return audit, nil }, &update.AuditRecords},
				{"logs", func() (int64, error) { return parseSize("--logs", logs) }, &update.LogBytes},
			} {
				if !c.Flags().Changed(f.flag) {
					continue
				}
				v, err := f.read()
				if err != nil {
					return err
				}
				*f.v, changed = &v, true
			}
			var r *v1.Retention
			var err error
			if changed {
				r, err = client.SetRetention(c.Context(), &v1.SetRetentionRequest{Retention: update})
			} else {
				r, err = client.GetRetention(c.Context(), &v1.GetRetentionRequest{})
			}
			if err != nil {
				return err
			}
			return emit(c, r, func(w io.Writer) {
				if r.GetRuns() == math.MaxInt64 {
					row(w, "finished runs", formatRetention(r.GetRunSeconds()))
				} else {
					row(w, "finished runs", fmt.Sprintf("%s, at most %d", formatRetention(r.GetRunSeconds()), r.GetRuns()))
				}
				row(w, "lineage", formatRetention(r.GetLineageSeconds()))
				row(w, "job accounting", formatRetention(r.GetJobSeconds()))
				row(w, "audit records", r.GetAuditRecords())
				row(w, "logs of finished slices", units.Size(r.GetLogBytes())+" per node")
			})
		}),
	}
	f := c.Flags()
	f.StringVar(&runAge, "run-age", "", "retention period for finished runs, such as 90d (0 for the default)")
	f.Int64Var(&runs, "runs", 0, "number of finished runs to keep (0 for the default)")
	f.StringVar(&lineageAge, "lineage-age", "", "retention period for lineage, such as 400d (0 for the default)")
	f.StringVar(&jobAge, "job-age", "", "retention period for batch job accounting, such as 730d (0 for forever)")
	f.Int64Var(&audit, "audit", 0, "number of audit records to keep (0 for the default)")
	f.StringVar(&logs, "logs", "", "per-node size limit for the logs of finished slices, such as 1Gi (0 for the default)")
	return withOutputFlag(c)
}

func parseRetention(flag, s string) (int64, error) {
	if s == "0" {
		return 0, nil
	}
	d, err := rule.Duration(s)
	if err != nil {
		return 0, errs.E(errs.Invalid, "parse duration", "%w", err).WithField(flag).WithHint("use a value such as 90d or 12h")
	}
	return int64(d / time.Second), nil
}

// formatRetention formats a retention period, in days if it is a whole number of days.
func formatRetention(seconds int64) string {
	const day = 24 * 60 * 60
	if seconds == 0 || seconds >= retention.Forever {
		return "forever"
	}
	if seconds%day == 0 {
		return fmt.Sprintf("%d days", seconds/day)
	}
	return (time.Duration(seconds) * time.Second).String()
}
