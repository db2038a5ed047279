package slurm

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/job"
	"github.com/runink/runink/internal/job/notation"
	"github.com/runink/runink/internal/slurm/cmdline"
)

// record holds the lines of Key=Value pairs that describe one thing.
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

func (p *process) showJobs(ctx context.Context, o *options, ids string) error {
	refs, err := parseReferences(ids)
	if err != nil {
		return err
	}
	jobs, err := p.recentJobs(ctx, selection{refs: refs, since: p.Now.Add(-minJobAge)})
	if err != nil {
		return err
	}
	if o.Has("json") {
		return printJSON(p, "jobs", jobs, queuedJSON)
	}
	if len(jobs) == 0 {
		fmt.Fprintln(p.Stdout, "No jobs in the system")
	}
	for _, j := range jobs {
		p.printRecord(o, p.jobRecord(j))
	}
	return nil
}

func (p *process) jobRecord(j *v1.Job) (r record) {
	s, array, requeue := j.Spec, "", 1
	if j.ArrayId != 0 {
		array = fmt.Sprintf(" ArrayJobId=%d ArrayTaskId=%s", j.ArrayId, indexText(j))
	}
	if s.NoRequeue {
		requeue = 0
	}
	batch := 1
	if s.Allocation {
		batch = 0
	}
	r.add("JobId=%d%s JobName=%s", j.Id, array, s.Name)
	r.add("UserId=%s(%d)", j.User, j.Uid)
	r.add("Priority=%d Nice=%d Account=%s QOS=%s", j.Priority, s.Nice, s.Herd, cmp.Or(s.Qos, "normal"))
	r.add("JobState=%s Reason=%s Dependency=%s", j.State, cmp.Or(j.Reason, "None"), dependencyText(j))
	r.add("Requeue=%d Restarts=%d BatchFlag=%d ExitCode=%s", requeue, j.Restarts, batch, exitText(j))
	r.add("RunTime=%s TimeLimit=%s", longDuration(p.elapsed(j)), limitText(s.TimeLimitSeconds, longDuration))
	r.add("SubmitTime=%s EligibleTime=%s", p.timeText(j.Submitted, "Unknown"), p.timeText(j.Eligible, "Unknown"))
	r.add("StartTime=%s EndTime=%s", p.timeText(expectedStart(j), "Unknown"), p.timeText(expectedEnd(j), "Unknown"))
	r.add("Partition=%s", partitionText(j))
	r.add("ReqNodeList=%s ExcNodeList=%s", cmp.Or(notation.CompressHosts(s.NodeNames), null), cmp.Or(notation.CompressHosts(s.ExcludedNodes), null))
	r.add("NodeList=%s", cmp.Or(nodeList(j), null))
	r.addIfSet("BatchHost", j.Node)
	r.add("NumNodes=%d NumCPUs=%d NumTasks=%d CPUs/Task=%d", nodeCount(j), j.Cpus, max(1, s.Tasks, job.Total(j).Tasks), max(1, s.CpusPerTask))
	r.add("TRES=%s", resourceText(j, memoryText))
	if s.MemoryPerCpu > 0 {
		r.add("MinMemoryCPU=%s", memoryText(s.MemoryPerCpu))
	} else {
		r.add("MinMemoryNode=%s", memoryText(j.Memory))
	}
	r.add("Features=%s", featureText(j))
	r.addIfSet("Reservation", s.Reservation)
	for i, asked := range []map[string]int64{s.PerJob, s.PerNode, s.PerTask} {
		if len(asked) > 0 {
			r.add("TresPer%s=%s", [...]string{"Job", "Node", "Task"}[i], requestText(asked))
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
			// Partitions may count CPUs differently. A job sees the count of its own.
			if nodes[n.Name] == nil || part.Partition.Name == p.Getenv("SLURM_JOB_PARTITION") {
				nodes[n.Name] = n
			}
			partitions[n.Name] = append(partitions[n.Name], part.Partition.Name)
		}
	}
	if at := slices.IndexFunc(names, func(name string) bool { return nodes[name] == nil }); at >= 0 {
		return cmdline.Invalid("Node %s not found", names[at]).WithHint("`sinfo -N` lists the nodes")
	}
	if o.Has("json") {
		for _, x := range site.Partitions {
			x.Nodes = slices.DeleteFunc(x.Nodes, func(n *v1.JobNode) bool { return !allows(names, n.Name) })
		}
		return p.printNodesJSON(site.Partitions)
	}
	for _, name := range names {
		n := nodes[name]
		var r record
		r.add("NodeName=%s", name)
		r.add("CPUAlloc=%d CPUTot=%d", n.AllocatedCpus, n.Cpus)
		r.add("AvailableFeatures=%s", nodeFeatures(n))
		r.add("Gres=%s", gresText(n.Named))
		r.add("RealMemory=%d AllocMem=%d", n.Memory>>20, n.AllocatedMemory>>20)
		r.add("State=%s", stateOf(n).flags)
		r.add("Partitions=%s", strings.Join(partitions[name], ","))
		r.add("CfgTRES=cpu=%d,mem=%s%s", n.Cpus, memoryText(n.Memory), namedText(n.Named))
		r.add("AllocTRES=cpu=%d,mem=%s%s", n.AllocatedCpus, memoryText(n.AllocatedMemory), namedText(n.AllocatedNamed))
		r.addIfSet("ReservationName", n.Reservation)
		r.addIfSet("Reason", nodeReason(n))
		p.printRecord(o, r)
	}
	return nil
}

func (p *process) showPartitions(ctx context.Context, o *options, name string) error {
	site, err := p.site(ctx)
	if err != nil {
		return err
	}
	named := slices.DeleteFunc(site.Partitions, func(x *v1.PartitionNodes) bool { return name != "" && x.Partition.Name != name })
	if name != "" && len(named) == 0 {
		return cmdline.Invalid("Partition %s not found", name).WithHint("`sinfo` lists the partitions")
	}
	if o.Has("json") {
		return printJSON(p, "partitions", named, partitionJSON)
	}
	for _, x := range named {
		cpus, isDefault := 0, "NO"
		for _, n := range x.Nodes {
			cpus += int(n.Cpus)
		}
		if x.Partition.IsDefault {
			isDefault = "YES"
		}
		var r record
		r.add("PartitionName=%s", x.Partition.Name)
		part, class := x.Partition, x.Partition.Class
		r.add("AllowAccounts=%s Default=%s", cmp.Or(strings.Join(part.Herds, ","), "ALL"), isDefault)
		r.add("DefaultTime=%s GraceTime=%d", strings.Replace(limitText(part.DefaultTimeSeconds, longDuration), "UNLIMITED", "NONE", 1), class.GetGraceSeconds())
		r.add("MaxNodes=%d MaxTime=%s", cmp.Or(part.MaxNodes, cmdline.MaxNodes), limitText(part.MaxTimeSeconds, longDuration))
		r.add("Nodes=%s", cmp.Or(nodeNames(x), null))
		r.add("PriorityJobFactor=%d PriorityTier=%d PreemptMode=%s", class.GetPriority(), class.GetTier(), strings.ToUpper(cmp.Or(class.GetPreempt(), "off")))
		r.add("State=%s TotalCPUs=%d TotalNodes=%d", strings.ToUpper(availability(x)), cpus, len(x.Nodes))
		r.add("DefMemPerCPU=%d", x.Partition.MemoryPerCpu>>20)
		p.printRecord(o, r)
	}
	return nil
}
