package slurm

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/job"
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
	if o.has("oneliner") {
		fmt.Fprintln(p.stdout, strings.Join(r, " "))
	} else {
		fmt.Fprint(p.stdout, strings.Join(r, "\n   "), "\n\n")
	}
}

func (p *process) showJobs(ctx context.Context, o *options, ids string) error {
	refs, err := parseReferences(ids)
	if err != nil {
		return err
	}
	jobs, err := p.recentJobs(ctx, selection{refs: refs, since: p.now.Add(-minJobAge)})
	if err != nil {
		return err
	}
	if len(jobs) == 0 {
		fmt.Fprintln(p.stdout, "No jobs in the system")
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
	r.add("JobId=%d%s JobName=%s", j.Id, array, s.Name)
	r.add("UserId=%s(%d) Account=%s", j.User, j.Uid, s.Herd)
	r.add("JobState=%s Reason=%s Dependency=%s", j.State, cmp.Or(j.Reason, "None"), dependencyText(j))
	r.add("Requeue=%d Restarts=%d BatchFlag=1 ExitCode=%s", requeue, j.Restarts, exitText(j))
	r.add("RunTime=%s TimeLimit=%s", longDuration(p.elapsed(j)), limitText(s.TimeLimitSeconds, longDuration))
	r.add("SubmitTime=%s", p.timeText(j.Submitted, "Unknown"))
	r.add("StartTime=%s EndTime=%s", p.timeText(expectedStart(j), "Unknown"), p.timeText(expectedEnd(j), "Unknown"))
	r.add("Partition=%s", s.Partition)
	r.add("NodeList=%s", cmp.Or(j.Node, null))
	r.addIfSet("BatchHost", j.Node)
	r.add("NumNodes=1 NumCPUs=%d NumTasks=%d CPUs/Task=%d", j.Cpus, max(1, s.Tasks), max(1, s.CpusPerTask))
	r.add("TRES=%s", resourceText(j, memoryText))
	if s.MemoryPerCpu > 0 {
		r.add("MinMemoryCPU=%s", memoryText(s.MemoryPerCpu))
	} else {
		r.add("MinMemoryNode=%s", memoryText(j.Memory))
	}
	r.add("Features=%s", featureText(j))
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
	names, listErr := expandHosts(list)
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
			if nodes[n.Name] == nil || part.Partition.Name == p.getenv("SLURM_JOB_PARTITION") {
				nodes[n.Name] = n
			}
			partitions[n.Name] = append(partitions[n.Name], part.Partition.Name)
		}
	}
	for _, name := range names {
		n := nodes[name]
		if n == nil {
			return invalid("Node %s not found", name).WithHint("`sinfo -N` lists the nodes")
		}
		var r record
		r.add("NodeName=%s", name)
		r.add("CPUAlloc=%d CPUTot=%d", n.AllocatedCpus, n.Cpus)
		r.add("AvailableFeatures=%s", nodeFeatures(n))
		r.add("Gres=%s", null)
		r.add("RealMemory=%d AllocMem=%d", n.Memory>>20, n.AllocatedMemory>>20)
		r.add("State=%s", stateOf(n).flags)
		r.add("Partitions=%s", strings.Join(partitions[name], ","))
		r.add("CfgTRES=cpu=%d,mem=%s", n.Cpus, memoryText(n.Memory))
		r.add("AllocTRES=cpu=%d,mem=%s", n.AllocatedCpus, memoryText(n.AllocatedMemory))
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
		return invalid("Partition %s not found", name).WithHint("`sinfo` lists the partitions")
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
		r.add("Default=%s", isDefault)
		r.add("DefaultTime=NONE MaxNodes=1 MaxTime=%s", limitText(x.Partition.MaxTimeSeconds, longDuration))
		r.add("Nodes=%s", cmp.Or(nodeNames(x), null))
		r.add("PreemptMode=OFF")
		r.add("State=UP TotalCPUs=%d TotalNodes=%d", cpus, len(x.Nodes))
		r.add("DefMemPerCPU=%d", x.Partition.MemoryPerCpu>>20)
		p.printRecord(o, r)
	}
	return nil
}
