package main

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/runink/runink/controlplane/services/site"
	"github.com/runink/runink/controlplane/simulate"
	"github.com/runink/runink/internal/errs"
)

func newSimulateCmd() *cobra.Command {
	c := &cobra.Command{
		Use: "simulate TRACE", Short: "Simulate the batch scheduler on a workload trace", Args: exactArgs(1, "one TRACE"),
		Long: `Replay a Standard Workload Format trace, optionally gzip-compressed, on a single pool of CPUs. Report the
wait times, utilisation and fairness of Runink's scheduler, compared with first come, first served and
with EASY backfill. The priority weights are those of a new cluster unless you override them with flags.
The command does not require a cluster.`,
		Example: "  runink simulate last-year.swf.gz --fair-share 100000",
	}
	cpus := c.Flags().Int64("cpus", 0, "number of CPUs to simulate (default: the trace's MaxProcs)")
	applyWeightFlags := weightFlags(c.Flags())
	c.RunE = func(c *cobra.Command, args []string) error {
		weights := site.DefaultWeights()
		applyWeightFlags(weights)
		if weights.MaxAgeSeconds <= 0 || weights.HalfLifeSeconds <= 0 || *cpus < 0 || *cpus > 1<<32 {
			return errs.E(errs.Invalid, "simulate", "--max-age, --half-life or --cpus is out of range").WithHint("use positive values")
		}
		f, err := os.Open(args[0])
		if err != nil {
			return errs.E(errs.Invalid, "simulate", "%w", err).WithHint("specify a file in the Standard Workload Format")
		}
		defer f.Close()
		trace, err := simulate.Read(args[0], f)
		if err != nil {
			return err
		}
		size := cmp.Or(*cpus, trace.CPUs)
		results, err := simulate.Compare(trace, size, simulate.Settings{Weights: site.SchedulerWeights(weights), HalfLife: weights.HalfLifeSeconds})
		if err != nil {
			return err
		}
		eprintf(c, "%d jobs on %d CPUs; skipped %d lines for jobs that never ran; %d jobs were cut off at their time limit; %d had no time limit\n",
			len(trace.Jobs), size, trace.Unusable, trace.TruncatedJobs, trace.JobsWithoutLimit)
		return emitJSON(c, results, func(w io.Writer) {
			wait := func(seconds float64) time.Duration { return time.Duration(seconds) * time.Second }
			row(w, "SCHEDULER", "MEAN WAIT", "MEDIAN", "95 %", "LONGEST", "PER USER", "SLOWDOWN", "USE", "FAIRNESS")
			for _, r := range results {
				row(w, r.Scheduler, wait(r.MeanWait), wait(float64(r.MedianWait)), wait(float64(r.P95Wait)), wait(float64(r.MaxWait)), wait(r.UserWait),
					fmt.Sprintf("%.1f", r.Slowdown), fmt.Sprintf("%.1f %%", 100*r.Utilization), fmt.Sprintf("%.3f", r.Fairness))
			}
		})
	}
	return withOutputFlag(c)
}
