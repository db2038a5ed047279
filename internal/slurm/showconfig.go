package slurm

import (
	"context"
	"fmt"

	"github.com/runink/runink/internal/slurm/cmdline"
	"github.com/runink/runink/internal/slurm/job"
	"github.com/runink/runink/internal/slurm/job/notation"
)

// showConfig prints the lines of `scontrol show config` that apply to Runink.
func (p *process) showConfig(ctx context.Context) error {
	site, err := p.site(ctx)
	if err != nil {
		return err
	}
	requeue := "1"
	if site.Slurm.GetJobs().GetNoRequeue() {
		requeue = "0"
	}
	fmt.Fprintln(p.Stdout, "Configuration data as of", p.Now.Format(cmdline.TimeLayout))
	for _, line := range [][2]string{
		{"AccountingStorageType", "accounting_storage/slurmdbd"}, // Clients check this to learn that sacct works.
		// Toil waits between polls for the longer of AcctGatherNodeFreq and SchedulerTimeSlice, and fails if they
		// are missing. Runink has neither setting.
		{"AcctGatherNodeFreq", "0 sec"},
		{"ClusterName", site.Cluster},
		{"JobAcctGatherFrequency", decimal(int(job.UsageInterval.Seconds()))},
		{"JobRequeue", requeue},
		{"KillWait", decimal(int(job.KillWait.Seconds())) + " sec"},
		{"MaxArraySize", decimal(notation.MaxIndex + 1)},
		{"MinJobAge", decimal(int(minJobAge.Seconds())) + " sec"},
		{"PriorityType", "priority/multifactor"},
		{"SchedulerTimeSlice", "1 sec"},
		{"SchedulerType", "sched/backfill"},
		{"SelectType", "select/cons_tres"},
		{"SLURM_VERSION", cmdline.Version(p.releaseName)},
	} {
		fmt.Fprintf(p.Stdout, "%-23s = %s\n", line[0], line[1])
	}
	return nil
}
