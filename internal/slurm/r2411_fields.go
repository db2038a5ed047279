package slurm

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/slurm/cmdline"
	"github.com/runink/runink/internal/slurm/job"
	"github.com/runink/runink/internal/slurm/job/notation"
	"github.com/runink/runink/internal/slurm/job/plain"
	"google.golang.org/protobuf/types/known/timestamppb"
)

func queueFields2411(p *process, o *options) []field[*v1.Job] {
	var fields fieldList[*v1.Job]
	memory, expand := memoryFormat2411(o), o.Has("expand-patterns")
	add := func(list, unset string, text func(request) string) {
		fields.add(list, func(j *v1.Job) string { return cmp.Or(text(request{j}), unset) })
	}
	add("tres-per-node gres", notAvailable, request.perNode)
	add("tres-per-job", notAvailable, request.perJob)
	add("tres-per-task", notAvailable, request.perTask)
	add("tres-bind", notAvailable, request.binding)
	add("cpus-per-tres", notAvailable, request.cpusPerGPU)
	add("mem-per-tres", notAvailable, request.memoryPerGPU)
	add("tres-alloc", "", func(r request) string { return cmp.Or(r.allocated(memoryText2411), r.requested(memoryText2411)) })
	add("NumTasks", "", func(r request) string { return decimal(r.tasks()) })
	add("MinCPUs", "", func(r request) string { return decimal(r.cpusPerNode()) })
	add("MaxNodes", "", func(r request) string { return decimal(max(r.maxNodes(), int32(nodeCount(r.Job)))) })
	add("MinMemory", "", func(r request) string { bytes, _ := r.memory(); return memory(bytes) })
	add("MinTmpDisk", "", func(r request) string { return memory(r.Spec.Scratch) })
	add("StdIn", null, func(r request) string { name, _, _ := r.files(expand, r.Node); return name })
	add("StdOut", null, func(r request) string { _, name, _ := r.files(expand, r.Node); return name })
	add("StdErr", null, func(r request) string { _, _, name := r.files(expand, r.Node); return name })
	add("Wait4Switch", "", func(r request) string { return shortDuration(r.switchWait()) })
	add("TimeLimit", "", func(r request) string { return limitText(r.Spec.TimeLimitSeconds, queueDuration2411) })
	add("TimeLeft", "", func(r request) string {
		if r.State == job.Timeout { // Slurm has no text for a negative time.
			return invalidDuration
		}
		return limitText(r.Spec.TimeLimitSeconds, func(limit int64) string { return queueDuration2411(max(0, limit-p.elapsed(r.Job))) })
	})
	fields.add("Reason", reason2411)
	fields.add("ReasonList", func(j *v1.Job) string {
		if slices.Contains([]string{job.Pending, job.Timeout, job.OutOfMemory, job.Deadline, job.Failed}, j.State) {
			return "(" + reason2411(j) + ")"
		}
		return nodeList(j)
	})
	addTime := func(name string, get func(request) *timestamppb.Timestamp) {
		add(name, "", func(r request) string { return p.timeText(get(r), notAvailable) })
	}
	addTime("StartTime", request.start)
	addTime("EligibleTime", request.eligible)
	addTime("AccrueTime", request.accrual)
	add("EndTime", "", func(r request) string {
		if r.Spec.TimeLimitSeconds == 0 && r.Ended == nil && r.start() != nil {
			return "NONE"
		}
		return p.timeText(r.end(), notAvailable)
	})
	add("ReqNodes", "", func(r request) string { return sortedHosts(r.Spec.NodeNames) })
	add("ExcNodes", "", func(r request) string { return sortedHosts(r.Spec.ExcludedNodes) })
	add("Requeue", "", func(r request) string { return oneIf(r.mayRequeue()) })
	add("PriorityLong", "", func(r request) string { return decimal(r.priority()) })
	add("Priority", "", func(r request) string { return fmt.Sprintf("%.14f", float64(r.priority())/math.MaxUint32) })
	fields.add("MCSLabel", constantText[*v1.Job](null))
	fields.add("DerivedEC", func(j *v1.Job) string { return accountRow{Job: j}.derivedExit() })
	fields.add("DelayBoot MinTime", constantText[*v1.Job]("0:00"))
	fields.add("Origin OriginRaw", constantText[*v1.Job]("NA"))
	fields.add("SiblingsViableRaw=VIALBLE_SIBLINGS_RAW", constantText[*v1.Job]("NA")) // Slurm's spelling
	fields.add("PreemptTime", constantText[*v1.Job](notAvailable))
	fields.add("Profile", constantText[*v1.Job]("NotSet"))
	return fields
}

const invalidDuration = "INVALID"

// queueDuration2411 is like shortDuration, but cannot show more than a year.
func queueDuration2411(seconds int64) string {
	if seconds > job.AssumedLimit {
		return invalidDuration
	}
	return shortDuration(seconds)
}

func sortedHosts(names []string) string {
	return notation.CompressHosts(slices.SortedFunc(slices.Values(names), compareNatural))
}

// switchWait returns how long the job waits for few enough switches, in seconds.
func (r request) switchWait() int64 {
	const standard = 5 * cmdline.Minute // also the most that Slurm allows by default
	if r.Spec.Switches == 0 {
		return 0
	}
	return cmp.Or(r.Spec.SwitchWaitSeconds, standard)
}

func reason2411(j *v1.Job) string {
	switch {
	case j.State == job.Failed && j.ExitSignal != 0:
		return "RaisedSignal:" + decimal(j.ExitSignal) + "(" + signalDescription(j.ExitSignal) + ")"
	case j.Restarts > 0 && isHeld(j):
		return "job requeued in held state"
	}
	return cmp.Or(j.Reason, "None")
}

func stepFields2411(p *process) []field[accountRow] {
	var fields fieldList[accountRow]
	fields.add("JobID=JOB_ID", func(r accountRow) string { return decimal(r.Id) })
	fields.add("ArrayJobID", func(r accountRow) string { return decimal(r.ArrayId) })
	fields.add("NumCPUs=NUM_CPUS", func(r accountRow) string { return decimal(r.step.GetCpus()) })
	fields.add("TimeLimit", constantText[accountRow]("UNLIMITED")) // srun enforces the limit of a step itself
	fields.add("TimeUsed", func(r accountRow) string { return shortDuration(p.elapsed(r.period())) })
	fields.add("StepState=STATE", func(r accountRow) string { return r.State })
	fields.add("Cluster=CLUSTER", func(accountRow) string { return p.Cluster })
	fields.add("CPUFreq=CPU_FREQ", func(r accountRow) string { return byRowKind(r, "", "0-0:0", "Unknown-Unknown:Unknown") })
	fields.add(`Container=CONTAINER ContainerID=CONTAINERID Network=NETWORK ResvPorts=RESERVED_PORTS cpus-per-tres=CPUS_PER_TRES mem-per-tres=MEM_PER_TRES
		tres-bind=TRES_BIND tres-freq=TRES_FREQ tres-per-job=TRES_PER_STEP tres-per-socket=TRES_PER_SOCKET tres-per-step=TRES_PER_STEP
		tres-per-task=TRES_PER_TASK`, constantText[accountRow](null))
	return fields
}

func sinfoFormats2411(f sinfoFormats) sinfoFormats {
	f.long = "%#P %.5a %.10l %.10s %.4r %.8h %.10g %.6D %.11T %.11i %N"
	f.reasons, f.reasonsLong, f.order = "%20E %9u %19H %N", "%20E %12U %19H %6t %N", "R,-t"
	return f
}

func nodeFields2411() []field[nodeGroup] {
	var fields fieldList[nodeGroup]
	fields.add("Version", func(g nodeGroup) string {
		if len(g.Nodes) == 0 {
			return notAvailable
		}
		return cmdline.Version(plain.Release2411)
	})
	fields.add("Reservation%i=RESERVATION", func(g nodeGroup) string { return firstNode(g).Reservation })
	fields.add("GresUsed", func(g nodeGroup) string { return usedGres2411(firstNode(g)) })
	withoutNodes := map[string]string{
		"CPUs": "0", "Memory": "0", "AllocMem": "0", "Disk": "0", "Cores": "0", "Sockets": "0", "Threads": "0", "Weight": "0", "SocketCoreThread": "0:0:0",
		"Features": null, "features_act": null, "Gres": null, "Reason": "none", "NodeHost": "", "NodeAddr": "", "CPUsLoad": "0.00", "FreeMem": "0",
	}
	for _, f := range nodeFields() {
		if text, ok := withoutNodes[f.name]; ok {
			fields.add(f.name, func(g nodeGroup) string {
				if len(g.Nodes) == 0 {
					return text
				}
				return f.text(g)
			})
		}
		if f.letter == 't' || f.letter == 'T' {
			f.rank = func(g nodeGroup) int64 { return stateNumber(firstNode(g)) }
			fields = append(fields, f)
		}
	}
	return fields
}

// usedGres2411 is like usedGresText, but says of GPUs that none of their numbers is known to be in use.
func usedGres2411(n *v1.JobNode) string {
	items := strings.Split(usedGresText(n), ",")
	for i, item := range items {
		if strings.HasPrefix(item, "gpu:") {
			items[i] += "(IDX:N/A)"
		}
	}
	return strings.Join(items, ",")
}

// firstNode returns an empty node for a partition that has none.
func firstNode(g nodeGroup) *v1.JobNode {
	if len(g.Nodes) == 0 {
		return &v1.JobNode{}
	}
	return g.Nodes[0]
}

// stateNumber returns Slurm's number for a node's state, by which sinfo sorts.
func stateNumber(n *v1.JobNode) (sum int64) {
	numbers := map[string]int64{
		"DOWN": 1, "IDLE": 2, "ALLOCATED": 3, "MIXED": 5, "RESERVED": 1 << 5, "DRAIN": 1 << 9, "NOT_RESPONDING": 1 << 11, "POWERED_DOWN": 1 << 12,
		"POWERING_UP": 1 << 14, "MAINTENANCE": 1 << 15, "POWERING_DOWN": 1 << 18,
	}
	for flag := range strings.SplitSeq(stateOf(n).flags, "+") {
		sum += numbers[flag]
	}
	return sum
}

const (
	sacctLong2411 = "JobID,JobIDRaw,JobName,Partition,MaxVMSize,MaxVMSizeNode,MaxVMSizeTask,AveVMSize,MaxRSS,MaxRSSNode,MaxRSSTask,AveRSS,MaxPages," +
		"MaxPagesNode,MaxPagesTask,AvePages,MinCPU,MinCPUNode,MinCPUTask,AveCPU,NTasks,AllocCPUS,Elapsed,State,ExitCode,AveCPUFreq,ReqCPUFreqMin," +
		"ReqCPUFreqMax,ReqCPUFreqGov,ReqMem,ConsumedEnergy,MaxDiskRead,MaxDiskReadNode,MaxDiskReadTask,AveDiskRead,MaxDiskWrite,MaxDiskWriteNode," +
		"MaxDiskWriteTask,AveDiskWrite,ReqTRES,AllocTRES,TRESUsageInAve,TRESUsageInMax,TRESUsageInMaxNode,TRESUsageInMaxTask,TRESUsageInMin," +
		"TRESUsageInMinNode,TRESUsageInMinTask,TRESUsageInTot,TRESUsageOutMax,TRESUsageOutMaxNode,TRESUsageOutMaxTask,TRESUsageOutAve,TRESUsageOutTot"
	accountWidths2411 = `AdminComment%15 AllocNodes%10 AssocID%7 AveDiskRead%14 AveDiskWrite%14 BlockID%16 ConsumedEnergy%14 ConsumedEnergyRaw%17 DBIndex%-21
		Extra%14 FailedNode%8 Flags%19 Layout%9 MaxDiskRead%12 MaxDiskReadNode%15 MaxDiskReadTask%15 MaxDiskWrite%12 MaxDiskWriteNode%16 MaxDiskWriteTask%16
		MaxPages%8 MaxPagesNode%12 MaxPagesTask%14 MaxVMSizeNode%14 MaxVMSizeTask%14 McsLabel%12 PlannedCPURAW%13 QOSRAW%6 SLUID%14 ReqCPUFreqGov%13 ReqCPUFreqMax%13
		ReqCPUFreqMin%13 ReservationId%8 SubmitLine%20 TRESUsageInMaxNode%18 TRESUsageInMaxTask%18 TRESUsageInMin%14 TRESUsageInMinNode%18
		TRESUsageInMinTask%18 TRESUsageOutAve%15 TRESUsageOutMax%15 TRESUsageOutMaxNode%19 TRESUsageOutMaxTask%19 TRESUsageOutMin%15 TRESUsageOutMinNode%19
		TRESUsageOutMinTask%19 TRESUsageOutTot%15`
)

func accountFields2411(p *process, o *options) []field[accountRow] {
	var fields fieldList[accountRow]
	memory, expand := memoryFormat2411(o), o.Has("expand-patterns")
	addForJob := func(list string, text func(request) string) {
		fields.add(list, func(r accountRow) string { return byRowKind(r, text(request{r.Job}), "", "") })
	}
	addForJob("Partition", func(r request) string { return partitionText(r.Job) })
	addForJob("ReqMem", func(r request) string { return memory(job.Total(r.Job).Memory) })
	addForJob("ReqTRES", func(r request) string { return sortedTRES(r.requested(memory)) })
	for i, name := range []string{"StdIn", "StdOut", "StdErr"} {
		fields.add(name, func(r accountRow) string {
			stdin, stdout, stderr := request{r.Job}.files(expand, r.firstStepNodes)
			return byRowKind(r, []string{stdin, stdout, stderr}[i], "", "")
		})
	}
	addForJob("Priority", func(r request) string { return decimal(r.Priority) })
	fields.add("Layout", func(r accountRow) string { return byRowKind(r, "", "Unknown", "") })
	fields.add("Eligible", func(r accountRow) string {
		return p.timeText(byRowKind(r, request{r.Job}.eligible(), r.Started, r.step.GetStarted()), "Unknown")
	})
	fields.add("ConsumedEnergy ConsumedEnergyRaw", func(r accountRow) string { // as in a Slurm without an energy plugin
		if r.isJob() && r.Started != nil && r.Ended == nil {
			return ""
		}
		return "0"
	})
	addForJob("WCKeyID", constantText[request]("0"))
	fields.add("ReqCPUFreq ReqCPUFreqGov ReqCPUFreqMax ReqCPUFreqMin", func(r accountRow) string { return byRowKind(r, "Unknown", "0", "Unknown") })
	fields.add("AllocCPUS NCPUS", func(r accountRow) string {
		if r.Started == nil {
			return "0"
		}
		return decimal(r.cpus())
	})
	fields.add("AllocTRES", func(r accountRow) string { return sortedTRES(r.allocated2411(memory)) })
	fields.add("Start", func(r accountRow) string {
		if r.Started == nil && r.Ended != nil {
			return "None"
		}
		return p.timeText(r.period().Started, "Unknown")
	})
	fields.add("State", func(r accountRow) string {
		if uid, ok := cancellingUser(r.Job); ok && r.isJob() {
			return job.Cancelled + " by " + decimal(uid)
		}
		return r.state2411()
	})
	fields.add("ExitCode", func(r accountRow) string {
		code, signal := r.exitNumbers()
		return decimal(code%128) + ":" + decimal(signal)
	})
	return fields
}

// cancellingUser returns the uid of the user who cancelled a job. Only its owner and operators can do that.
func cancellingUser(j *v1.Job) (uid uint32, ok bool) {
	who, ok := strings.CutPrefix(j.Message, "cancelled by ")
	if !ok || j.State != job.Cancelled {
		return 0, false
	}
	if strings.HasSuffix(who, ":"+j.User) {
		return j.Uid, true
	}
	return 0, true
}

func (r accountRow) state2411() string {
	if r.batch && r.State == job.Failed && r.ExitSignal != 0 {
		return job.Cancelled
	}
	if r.State == job.Suspended && r.state() == job.Running {
		return job.Suspended
	}
	return r.state()
}

// allocated2411 returns the resources of a row. A step has no billing and no licences.
func (r accountRow) allocated2411(memory func(int64) string) string {
	switch {
	case r.Started == nil:
		return ""
	case r.isJob():
		return resourceText(r.Job, memory)
	}
	text := resourceText(r.script(), memory)
	if !r.batch {
		text = r.stepTRES(memory) + r.stepGPUTypes()
	}
	return strings.Join(slices.DeleteFunc(strings.Split(text, ","), func(item string) bool {
		return strings.HasPrefix(item, "billing=") || strings.HasPrefix(item, "license/")
	}), ",")
}

// stepGPUTypes returns the tail of a TRES list with the type of a step's GPUs, if the job has only one type.
func (r accountRow) stepGPUTypes() string {
	named := job.Total(r.Job).Named
	for name, count := range named {
		if strings.HasPrefix(name, "gpu/") && count == named["gpu"] && r.step.GetGpus() > 0 {
			return "," + resourceName(name) + "=" + decimal(r.step.Gpus)
		}
	}
	return ""
}

// sortedTRES sorts whole items, so a type of GPU comes before the total.
func sortedTRES(text string) string {
	return strings.Join(slices.Sorted(strings.SplitSeq(text, ",")), ",")
}
