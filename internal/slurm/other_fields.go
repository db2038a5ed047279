package slurm

import (
	"cmp"
	"strings"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/slurm/cmdline"
	"github.com/runink/runink/internal/slurm/job"
	"github.com/runink/runink/internal/slurm/job/notation"
	"github.com/runink/runink/internal/slurm/job/plain"
)

// This file defines Slurm's less common field names. Tools request long lists of fields, and a single unknown name
// would make the command fail.

// fieldsFromList returns one field for each entry of list, all with the same text function. A nil text means that
// Runink does not record the fields. Each entry has the form NAME[%LETTER][=HEADER].
func fieldsFromList[T any](text func(T) string, list string) (fields []field[T]) {
	for entry := range strings.FieldsSeq(list) {
		entry, header, _ := strings.Cut(entry, "=")
		name, letter, _ := strings.Cut(entry, "%")
		fields = append(fields, field[T]{letter: (letter + "\x00")[0], name: name, header: cmp.Or(header, strings.ToUpper(name)), text: text})
	}
	return fields
}

func oneIf(condition bool) string {
	if condition {
		return "1"
	}
	return "0"
}

func sharingText(j *v1.Job) string {
	if j.Spec.Exclusive {
		return "NO"
	}
	return "OK"
}

func (p *process) otherQueueFields(memory func(int64) string) (fields []field[*v1.Job]) {
	add := func(list string, text func(*v1.Job) string) { fields = append(fields, fieldsFromList(text, list)...) }
	add("EligibleTime=ELIGIBLE_TIME", func(j *v1.Job) string { return p.timeText(p.eligibleTime(j), "N/A") })
	add("AccrueTime=ACCRUE_TIME", func(j *v1.Job) string { return p.timeText(j.Eligible, "N/A") })
	add("BatchFlag=BATCH_FLAG", func(j *v1.Job) string { return oneIf(!j.Spec.Allocation) })
	add("Container", func(j *v1.Job) string { return cmp.Or(j.Spec.Container, null) })
	add("cpus-per-task=CPUS_PER_TASK", func(j *v1.Job) string { return decimal(max(1, j.Spec.CpusPerTask)) })
	add("exit_code", exitText)
	add("Cluster", func(*v1.Job) string { return p.Cluster })
	add("GroupName%g=GROUP", func(j *v1.Job) string { return cmp.Or(j.Group.GetName(), notAvailable) })
	add("GroupID%G=GROUP", func(j *v1.Job) string { return cmp.Or(groupID(j), notAvailable) })
	add("MaxCPUs=MAX_CPUS", func(j *v1.Job) string { return decimal(j.Cpus) })
	add("MaxNodes=MAX_NODES", func(j *v1.Job) string { return decimal(max(nodeCount(j), int(j.Spec.MaxNodes))) })
	add("MinTmpDisk%d=MIN_TMP_DISK", func(j *v1.Job) string {
		if j.Spec.Scratch == 0 {
			return "0"
		}
		return memory(j.Spec.Scratch)
	})
	add("Nodes=NODELIST", nodeList)
	add("NTPerNode=NTASKS_PER_NODE", func(j *v1.Job) string { return decimal(j.Spec.TasksPerNode) })
	add("OverSubscribe%h=OVER_SUBSCRIBE", sharingText)
	add("PendingTime=PENDING_TIME", func(j *v1.Job) string {
		return decimal(cmp.Or(j.Started.GetSeconds(), j.Ended.GetSeconds(), p.Now.Unix()) - j.Submitted.GetSeconds())
	})
	add("Deadline", p.deadlineText)
	add("ReqSwitch=REQ_SWITCH", func(j *v1.Job) string { return decimal(j.Spec.Switches) })
	add("Wait4Switch", func(j *v1.Job) string { return decimal(j.Spec.SwitchWaitSeconds) })
	add("Requeue", func(j *v1.Job) string { return oneIf(!j.Spec.NoRequeue) })
	add("StdIn", func(j *v1.Job) string { name, _, _ := job.Files(j); return name })
	add("gres=TRES_PER_NODE", func(j *v1.Job) string { return requestText(j.Spec.PerNode) })
	add("CPUsPerTask=CPUS_PER_TASK", func(j *v1.Job) string { return decimal(max(1, j.Spec.CpusPerTask)) })
	add("system_comment", func(j *v1.Job) string { return cmp.Or(j.Message, null) })

	// The following fields get the values that Slurm prints for a job that does not use the feature.
	add("Sockets%H=SOCKETS_PER_NODE Cores%I=CORES_PER_SOCKET Threads%J=THREADS_PER_CORE", constantText[*v1.Job]("*"))
	add("SCT%z=S:C:T", constantText[*v1.Job]("*:*:*"))
	add(`Contiguous%O BoardsPerNode=BOARDS_PER_NODE DelayBoot=DELAY_BOOT MinTime=TIME_MIN NTPerBoard=NTASKS_PER_BOARD Reboot
		SPerBoard=SOCKETS_PER_BOARD`, constantText[*v1.Job]("0"))
	add(`CoreSpec%X=CORE_SPEC cpus-per-tres=CPUS_PER_TRES HetJobID=HET_JOB_ID HetJobIDSet=HET_JOB_ID_SET HetJobOffset=HET_JOB_OFFSET
		mem-per-tres=MEM_PER_TRES MCSLabel NTPerCore=NTASKS_PER_CORE NTPerSocket=NTASKS_PER_SOCKET Origin OriginRaw=ORIGIN_RAW
		PackJobID=HET_JOB_ID PackJobIDSet=HET_JOB_ID_SET PackJobOffset=HET_JOB_OFFSET ResizeTime=RESIZE_TIME tres-bind=TRES_BIND
		tres-freq=TRES_FREQ tres-per-socket=TRES_PER_SOCKET tres-per-step=TRES_PER_STEP`, constantText[*v1.Job]("N/A"))
	add(`WCKey%w admin_comment BurstBuffer=BURST_BUFFER BurstBufferState=BURST_BUFFER_STATE ClusterFeature=CLUSTER_FEATURES Network
		Prefer ContainerID`, constantText[*v1.Job](null))
	add(`SiblingsActive=ACTIVE_SIBLINGS SiblingsActiveRaw=ACTIVE_SIBLINGS_RAW SiblingsViable=VIABLE_SIBLINGS
		SiblingsViableRaw=VIABLE_SIBLINGS_RAW`, constantText[*v1.Job]("NA"))
	add(`SelectJobInfo%s AllocNodes=ALLOC_NODES AllocSID=ALLOC_SID AssocID=ASSOC_ID CPUFreq=CPU_FREQ
		DerivedEC=DERIVED_EC LastSchedEval=LAST_SCHED_EVAL PreemptTime=PREEMPT_TIME Profile ResvPort=RESERVED_PORTS StepID StepName StepState`, nil)
	return fields
}

func otherNodeFields(ofNode func(func(*v1.JobNode) string) func(nodeGroup) string) (fields []field[nodeGroup]) {
	add := func(list string, text func(nodeGroup) string) { fields = append(fields, fieldsFromList(text, list)...) }
	add("features_act%b=ACTIVE_FEATURES", ofNode(nodeFeatures))
	add("NodeAddr%o=NODE_ADDR", ofNode((*v1.JobNode).GetName))
	add("StateComplete", ofNode(func(n *v1.JobNode) string { return strings.ToLower(stateOf(n).flags) }))
	add("PriorityJobFactor%I=PRIO_JOB_FACTOR", func(g nodeGroup) string { return decimal(g.Partition.Class.GetPriority()) })
	add("PriorityTier%p=PRIO_TIER", func(g nodeGroup) string { return decimal(g.Partition.Class.GetTier()) })
	add("PreemptMode%M=PREEMPT_MODE", func(g nodeGroup) string { return strings.ToUpper(cmp.Or(g.Partition.Class.GetPreempt(), "off")) })
	add("MaxCPUsPerNode%B=MAX_CPUS_PER_NODE", constantText[nodeGroup]("UNLIMITED"))
	add("Groups%g", func(g nodeGroup) string { return cmp.Or(strings.Join(g.Partition.Rules.GetAllowGroups(), ","), "all") })
	add("AllocNodes%S", func(g nodeGroup) string {
		return cmp.Or(notation.CompressHosts(g.Partition.Rules.GetSubmitHosts()), "all")
	})
	add("OverSubscribe%h=OVERSUBSCRIBE Share=OVERSUBSCRIBE", func(g nodeGroup) string { return oversubscription(g.Partition) })
	add("Root%r", func(g nodeGroup) string { return strings.ToLower(yesOrNo(g.Partition.Rules.GetRootOnly())) })
	add("Weight%w", func(g nodeGroup) string {
		if len(g.Nodes) == 0 {
			return "1"
		}
		return decimal(nodeWeight(g.Nodes[0]))
	})
	add("Comment Extra", constantText[nodeGroup](null))
	// Jobs are allocated hardware threads, so each thread is reported as one core of a single socket.
	add("Sockets%X Threads%Z", constantText[nodeGroup]("1"))
	add("Cores%Y", ofNode(func(n *v1.JobNode) string { return decimal(n.Cpus) }))
	add("SocketCoreThread%z=S:C:T", ofNode(func(n *v1.JobNode) string { return "1:" + decimal(n.Cpus) + ":1" }))
	add("TimeStamp%H User%u UserLong%U=USER", constantText[nodeGroup]("Unknown"))
	add("Version%v", constantText[nodeGroup](cmdline.Version(plain.Release2205)))
	add("Cluster%V", constantText[nodeGroup](notAvailable))
	add("Port", nil)
	return fields
}

// addOtherAccountFields adds the remaining sacct fields. add defines a field for all rows, and addForJob defines one
// for job rows only.
func (p *process) addOtherAccountFields(add, addForJob func(names string, width int, text func(accountRow) string)) {
	waited := func(r accountRow) int64 { return p.waited(r.Job) }
	addForJob("Licenses", 10, func(r accountRow) string { return request{r.Job}.licences() })
	addForJob("Constraints", 19, func(r accountRow) string { return strings.Join(r.Spec.Labels, "&") })
	addForJob("Container", 19, func(r accountRow) string { return r.Spec.Container })
	addForJob("Reserved Planned", 10, func(r accountRow) string { return longDuration(waited(r)) })
	addForJob("ResvCPU PlannedCPU", 10, func(r accountRow) string { return longDuration(waited(r) * r.cpus()) })
	addForJob("ResvCPURAW PlannedCPURAW", 10, func(r accountRow) string { return decimal(waited(r) * r.cpus()) })
	addForJob("StdIn", 20, func(r accountRow) string { name, _, _ := job.Files(r.Job); return name })
	addForJob("StdOut", 20, func(r accountRow) string { _, name, _ := job.Files(r.Job); return name })
	addForJob("StdErr", 20, func(r accountRow) string { _, _, name := job.Files(r.Job); return name })
	add("Suspended", 10, func(r accountRow) string { return longDuration(job.SuspendedSeconds(r.period(), p.Now)) })
	add("TRESUsageInTot", 14, func(r accountRow) string {
		cpu := "cpu=" + longDuration(r.cpuMicros()/1e6)
		return strings.Trim(byRowKind(r, "", cpu, cpu)+","+r.gpuUsage(), ",")
	})
	add("TRESUsageInAve", 14, accountRow.gpuUsage) // Slurm averages over tasks, and a batch script is one task
	add("TRESUsageInMax", 14, func(r accountRow) string {
		if peak := r.resourceUsage().GetPeakMemory(); peak > 0 && !r.isJob() {
			return strings.TrimPrefix(r.gpuPeak()+",mem="+decimal(peak>>10)+"K", ",")
		}
		return r.gpuPeak()
	})
	// These are empty in Slurm too, unless a site uses them.
	add("AdminComment BlockID Extra Flags McsLabel WCKey", 10, constantText[accountRow](""))
	add(`AssocID AveCPUFreq ConsumedEnergyRaw DBIndex FailedNode Layout MaxDiskReadNode MaxDiskReadTask MaxDiskWriteNode MaxDiskWriteTask
		MaxPagesNode MaxPagesTask MaxVMSizeNode MaxVMSizeTask MinCPUNode MinCPUTask QOSRAW ReqCPUFreq ReqCPUFreqGov ReqCPUFreqMax ReqCPUFreqMin
		QOSREQ ReservationId SLUID SubmitLine WCKeyID TRESUsageInMaxNode TRESUsageInMaxTask TRESUsageInMin TRESUsageInMinNode TRESUsageInMinTask
		TRESUsageOutAve TRESUsageOutMax TRESUsageOutMaxNode TRESUsageOutMaxTask TRESUsageOutMin TRESUsageOutMinNode TRESUsageOutMinTask
		TRESUsageOutTot`, 10, nil)
}
