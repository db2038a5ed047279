package slurm

import (
	"cmp"
	"context"
	"fmt"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/slurm/cmdline"
	"github.com/runink/runink/internal/slurm/job"
)

func sdiagCommand() command {
	return command{
		usage:   "[OPTION]...\nShow job counts since midnight UTC.",
		run:     (*process).sdiag,
		options: cmdline.Syntax{Supported: `all|a clusters|cluster|M= help|h`, Ignored: `sort-by-id|i sort-by-time|t sort-by-time2|T`, Rejected: `reset|r json? yaml?`},
	}
}

// sdiag prints job counts. It omits the statistics on slurmctld's threads, cycles and RPCs, which Runink does not
// have.
func (p *process) sdiag(ctx context.Context, o *options, args []string) error {
	if err := cmp.Or(rejectArguments(args), p.CheckCluster(ctx, o)); err != nil {
		return err
	}
	since := p.Now.Truncate(24 * time.Hour)
	jobs, err := p.fetch(ctx, selection{since: since})
	if err != nil {
		return err
	}
	counts := map[string]int{}
	for _, j := range jobs {
		indexes, err := job.ParseIndexes(cmp.Or(j.Indexes, "0"))
		if err != nil {
			return err
		}
		counts[sdiagCategory(j)] += indexes.Count()
		if j.Submitted.GetSeconds() >= since.Unix() {
			counts["submitted"] += indexes.Count()
		}
		if j.Started.GetSeconds() >= since.Unix() {
			counts["started"]++
		}
	}
	const rule, layout = "*******************************************************", "Mon Jan 02 15:04:05 2006"
	fmt.Fprintf(p.Stdout, "%s\nsdiag output at %s (%d)\nData since      %s (%d)\n%[1]s\n", rule, p.Now.Format(layout), p.Now.Unix(), since.Format(layout), since.Unix())
	for _, name := range []string{"submitted", "started", "completed", "canceled", "failed", "pending", "running"} {
		fmt.Fprintf(p.Stdout, "%-16s%d\n", "Jobs "+name+":", counts[name])
	}
	return nil
}

// sdiagCategory returns the counter that a job belongs to. As in Slurm, a job counts as failed only if the cluster
// caused the failure.
func sdiagCategory(j *v1.Job) string {
	return cmp.Or(map[string]string{
		job.Pending: "pending", job.Running: "running", job.Suspended: "running", job.Completing: "running", job.Cancelled: "canceled", job.NodeFail: "failed",
	}[j.State], "completed")
}
