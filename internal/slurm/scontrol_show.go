package slurm

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/slurm/cmdline"
	"github.com/runink/runink/internal/slurm/job"
	"github.com/runink/runink/internal/slurm/job/notation"
)

// record holds the lines of Key=Value pairs that describe one object.
type record []string

func (r *record) add(format string, args ...any) {
	*r = append(*r, printable(fmt.Sprintf(format, args...)))
}

func (r *record) addIfSet(key, text string) {
	if text != "" {
		r.add("%s=%s", key, text)
	}
}

func (p *process) printRecord(o *options, r record) {
	if o.Has("oneliner") {
		fmt.Fprintln(p.Stdout, strings.Join(r, " "))
	} else {
		fmt.Fprint(p.Stdout, strings.Join(r, "\n   "), "\n\n")
	}
}

// hidesJSONDetails reports whether a later --hide has cancelled the details that --json implies.
func (p *process) hidesJSONDetails(o *options) bool {
	return p.release().hideCancelsDetails && o.Overrides("hide", "json") && !o.Has("details")
}

func (p *process) showJobs(ctx context.Context, o *options, ids string) error {
	refs, err := parseReferences(ids)
	if err != nil {
		return err
	}
	jobs, err := p.recentJobs(ctx, selection{refs: refs, details: o.Has("details") || o.Has("json"), since: p.Now.Add(-minJobAge)})
	if errors.Is(err, errUnknownJob) && p.usesCurrentSchema(o) { // Slurm prints an empty list.
		err = nil
	}
	if err == nil {
		jobs, err = foldArrays(jobs, refs)
	}
	if err == nil {
		err = p.loadAwaited(ctx, jobs)
	}
	if err != nil {
		return err
	}
	if o.Has("json") {
		encode := Encoder.QueuedJob
		if p.hidesJSONDetails(o) {
			encode = Encoder.queuedJobWithoutDetails
		}
		return printJSON(ctx, p, o, "jobs", jobs, p.queuedJSON, encode, lastUpdate, lastBackfill)
	}
	if len(jobs) == 0 {
		fmt.Fprintln(p.Stdout, "No jobs in the system")
	}
	for _, j := range jobs {
		p.printRecord(o, p.release().jobRecord(p, j, o.Has("details")))
	}
	return nil
}

func (p *process) jobRecord(j *v1.Job, details bool) (r record) {
	s, array, requeue := j.Spec, "", 1
	if j.ArrayId != 0 {
		array = fmt.Sprintf(" ArrayJobId=%d ArrayTaskId=%s", j.ArrayId, indexText(j))
		if s.Throttle > 0 {
			array += " ArrayTaskThrottle=" + decimal(s.Throttle)
		}
	}
	if s.NoRequeue {
		requeue = 0
	}
	batch := 1
	if s.Allocation {
		batch = 0
	}
	group := notAvailable
	if j.Group != nil {
		group = fmt.Sprintf("%s(%d)", j.Group.Name, j.Group.Gid)
	}
	r.add("JobId=%d%s JobName=%s", j.Id, array, s.Name)
	r.add("UserId=%s(%d) GroupId=%s MCS_label=N/A", j.User, j.Uid, group)
	r.add("Priority=%d Nice=%d Account=%s QOS=%s", j.Priority, s.Nice, s.Herd, cmp.Or(s.Qos, "normal"))
	r.add("JobState=%s Reason=%s Dependency=%s", j.State, cmp.Or(j.Reason, "None"), p.awaited.text(j))
	r.add("Requeue=%d Restarts=%d BatchFlag=%d Reboot=0 ExitCode=%s", requeue, j.Restarts, batch, exitText(j))
	r.add("RunTime=%s TimeLimit=%s TimeMin=N/A", longDuration(p.elapsed(j)), limitText(s.TimeLimitSeconds, longDuration))
	r.add("SubmitTime=%s EligibleTime=%s", p.timeText(j.Submitted, "Unknown"), p.timeText(p.eligibleTime(j), "Unknown"))
	r.add("AccrueTime=%s", p.timeText(j.Eligible, "Unknown"))
	r.add("StartTime=%s EndTime=%s Deadline=%s", p.timeText(expectedStart(j), "Unknown"), p.timeText(expectedEnd(j), "Unknown"), p.deadlineText(j))
	beforeSuspension := int64(0)
	if j.Suspended != nil {
		beforeSuspension = p.elapsed(j)
	}
	r.add("SuspendTime=%s SecsPreSuspend=%d", p.timeText(j.Suspended, "None"), beforeSuspension)
	r.add("Partition=%s", partitionText(j))
	r.add("ReqNodeList=%s ExcNodeList=%s", cmp.Or(notation.CompressHosts(s.NodeNames), null), cmp.Or(notation.CompressHosts(s.ExcludedNodes), null))
	r.add("NodeList=%s", cmp.Or(nodeList(j), null))
	r.addIfSet("BatchHost", j.Node)
	r.add("NumNodes=%d NumCPUs=%d NumTasks=%d CPUs/Task=%d ReqB:S:C:T=0:0:*:*", nodeCount(j), j.Cpus, max(1, s.Tasks, job.Total(j).Tasks), max(1, s.CpusPerTask))
	r.add("TRES=%s", resourceText(j, memoryText))
	r.add("Socks/Node=* NtasksPerN:B:S:C=%d:0:*:* CoreSpec=*", s.TasksPerNode)
	for i := 0; details && j.State == job.Running && i < len(j.Shares); i++ {
		// CPU_IDs is N/A, because only the node knows which cores and GPUs it has assigned to the job.
		share := j.Shares[i]
		r.add("  Nodes=%s CPU_IDs=%s Mem=%d GRES=%s", share.Node, notAvailable, share.Memory>>20, strings.TrimPrefix(gresText(share.Named), null))
	}
	memory := "MinMemoryNode=" + memoryText(j.Memory)
	if s.MemoryPerCpu > 0 {
		memory = "MinMemoryCPU=" + memoryText(s.MemoryPerCpu)
	}
	r.add("MinCPUsNode=%d %s MinTmpDiskNode=%s", max(1, s.MinCpus, max(1, s.TasksPerNode)*max(1, s.CpusPerTask)), memory, cmp.Or(ifSet(s.Scratch, memoryText), "0"))
	r.add("Features=%s DelayBoot=00:00:00", featureText(j))
	r.addIfSet("Reservation", s.Reservation)
	r.add("OverSubscribe=%s Contiguous=0 Licenses=%s Network=%s", sharingText(j), licenceText(j), null)
	for i, requested := range []map[string]int64{s.PerJob, s.PerNode, s.PerTask} {
		if len(requested) > 0 {
			r.add("TresPer%s=%s", [...]string{"Job", "Node", "Task"}[i], requestText(requested))
		}
	}
	r.add("Command=%s", cmp.Or(s.Command, null))
	r.add("WorkDir=%s", s.WorkDir)
	r.addIfSet("SystemComment", j.Message)
	r.addIfSet("Comment", s.Comment)
	stdin, stdout, stderr := job.Files(j)
	r.add("StdErr=%s", stderr)
	r.add("StdIn=%s", stdin)
	r.add("StdOut=%s", stdout)
	if s.Switches > 0 {
		r.add("Switches=%d@%s", s.Switches, longDuration(s.SwitchWaitSeconds))
	}
	r.addIfSet("RuninkRun", j.Run)
	return r
}

func (p *process) showNodes(ctx context.Context, o *options, list string) error {
	names, listErr := notation.ExpandHosts(list)
	site, err := p.site(ctx)
	if err := cmp.Or(listErr, err); err != nil {
		return err
	}
	nodes, partitions := map[string]*v1.JobNode{}, map[string][]string{}
	for _, part := range site.Partitions {
		for _, n := range part.Nodes {
			if nodes[n.Name] == nil && list == "" {
				names = append(names, n.Name)
			}
			// A node's CPU count may differ between partitions. If the command runs inside a job, show the count
			// from that job's partition.
			if nodes[n.Name] == nil || part.Partition.Name == p.Getenv("SLURM_JOB_PARTITION") {
				nodes[n.Name] = n
			}
			partitions[n.Name] = append(partitions[n.Name], part.Partition.Name)
		}
	}
	if at := slices.IndexFunc(names, func(name string) bool { return nodes[name] == nil }); at >= 0 && !p.usesCurrentSchema(o) {
		return cmdline.Invalid("Node %s not found", names[at]).WithHint("run `sinfo -N` to list the nodes")
	}
	if o.Has("json") {
		for _, x := range site.Partitions {
			x.Nodes = slices.DeleteFunc(x.Nodes, func(n *v1.JobNode) bool { return !matchesFilter(names, n.Name) })
		}
		encode := Encoder.Node
		if p.hidesJSONDetails(o) {
			encode = Encoder.nodeWithoutDetails
		}
		return printJSON(ctx, p, o, "nodes", Nodes(site.Partitions), nodeJSON, encode, lastUpdate)
	}
	for _, name := range names {
		p.printRecord(o, p.release().nodeRecord(p, nodes[name], partitions[name], o.Has("details")))
	}
	return nil
}

func (p *process) nodeRecord(n *v1.JobNode, partitions []string, details bool) (r record) {
	r.add("NodeName=%s CoresPerSocket=%d", n.Name, n.Cpus)
	r.add("CPUAlloc=%d CPUEfctv=%d CPUTot=%[2]d CPULoad=%s", n.AllocatedCpus, n.Cpus, loadText(n))
	r.add("AvailableFeatures=%s", nodeFeatures(n))
	r.add("ActiveFeatures=%s", nodeFeatures(n))
	r.add("Gres=%s", gresText(n.Named))
	if details {
		r.add("GresUsed=%s", usedGresText(n))
	}
	r.add("NodeAddr=%s NodeHostName=%[1]s Version=%s", n.Name, cmdline.Version(p.releaseName))
	r.add("RealMemory=%d AllocMem=%d FreeMem=%s Sockets=1 Boards=1", n.Memory>>20, n.AllocatedMemory>>20, freeMemoryText(n))
	r.add("State=%s ThreadsPerCore=1 TmpDisk=%d Weight=%d Owner=N/A MCS_label=N/A", stateOf(n).flags, n.Scratch>>20, nodeWeight(n))
	r.add("Partitions=%s", strings.Join(partitions, ","))
	r.add("CfgTRES=%s", nodeTRES(n))
	r.add("AllocTRES=%s", usedTRES(n))
	r.addIfSet("ReservationName", n.Reservation)
	r.addIfSet("Reason", nodeReason(n))
	return r
}

func (p *process) showPartitions(ctx context.Context, o *options, name string) error {
	site, err := p.site(ctx)
	if err != nil {
		return err
	}
	matching := slices.DeleteFunc(site.Partitions, func(x *v1.PartitionNodes) bool {
		return name != "" && x.Partition.Name != name || name == "" && x.Hidden && !o.Has("all")
	})
	if name != "" && len(matching) == 0 && !p.usesCurrentSchema(o) {
		return cmdline.Invalid("Partition %s not found", name).WithHint("run `sinfo` to list the partitions")
	}
	if o.Has("json") {
		return printJSON(ctx, p, o, "partitions", matching, partitionJSON, func(e Encoder, x *v1.PartitionNodes) object { return e.Partition(site, x) }, lastUpdate)
	}
	for _, x := range matching {
		p.printRecord(o, p.release().partitionRecord(site, x))
	}
	return nil
}
