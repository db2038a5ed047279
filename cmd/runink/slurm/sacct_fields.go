package slurm

import (
	"cmp"
	"strings"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/job"
)

// accountRow is the line of a job, or of its script, which Slurm calls the step batch.
type accountRow struct {
	*v1.Job
	batch bool
}

func (r accountRow) either(ofJob, ofBatch string) string {
	if r.batch {
		return ofBatch
	}
	return ofJob
}

// stopped reports whether the cluster or a user ended the job. Only the script's line shows the signal then.
func (r accountRow) stopped() bool {
	return r.State == job.Cancelled || r.State == job.Timeout || r.State == job.NodeFail
}

func (r accountRow) state() string {
	switch {
	case r.batch && r.stopped():
		return job.Cancelled
	case r.State == job.Completing: // Slurm's accounting has no such state, so its readers would take it for an end
		return job.Running
	}
	return r.State
}

func (r accountRow) exit() string {
	if !r.batch && r.stopped() {
		return "0:0"
	}
	return exitText(r.Job)
}

// accountFields returns sacct's fields with their default widths.
func (p *process) accountFields(memory func(int64) string) (fields []field[accountRow], widths map[string]int) {
	widths = map[string]int{}
	add := func(names string, width int, text func(accountRow) string) {
		for name := range strings.FieldsSeq(names) {
			fields, widths[name] = append(fields, field[accountRow]{name: name, text: text}), width
		}
	}
	minutes := func(seconds int64) string { return decimal(seconds / minute) }
	add("JobID", -12, func(r accountRow) string { return jobID(r.Job) + r.either("", ".batch") })
	add("JobIDRaw", -12, func(r accountRow) string { return decimal(r.Id) + r.either("", ".batch") })
	add("JobName", 10, func(r accountRow) string { return r.either(r.Spec.Name, "batch") })
	add("User", 9, func(r accountRow) string { return r.either(r.User, "") })
	add("UID", 6, func(r accountRow) string { return r.either(decimal(r.Uid), "") })
	add("Account", 10, func(r accountRow) string { return r.Spec.Herd })
	add("Partition", 10, func(r accountRow) string { return r.either(r.Spec.Partition, "") })
	add("State", 10, accountRow.state)
	add("ExitCode", 8, accountRow.exit)
	add("Reason", 22, func(r accountRow) string { return r.either(cmp.Or(r.Reason, "None"), "") })
	add("Restarts", 8, func(r accountRow) string { return r.either(decimal(r.Restarts), "") })
	add("Submit", 19, func(r accountRow) string { return p.timeText(r.Submitted, "Unknown") })
	add("Start", 19, func(r accountRow) string { return p.timeText(r.Started, "Unknown") })
	add("End", 19, func(r accountRow) string { return p.timeText(r.Ended, "Unknown") })
	add("Elapsed", 10, func(r accountRow) string { return longDuration(p.elapsed(r.Job)) })
	add("ElapsedRaw", 10, func(r accountRow) string { return decimal(p.elapsed(r.Job)) })
	add("CPUTime", 10, func(r accountRow) string { return longDuration(p.elapsed(r.Job) * int64(r.Cpus)) })
	add("CPUTimeRAW", 10, func(r accountRow) string { return decimal(p.elapsed(r.Job) * int64(r.Cpus)) })
	add("Timelimit", 10, func(r accountRow) string { return r.either(limitText(r.Spec.TimeLimitSeconds, longDuration), "") })
	add("TimelimitRaw", 10, func(r accountRow) string { return r.either(limitText(r.Spec.TimeLimitSeconds, minutes), "") })
	add("AllocCPUS NCPUS", 10, func(r accountRow) string { return decimal(r.Cpus) })
	add("ReqCPUS", 8, func(r accountRow) string { return decimal(max(1, r.Spec.Tasks) * max(1, r.Spec.CpusPerTask)) })
	add("NNodes ReqNodes AllocNodes", 8, always[accountRow]("1"))
	add("NTasks", 8, func(r accountRow) string { return r.either("", "1") })
	add("NodeList", 15, func(r accountRow) string { return cmp.Or(r.Node, "None assigned") })
	add("ReqMem", 10, func(r accountRow) string { return r.either(memory(r.Memory), "") })
	add("ReqTRES", 10, func(r accountRow) string { return r.either(resourceText(r.Job, memory), "") })
	add("AllocTRES", 10, func(r accountRow) string {
		if r.Started == nil {
			return ""
		}
		return resourceText(r.Job, memory)
	})
	add("WorkDir", 20, func(r accountRow) string { return r.either(r.Spec.WorkDir, "") })
	add("Comment", 14, func(r accountRow) string { return r.either(r.Spec.Comment, "") })
	add("SystemComment", 15, func(r accountRow) string { return r.either(r.Message, "") })
	add(`AveCPU AveDiskRead AveDiskWrite AveRSS AveVMSize ConsumedEnergy DerivedExitCode Eligible Group MaxDiskRead MaxDiskWrite MaxRSS
		MaxVMSize Priority QOS SystemCPU TotalCPU UserCPU`, 10, nil)
	return fields, widths
}
