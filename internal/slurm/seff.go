package slurm

import (
	"context"
	"fmt"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/slurm/cmdline"
	"github.com/runink/runink/internal/slurm/job"
)

func seffCommand() command {
	return command{
		usage:   "JOB\nShow how much of its CPUs, memory and GPUs a job has used. Example: seff 12",
		run:     (*process).seff,
		options: cmdline.Syntax{Supported: `help|h`, Ignored: `debug|d`},
	}
}

func (p *process) seff(ctx context.Context, _ *options, args []string) error {
	refs, err := parseReferences(args...)
	if err != nil {
		return err
	} else if len(refs) != 1 {
		return cmdline.Invalid("expected exactly one job ID").WithHint("for example: seff 12")
	}
	jobs, err := p.fetch(ctx, selection{refs: refs, details: true})
	if err != nil {
		return err
	} else if len(jobs) == 0 {
		return cmdline.Invalid("Job not found.").WithHint("run `sacct` to list your jobs")
	}
	site, err := p.site(ctx)
	for i := 0; err == nil && i < len(jobs); i++ {
		p.printEfficiency(jobs[i], site.Cluster)
	}
	return err
}

func (p *process) printEfficiency(j *v1.Job, cluster string) {
	line := func(format string, args ...any) { fmt.Fprintf(p.Stdout, format+"\n", args...) }
	line("Job ID: %d", j.Id)
	if j.ArrayId != 0 {
		line("Array Job ID: %s", jobID(j))
	}
	line("Cluster: %s\nUser/Account: %s/%s", cluster, j.User, j.Spec.Herd)
	if j.Ended == nil {
		line("State: %s", j.State)
	} else {
		line("State: %s (exit code %d)", j.State, j.ExitCode)
	}
	if nodes := nodeCount(j); nodes > 1 {
		line("Nodes: %d\nCores per node: %d", nodes, int(j.Cpus)/nodes)
	} else {
		line("Cores: %d", j.Cpus)
	}
	if j.Started == nil || j.State == job.Pending {
		line("Efficiency not available for jobs in the %s state.", j.State)
		return
	}
	percent := func(part, whole int64) float64 { return 100 * float64(part) / float64(max(1, whole)) }
	size := func(bytes int64) string {
		if bytes < 1<<30 {
			return fmt.Sprintf("%.2f MB", float64(bytes)/(1<<20))
		}
		return fmt.Sprintf("%.2f GB", float64(bytes)/(1<<30))
	}
	used, allocated := accountRow{Job: j}.cpuMicros()/1e6, p.elapsed(j)*int64(j.Cpus)
	if j.Usage == nil {
		line("CPU Utilized: not measured\nCPU Efficiency: not measured")
	} else {
		line("CPU Utilized: %s", longDuration(used))
		line("CPU Efficiency: %.2f%% of %s core-walltime", percent(used, allocated), longDuration(allocated))
	}
	line("Job Wall-clock time: %s", longDuration(p.elapsed(j)))
	// The peak memory usage and the memory limit are both per node, not totals for the job.
	if peak := j.Usage.GetPeakMemory(); peak == 0 { // Every process uses some memory.
		line("Memory Utilized: not measured\nMemory Efficiency: not measured")
	} else {
		line("Memory Utilized: %s", size(peak))
		line("Memory Efficiency: %.2f%% of %s", percent(peak, j.Memory), size(j.Memory))
	}
	gpus := j.Usage.GetGpus()
	if gpus.GetMeasured() > 0 {
		line("GPU Efficiency: %.2f%% of %d GPU(s)", percent(gpus.Utilization, 100*gpus.Measured), gpus.Measured)
	} else if job.GPUs(job.Total(j).Named) > 0 {
		line("GPU Efficiency: not measured")
	}
	if gpus != nil {
		line("GPU Memory Peak: %s", size(gpus.PeakMemory)) // scripts search for "Memory Utilized", and expect one line
	}
	if j.Ended == nil {
		line("WARNING: Efficiency statistics may be misleading for %s jobs.", j.State)
	}
}
