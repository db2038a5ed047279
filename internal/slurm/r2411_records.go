package slurm

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/slurm/job"
	"github.com/runink/runink/internal/slurm/job/notation"
)

// The records of 24.11 are those of 22.05 with some lines changed. Each line is named by its first key.

func (r record) find(key string) int {
	return slices.IndexFunc(r, func(line string) bool { return strings.HasPrefix(line, key+"=") })
}

// replace replaces a line with any number of lines, if the record has it.
func (r *record) replace(key string, lines ...string) {
	if at := r.find(key); at >= 0 {
		*r = slices.Replace(*r, at, at+1, printableLines(lines)...)
	}
}

// insertAfter inserts lines after a line that every record has.
func (r *record) insertAfter(key string, lines ...string) {
	*r = slices.Insert(*r, r.find(key)+1, printableLines(lines)...)
}

// extend appends text to a line, if the record has it.
func (r record) extend(key, text string) {
	if at := r.find(key); at >= 0 {
		r[at] += text
	}
}

func printableLines(lines []string) (out []string) {
	for _, line := range lines {
		out = append(out, printable(line))
	}
	return out
}

func signalDescription(signal int32) string {
	text := unix.Signal(signal).String()
	return strings.ToUpper(text[:1]) + text[1:]
}

func jobRecord2411(p *process, j *v1.Job, details bool) record {
	r, q, s := p.jobRecord(j, false), request{j}, j.Spec
	r.replace("JobState", fmt.Sprintf("JobState=%s Reason=%s Dependency=%s", j.State, strings.ReplaceAll(reason2411(j), " ", "_"), p.awaited.text(j)))
	if details {
		r.insertAfter("Requeue", "DerivedExitCode="+accountRow{Job: j}.derivedExit())
	}
	r.replace("StartTime", fmt.Sprintf("StartTime=%s EndTime=%s Deadline=%s",
		p.timeText(q.start(), "Unknown"), p.timeText(q.end(), "Unknown"), p.deadlineText(j)))
	r.replace("Priority", fmt.Sprintf("Priority=%d Nice=%d Account=%s QOS=%s", q.priority(), s.Nice, s.Herd, cmp.Or(s.Qos, "normal")))
	r.replace("Requeue", fmt.Sprintf("Requeue=%s Restarts=%d BatchFlag=%s Reboot=0 ExitCode=%s", oneIf(q.mayRequeue()), j.Restarts, oneIf(!s.Allocation), exitText(j)))
	r.replace("SubmitTime", fmt.Sprintf("SubmitTime=%s EligibleTime=%s", p.timeText(j.Submitted, "Unknown"), p.timeText(q.eligible(), "Unknown")))
	r.replace("AccrueTime", "AccrueTime="+p.timeText(q.accrual(), "Unknown"))
	suspended, ran := q.lastSuspension()
	r.replace("SuspendTime", fmt.Sprintf("SuspendTime=%s SecsPreSuspend=%d LastSchedEval=Unknown Scheduler=Main", p.timeText(suspended, "None"), ran))
	r.extend("Partition", " AllocNode:Sid="+null+":0")
	r.replace("ReqNodeList", fmt.Sprintf("ReqNodeList=%s ExcNodeList=%s", cmp.Or(notation.CompressHosts(s.NodeNames), null), cmp.Or(sortedHosts(s.ExcludedNodes), null)))
	r.replace("NodeList", "NodeList="+nodeList(j))
	nodes := decimal(nodeCount(j))
	if q.maxNodes() > 0 && j.State == job.Pending {
		nodes += "-" + decimal(q.maxNodes())
	}
	r.replace("NumNodes", fmt.Sprintf("NumNodes=%s NumCPUs=%d NumTasks=%d CPUs/Task=%d ReqB:S:C:T=0:0:*:*", nodes, j.Cpus, q.tasks(), max(1, s.CpusPerTask)))
	r.replace("TRES", "ReqTRES="+q.requested(memoryText2411), "AllocTRES="+cmp.Or(q.allocated(memoryText2411), null))
	if details && j.Node != "" {
		r.insertAfter("Socks/Node", allocationLines(j)...)
	}
	memory, perCPU := q.memory()
	unit := "Node"
	if perCPU {
		unit = "CPU"
	} else if s.MemoryPerGpu > 0 {
		unit = "TRES"
	}
	r.replace("MinCPUsNode", fmt.Sprintf("MinCPUsNode=%d MinMemory%s=%s MinTmpDiskNode=%s", q.cpusPerNode(), unit, memoryText2411(memory), memoryText2411(s.Scratch)))
	r.extend("SystemComment", " ")
	r.extend("Comment", " ")
	for _, key := range []string{"TresPerJob", "TresPerNode", "TresPerTask", "Switches", "RuninkRun"} {
		r.replace(key)
	}
	if s.Allocation {
		r = r[:r.find("StdErr")]
	}
	return append(append(r, optionalJobLines(q)...), "")
}

// allocationLines describes what a job has on its nodes. Only the nodes know the numbers of its cores and GPUs.
func allocationLines(j *v1.Job) []string {
	lines := []string{"JOB_GRES=" + gresText(job.Total(j).Named)}
	for _, share := range j.Shares {
		gres := ""
		if j.Ended == nil {
			gres = gresNames(share.Named)
		}
		lines = append(lines, fmt.Sprintf("  Nodes=%s CPU_IDs=%s Mem=%d GRES=%s", share.Node, notAvailable, share.Memory>>20, gres))
	}
	return lines
}

func optionalJobLines(q request) (r record) {
	s := q.Spec
	if s.Switches > 0 {
		r.add("Switches=%d@%s", s.Switches, longDuration(q.switchWait()))
	}
	if s.KillOnInvalidDependency {
		r.add("KillOInInvalidDependent=Yes") // Slurm's spelling
	}
	r.addIfSet("CpusPerTres", q.cpusPerGPU())
	r.addIfSet("MemPerTres", q.memoryPerGPU())
	r.addIfSet("TresBind", q.binding())
	r.addIfSet("TresPerJob", q.perJob())
	r.addIfSet("TresPerNode", q.perNode())
	r.addIfSet("TresPerTask", q.perTask())
	if events := q.mailEvents("ARRAY_TASKS INVALID_DEPEND BEGIN END FAIL REQUEUE STAGE_OUT TIME_LIMIT", strings.Clone); len(events) > 0 {
		r.add("MailUser=%s MailType=%s", cmp.Or(s.MailTo, q.User), strings.Join(events, ","))
	}
	if s.Container != "" {
		r.add("Container=%s ContainerID=%s", s.Container, null)
	}
	return r
}

func stepRecord2411(p *process, row accountRow) record {
	r := p.stepRecord(row)
	r.replace("Tasks",
		fmt.Sprintf("Nodes=%d CPUs=%d Tasks=%d Name=%s Network=%s", byRowKind(row, 0, 1, len(row.stepNodes())), row.step.GetCpus(),
			byRowKind(row, 0, 1, row.step.GetTasks()), byRowKind(row, "", "batch", row.step.GetName()), null),
		"TRES="+byRowKind(row, "", null, sortedTRES(row.allocated2411(memoryText2411))), "ResvPorts="+null, "CPUFreqReq=Default", "SrunHost:Pid="+null+":0")
	return r
}

func nodeRecord2411(p *process, n *v1.JobNode, partitions []string, details bool) record {
	r := p.nodeRecord(n, partitions, details)
	r.extend("NodeName", " ")
	if details {
		r.insertAfter("Gres", "GresDrain="+notAvailable)
	}
	r.replace("GresUsed", "GresUsed="+usedGres2411(n))
	if gresNames(n.Named) == "" {
		r.replace("GresUsed")
	}
	r.extend("Partitions", " ")
	r.insertAfter("Partitions", "BootTime=None SlurmdStartTime=None", "LastBusyTime=Unknown ResumeAfterTime=None")
	r.insertAfter("AllocTRES", "CurrentWatts=0 AveWatts=0", "")
	return r
}

func partitionRecord2411(site *v1.ListPartitionsResponse, x *v1.PartitionNodes) record {
	r := partitionRecord(x)
	at := r.find("DefaultTime")
	r[at] = strings.Replace(r[at], " GraceTime=", " ExclusiveTopo=NO GraceTime=", 1)
	r.extend("MaxNodes", " MaxCPUsPerSocket=UNLIMITED")
	r.extend("TRES", licenceTRES(site))
	return r
}

// licenceTRES returns the tail of a partition's TRES list with the cluster's licences.
func licenceTRES(site *v1.ListPartitionsResponse) (text string) {
	for _, l := range site.GetLicences() {
		text += ",license/" + l.Name + "=" + decimal(l.Count)
	}
	return text
}
