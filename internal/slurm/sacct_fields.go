package slurm

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/slurm/cmdline"
	"github.com/runink/runink/internal/slurm/job"
	"github.com/runink/runink/internal/slurm/job/notation"
)

// accountRow is one line of sacct's output. It describes a job, the job's script (which Slurm calls the "batch"
// step), or an srun step.
type accountRow struct {
	*v1.Job
	batch bool
	step  *v1.JobStep
	// firstStepNodes is what Slurm takes for %N in the row of a job: the nodes of the first step that is listed with it.
	firstStepNodes string
}

// accountRows returns the rows for one attempt of a job.
func accountRows(j *v1.Job) []accountRow {
	rows := []accountRow{{Job: j}}
	if j.Started == nil || j.State == job.Pending {
		return rows
	}
	if !j.Spec.Allocation {
		rows = append(rows, accountRow{Job: j, batch: true})
	}
	for _, step := range j.Steps {
		if step.Attempt == j.Restarts {
			rows = append(rows, accountRow{Job: j, step: step})
		}
	}
	return rows
}

func (r accountRow) isJob() bool { return !r.batch && r.step == nil }

// byRowKind returns the value that corresponds to the kind of r: job, batch script or step.
func byRowKind[T any](r accountRow, jobValue, batchValue, stepValue T) T {
	switch {
	case r.batch:
		return batchValue
	case r.step != nil:
		return stepValue
	}
	return jobValue
}

func (r accountRow) suffix() string {
	return byRowKind(r, "", ".batch", "."+decimal(r.step.GetNumber()))
}

// stopped reports whether the cluster or a user terminated the job. In that case the job's own row shows the exit
// status 0:0 (1:0 after a node failure), and only the rows of its steps show the terminating signal.
func (r accountRow) stopped() bool {
	state := r.outcome()
	return state == job.Cancelled || state == job.Timeout || state == job.NodeFail || state == job.Requeued || state == job.Preempted
}

// outcome returns the state of the attempt. If the attempt was requeued after it ended, outcome returns the state in
// which it ended.
func (r accountRow) outcome() string {
	if state, _, ok := strings.Cut(r.Message, job.ThenRequeuedBy); ok && r.State == job.Requeued {
		return state
	}
	return r.State
}

func (r accountRow) state() string {
	switch step := r.step; {
	case step != nil && step.Ended == nil && r.Ended == nil:
		return job.Running
	case step.GetExitSignal() == job.OOMSignal:
		return job.OutOfMemory
	case step != nil && (step.Ended == nil || step.ExitSignal != 0), r.batch && r.stopped():
		return job.Cancelled
	case step != nil && step.ExitCode != 0:
		return job.Failed
	case step != nil:
		return job.Completed
	case r.State == job.Completing: // Slurm's accounting has no COMPLETING state, so clients would mistake it for a final state
		return job.Running
	case r.batch:
		return r.outcome()
	}
	return r.State
}

func stepExit(step *v1.JobStep) string { return exitPair(step.GetExitCode(), step.GetExitSignal()) }

func (r accountRow) exitNumbers() (code, signal int32) {
	switch {
	case r.step != nil:
		return r.step.ExitCode, r.step.ExitSignal
	case r.isJob() && r.outcome() == job.NodeFail:
		return 1, 0
	case r.isJob() && r.stopped():
		return 0, 0
	}
	return exitNumbers(r.Job)
}

func (r accountRow) exit() string { return exitPair(r.exitNumbers()) }

// derivedExit returns the highest exit code of the job's steps.
func (r accountRow) derivedExit() string { return stepExit(r.worstStep()) }

// worstStep returns nil if no step failed.
func (r accountRow) worstStep() (worst *v1.JobStep) {
	for _, line := range accountRows(r.Job) {
		if cmp.Or(line.step.GetExitCode()-worst.GetExitCode(), line.step.GetExitSignal()-worst.GetExitSignal()) > 0 {
			worst = line.step
		}
	}
	return worst
}

// period returns a Job that holds the row's start and end times. If a step was killed with its job, it never
// reported an end time, so the job's end time is used.
func (r accountRow) period() *v1.Job {
	if r.step == nil {
		return r.Job
	}
	step := &v1.Job{Started: r.step.Started, Ended: cmp.Or(r.step.Ended, r.Ended), Suspended: r.Suspended}
	earlier := &v1.Job{Suspensions: r.Suspensions}
	step.SuspendedSeconds = job.SuspendedBetween(earlier, step.Started.GetSeconds(), cmp.Or(step.Ended.GetSeconds(), math.MaxInt64))
	return step
}

func (r accountRow) cpus() int64 {
	firstNodeCPUs := r.Cpus
	if len(r.Shares) > 0 {
		firstNodeCPUs = r.Shares[0].Cpus
	}
	return int64(byRowKind(r, r.Cpus, firstNodeCPUs, r.step.GetCpus()))
}

// resourceUsage returns the resource usage of the row. Nodes measure only whole jobs, so the batch script has no
// measurement of its own. Its row shows the job's peak memory, and the job's CPU time minus the CPU time of the
// steps.
func (r accountRow) resourceUsage() *v1.Usage {
	if !r.batch || r.Usage == nil {
		return byRowKind(r, r.Usage, nil, r.step.GetUsage())
	}
	scriptUsage := &v1.Usage{UserMicros: r.Usage.UserMicros, SystemMicros: r.Usage.SystemMicros, PeakMemory: r.Usage.PeakMemory}
	for _, line := range accountRows(r.Job) {
		scriptUsage.UserMicros = max(0, scriptUsage.UserMicros-line.step.GetUsage().GetUserMicros())
		scriptUsage.SystemMicros = max(0, scriptUsage.SystemMicros-line.step.GetUsage().GetSystemMicros())
	}
	return scriptUsage
}

func (r accountRow) gpuUsage() string { return r.gpuTRES(r.Usage.GetGpus().GetUtilization()) }

func (r accountRow) gpuPeak() string { return r.gpuTRES(r.Usage.GetGpus().GetPeakUtilization()) }

// gpuTRES formats the use of the whole job's GPUs as TRES. It appears on one row only, so that sums over rows are
// right: on the batch script's row, or on the job's row if the job has no script.
func (r accountRow) gpuTRES(utilization int64) string {
	g := r.Usage.GetGpus()
	if g == nil || !byRowKind(r, r.Spec.Allocation, true, false) {
		return ""
	}
	text := "gres/gpumem=" + decimal(g.PeakMemory>>20) + "M"
	if g.Measured > 0 {
		text += ",gres/gpuutil=" + decimal(utilization)
	}
	return text
}

func (r accountRow) cpuMicros() int64 {
	used := r.resourceUsage()
	return used.GetUserMicros() + used.GetSystemMicros()
}

// cpuText formats CPU time. Like Slurm, it uses MM:SS.mmm for times below an hour.
func cpuText(micros int64) string {
	seconds := micros / 1e6
	if micros == 0 || seconds >= cmdline.Hour {
		return longDuration(seconds)
	}
	return fmt.Sprintf("%02d:%02d.%03d", seconds/cmdline.Minute, seconds%cmdline.Minute, micros%1e6/1e3)
}

// accountFields returns the fields of sacct and sstat with their default widths.
func (p *process) accountFields(o *options) (fields []field[accountRow], widths map[string]int) {
	widths, memory := map[string]int{}, memoryFormat(o)
	add := func(names string, width int, text func(accountRow) string) {
		for name := range strings.FieldsSeq(names) {
			fields, widths[name] = append(fields, field[accountRow]{name: name, text: text}), width
		}
	}
	addForJob := func(names string, width int, text func(accountRow) string) {
		add(names, width, func(r accountRow) string {
			if !r.isJob() {
				return ""
			}
			return text(r)
		})
	}
	minutes := func(seconds int64) string { return decimal(seconds / cmdline.Minute) }
	add("JobID", -12, func(r accountRow) string { return jobID(r.Job) + r.suffix() })
	add("JobIDRaw", -12, func(r accountRow) string { return decimal(r.Id) + r.suffix() })
	add("JobName", 10, func(r accountRow) string { return byRowKind(r, r.Spec.Name, "batch", r.step.GetName()) })
	addForJob("User", 9, func(r accountRow) string { return r.User })
	addForJob("UID", 6, func(r accountRow) string { return decimal(r.Uid) })
	addForJob("Group", 9, func(r accountRow) string { return r.Group.GetName() })
	addForJob("GID", 6, func(r accountRow) string { return groupID(r.Job) })
	add("Account", 10, func(r accountRow) string { return r.Spec.Herd })
	add("Cluster", 10, func(accountRow) string { return p.Cluster })
	addForJob("Partition", 10, func(r accountRow) string { return r.Spec.Partition })
	addForJob("QOS", 10, func(r accountRow) string { return r.Spec.Qos })
	addForJob("Reservation", 20, func(r accountRow) string { return r.Spec.Reservation })
	add("State", 10, accountRow.state)
	add("ExitCode", 8, accountRow.exit)
	addForJob("DerivedExitCode", 15, accountRow.derivedExit)
	addForJob("Reason", 22, func(r accountRow) string { return cmp.Or(r.Reason, "None") })
	addForJob("Restarts", 8, func(r accountRow) string { return decimal(r.Restarts) })
	add("Submit", 19, func(r accountRow) string {
		return p.timeText(byRowKind(r, r.Submitted, r.Started, r.step.GetStarted()), "Unknown")
	})
	add("Eligible", 19, func(r accountRow) string {
		return p.timeText(byRowKind(r, p.eligibleTime(r.Job), r.Started, r.step.GetStarted()), "Unknown")
	})
	add("Start", 19, func(r accountRow) string { return p.timeText(r.period().Started, "Unknown") })
	add("End", 19, func(r accountRow) string { return p.timeText(r.period().Ended, "Unknown") })
	add("Elapsed", 10, func(r accountRow) string { return longDuration(p.elapsed(r.period())) })
	add("ElapsedRaw", 10, func(r accountRow) string { return decimal(p.elapsed(r.period())) })
	add("CPUTime", 10, func(r accountRow) string { return longDuration(p.elapsed(r.period()) * r.cpus()) })
	add("CPUTimeRAW", 10, func(r accountRow) string { return decimal(p.elapsed(r.period()) * r.cpus()) })
	addForJob("Timelimit", 10, func(r accountRow) string { return limitText(r.Spec.TimeLimitSeconds, longDuration) })
	addForJob("TimelimitRaw", 10, func(r accountRow) string { return limitText(r.Spec.TimeLimitSeconds, minutes) })
	add("AllocCPUS NCPUS", 10, func(r accountRow) string { return decimal(r.cpus()) })
	add("ReqCPUS", 8, func(r accountRow) string {
		requested := int64(cmp.Or(r.Spec.Tasks, int32(nodeCount(r.Job))*max(1, r.Spec.TasksPerNode)) * max(1, r.Spec.CpusPerTask))
		return decimal(byRowKind(r, requested, r.cpus(), r.cpus()))
	})
	nodes := func(r accountRow) string { return decimal(byRowKind(r, nodeCount(r.Job), 1, len(r.stepNodes()))) }
	add("NNodes ReqNodes", 8, nodes)
	add("AllocNodes", 8, func(r accountRow) string {
		if r.Started == nil {
			return "0"
		}
		return nodes(r)
	})
	add("NTasks", 8, func(r accountRow) string { return byRowKind(r, "", "1", decimal(r.step.GetTasks())) })
	add("NodeList", 15, func(r accountRow) string { return cmp.Or(r.nodeList(), "None assigned") })
	addForJob("ReqMem", 10, func(r accountRow) string { return memory(job.Total(r.Job).Memory) })
	addForJob("ReqTRES", 10, func(r accountRow) string { return sortedList(totalText(r.Job, job.Requested(r.Job), memory)) })
	add("AllocTRES", 10, func(r accountRow) string {
		if r.Started == nil {
			return ""
		}
		return byRowKind(r, sortedList(resourceText(r.Job, memory)), sortedList(resourceText(r.script(), memory)), r.stepTRES(memory))
	})
	add("TotalCPU", 10, func(r accountRow) string { return cpuText(r.cpuMicros()) })
	add("UserCPU", 10, func(r accountRow) string { return cpuText(r.resourceUsage().GetUserMicros()) })
	add("SystemCPU", 10, func(r accountRow) string { return cpuText(r.resourceUsage().GetSystemMicros()) })
	add("AveCPU", 10, func(r accountRow) string {
		perTask := cpuText(r.cpuMicros() / int64(max(1, r.step.GetTasks())))
		return byRowKind(r, "", perTask, perTask)
	})
	add("MaxRSS", 10, func(r accountRow) string {
		switch peak := r.resourceUsage().GetPeakMemory(); {
		case peak == 0 || r.isJob() && !o.Has("allocations"): // scripts expect MaxRSS on the step rows
			return ""
		case o.Has("units"):
			return memory(peak)
		case o.Has("noconvert"):
			return decimal(peak)
		default:
			return decimal(peak>>10) + "K"
		}
	})
	addForJob("WorkDir", 20, func(r accountRow) string { return r.Spec.WorkDir })
	addForJob("Comment", 14, func(r accountRow) string { return r.Spec.Comment })
	addForJob("SystemComment", 15, func(r accountRow) string { return r.Message })
	add(`AveDiskRead AveDiskWrite AvePages AveRSS AveVMSize ConsumedEnergy MaxDiskRead MaxDiskWrite MaxPages MaxRSSNode
		MaxRSSTask MaxVMSize MinCPU Priority`, 10, nil)
	p.addOtherAccountFields(add, addForJob)
	r := p.release()
	if r.accountFields != nil {
		fields = replaceFields(fields, r.accountFields(p, o))
	}
	for entry := range strings.FieldsSeq(r.accountWidths) {
		name, width, _ := strings.Cut(entry, "%")
		widths[name], _ = strconv.Atoi(width) // The list is a constant.
	}
	return fields, widths
}

// sortedList sorts a TRES list in the order of Slurm's accounting.
func sortedList(text string) string {
	name := func(item string) string { return item[:strings.IndexByte(item, '=')] }
	return strings.Join(slices.SortedFunc(strings.SplitSeq(text, ","), func(a, b string) int { return cmp.Compare(name(a), name(b)) }), ",")
}

// script returns the resources of a batch script's row, which are those of the job's first node.
func (r accountRow) script() *v1.Job {
	return &v1.Job{Cpus: int32(r.cpus()), Memory: r.Memory, Shares: r.Shares[:min(1, len(r.Shares))]}
}

// stepTRES formats the resources of an srun step.
func (r accountRow) stepTRES(memory func(int64) string) string {
	text := fmt.Sprintf("cpu=%d,node=%d", r.cpus(), len(r.stepNodes()))
	if r.step.GetMemory() > 0 {
		text += ",mem=" + memory(r.step.Memory)
	}
	if r.step.GetGpus() > 0 {
		text += ",gres/gpu=" + decimal(r.step.Gpus)
	}
	return sortedList(text)
}

// stepNodes returns the nodes of an srun step.
func (r accountRow) stepNodes() (names []string) {
	all := job.Nodes(r.Job)
	for _, at := range r.step.GetShares() {
		if int(at) < len(all) {
			names = append(names, all[at])
		}
	}
	if len(names) == 0 {
		return []string{r.Node}
	}
	return names
}

func (r accountRow) nodeList() string {
	return byRowKind(r, nodeList(r.Job), r.Node, notation.CompressHosts(r.stepNodes()))
}
