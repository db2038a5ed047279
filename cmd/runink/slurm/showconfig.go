package slurm

import (
	"context"
	"fmt"

	"github.com/runink/runink/internal/job"
)

// showConfig prints the lines of `scontrol show config` that have a meaning in Runink.
func (p *process) showConfig(ctx context.Context) error {
	site, err := p.site(ctx)
	if err != nil {
		return err
	}
	fmt.Fprintln(p.stdout, "Configuration data as of", p.now.Format(timeLayout))
	for _, line := range [][2]string{
		// Toil pauses for the longer of these two between its polls, and fails without them. Runink has neither.
		{"AcctGatherNodeFreq", "0 sec"},
		{"ClusterName", site.Cluster},
		{"JobAcctGatherFrequency", decimal(int(job.UsageEvery.Seconds()))},
		{"JobRequeue", "1"},
		{"KillWait", decimal(int(job.KillWait.Seconds())) + " sec"},
		{"MaxArraySize", decimal(job.MaxIndex + 1)},
		{"MinJobAge", decimal(int(minJobAge.Seconds())) + " sec"},
		{"SchedulerTimeSlice", "1 sec"},
		{"SLURM_VERSION", "22.05.8"},
	} {
		fmt.Fprintf(p.stdout, "%-23s = %s\n", line[0], line[1])
	}
	return nil
}
