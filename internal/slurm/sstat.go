package slurm

import (
	"cmp"
	"context"
	"crypto/rand"
	"slices"
	"strings"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slurm/cmdline"
	"github.com/runink/runink/internal/slurm/job"
)

func sstatCommand() command {
	return command{
		usage: "[OPTION]... -j JOB\nShow the resource usage of running jobs. Example: sstat -j 12 -o JobID,MaxRSS,AveCPU",
		run:   (*process).sstat,
		options: cmdline.Syntax{
			Supported: `allsteps|a format|fields|o= helpformat|e jobs|j= noconvert noheader|n parsable|p parsable2|P units= help|h`,
			Ignored:   `verbose|v`,
			Rejected:  `pidformat|i`,
		},
	}
}

// sstat prints the "batch" row of each job. That row shows the usage of the whole job, because nodes do not measure
// individual running steps.
func (p *process) sstat(ctx context.Context, o *options, args []string) error {
	fields, widths := p.accountFields(o)
	if o.Has("helpformat") {
		printFields(p, fields)
		return nil
	}
	columns, formatErr := accountColumns(o, fields, widths, "JobID,MaxRSS,AveCPU,TotalCPU,Elapsed,NTasks")
	s, err := p.selection(o, args)
	switch err := cmp.Or(formatErr, err); {
	case err != nil:
		return err
	case len(s.refs) == 0:
		return cmdline.Invalid("no job specified").WithHint("specify a running job with -j")
	case slices.ContainsFunc(s.refs, func(r reference) bool { return r.step != "" && r.step != "batch" }):
		return cmdline.Unsupported("sstat for a single srun step").WithHint("specify the whole job; its row includes all its steps")
	}
	s.details = true
	jobs, err := p.fetch(ctx, s)
	if err != nil {
		return err
	}
	var rows []accountRow
	for _, j := range jobs {
		if j.State != job.Running && j.State != job.Suspended && j.State != job.Completing {
			continue
		}
		if j.Usage == nil {
			p.Notice("the node of job %s has not reported its usage yet", jobID(j))
		}
		j.Steps = nil
		rows = append(rows, accountRow{Job: j, batch: true})
	}
	if len(rows) == 0 {
		return cmdline.Invalid("no steps running for job %d", s.refs[0].id).WithHint("run `sacct -j %d` if the job is pending or has ended", s.refs[0].id)
	}
	printAccounts(p, o, columns, rows)
	return nil
}

// recordStep records the start or end of an srun step in the accounting. A failure does not affect the step.
func (p *process) recordStep(ctx context.Context, id uint64, step *v1.JobStep) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cmdline.RetryNoticeDelay)
	defer cancel()
	const longestName = 64
	if name := []rune(strings.ToValidUTF8(step.Name, "?")); len(name) > 0 {
		step.Name = string(name[:min(len(name), longestName)])
	}
	request := rand.Text()
	if err := p.call(ctx, func(ctx context.Context, c v1.JobServiceClient) error {
		_, err := c.RecordStep(ctx, &v1.RecordStepRequest{RequestId: request, Id: id, Step: step})
		return err
	}); err != nil && (step.Ended == nil || errs.KindOf(err) != errs.Conflict) { // A conflict means that the job ended first. sacct then shows the job's end time for the step.
		p.Notice("the accounting of step %d.%d will be incomplete: %v", id, step.Number, err)
	}
}
