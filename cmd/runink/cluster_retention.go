package main

import (
	"fmt"
	"io"
	"math"
	"time"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/retention"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan/rule"
)

func newClusterRetentionCmd() *cobra.Command {
	var runAge, lineageAge, jobAge, logs string
	var runs, audit int64
	c := &cobra.Command{
		Use: "retention", Short: "Show or set how long what is over is kept", Args: cobra.NoArgs,
		Long: `Show how long ended runs, lineage, the accounting of jobs, audit records and logs are kept, and with flags change it. Runs beyond
the number are deleted within minutes. Runs, lineage and jobs beyond the age are deleted when the leader has seen that
age for an hour: a clock that is set wrong for a moment deletes nothing. Bundles, inputs and outputs go with the
last run that refers to them.

A cluster that was used with the first release keeps runs and lineage for ever by default.`,
		Example: "  runink cluster retention\n  runink cluster retention --run-age 30d --runs 20000",
		RunE: withAPI(func(c *cobra.Command, api *apiclient.Client, _ []string) error {
			client := v1.NewClusterServiceClient(api)
			set, changed := &v1.Retention{}, false
			for _, f := range []struct {
				flag string
				read func() (int64, error)
				v    **int64
			}{
				{"run-age", func() (int64, error) { return seconds("--run-age", runAge) }, &set.RunSeconds},
				{"runs", func() (int64, error) { return runs, nil }, &set.Runs},
				{"lineage-age", func() (int64, error) { return seconds("--lineage-age", lineageAge) }, &set.LineageSeconds},
				{"job-age", func() (int64, error) { return seconds("--job-age", jobAge) }, &set.JobSeconds},
				{"audit", func() (int64, error) { return audit, nil }, &set.AuditRecords},
				{"logs", func() (int64, error) { return parseSize("--logs", logs) }, &set.LogBytes},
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
				r, err = client.SetRetention(c.Context(), &v1.SetRetentionRequest{Retention: set})
			} else {
				r, err = client.GetRetention(c.Context(), &v1.GetRetentionRequest{})
			}
			if err != nil {
				return err
			}
			return emit(c, r, func(w io.Writer) {
				if r.GetRuns() == math.MaxInt64 {
					row(w, "ended runs", age(r.GetRunSeconds()))
				} else {
					row(w, "ended runs", fmt.Sprintf("%s, at most %d", age(r.GetRunSeconds()), r.GetRuns()))
				}
				row(w, "lineage", age(r.GetLineageSeconds()))
				row(w, "accounting of jobs", age(r.GetJobSeconds()))
				row(w, "audit records", r.GetAuditRecords())
				row(w, "logs of ended slices", size(r.GetLogBytes())+" on each node")
			})
		}),
	}
	f := c.Flags()
	f.StringVar(&runAge, "run-age", "", "how long an ended run is kept, such as 90d; 0: the default")
	f.Int64Var(&runs, "runs", 0, "how many ended runs are kept; 0: the default")
	f.StringVar(&lineageAge, "lineage-age", "", "how long lineage is kept, such as 400d; 0: the default")
	f.StringVar(&jobAge, "job-age", "", "how long the accounting keeps an ended batch job, such as 730d; 0: for ever")
	f.Int64Var(&audit, "audit", 0, "how many audit records are kept; 0: the default")
	f.StringVar(&logs, "logs", "", "how much each node keeps of the logs of ended slices, such as 1Gi; 0: the default")
	addOutputFlag(c)
	return c
}

func seconds(flag, s string) (int64, error) {
	if s == "0" {
		return 0, nil
	}
	d, err := rule.Duration(s)
	if err != nil {
		return 0, errs.E(errs.Invalid, "read duration", "%w", err).WithField(flag).WithHint("for example 90d or 12h")
	}
	return int64(d / time.Second), nil
}

// age is a number of seconds in days where it is one.
func age(seconds int64) string {
	const day = 24 * 60 * 60
	if seconds == 0 || seconds >= retention.ForEver {
		return "for ever"
	}
	if seconds%day == 0 {
		return fmt.Sprintf("%d days", seconds/day)
	}
	return (time.Duration(seconds) * time.Second).String()
}
