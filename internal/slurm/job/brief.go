package job

import v1 "github.com/runink/runink/api/runink/v1"

// Brief returns a copy of j with only the fields that it may have in common with other jobs. Jobs with equal copies
// are of the same "kind", and BriefJobs lists each kind only once. The fields include everything that determines
// the job's priority, apart from its age, and the limits that apply to it.
func Brief(j *v1.Job) *v1.Job {
	s := j.Spec
	return &v1.Job{
		ArrayId: j.ArrayId, Indexes: j.Indexes, User: j.User, Uid: j.Uid, Cpus: j.Cpus, Memory: j.Memory, State: j.State, Reason: j.Reason,
		Node: j.Node, Shares: j.Shares, Started: j.Started, Ended: j.Ended, Partitions: j.Partitions,
		Suspended: j.Suspended, SuspendedSeconds: j.SuspendedSeconds, Restarts: j.Restarts, ExitSignal: j.ExitSignal,
		Spec: &v1.JobSpec{
			Herd: s.Herd, Partition: s.Partition, Qos: s.Qos, Reservation: s.Reservation, TimeLimitSeconds: s.TimeLimitSeconds,
			Throttle: s.Throttle, Nice: s.Nice, Begin: s.Begin, PerNode: s.PerNode, MemoryPerCpu: s.MemoryPerCpu,
			Labels: s.Labels, NodeNames: s.NodeNames, ExcludedNodes: s.ExcludedNodes, Scratch: s.Scratch,
		},
	}
}

// Size holds the fields in which the jobs of a long queue differ most. See ListJobsRequest.size_columns.
type Size struct{ Memory, MemoryPerCPU, TimeLimit int64 }

// SizeOf returns the size of j.
func SizeOf(j *v1.Job) Size { return Size{j.Memory, j.Spec.MemoryPerCpu, j.Spec.TimeLimitSeconds} }

// ApplyTo sets the size of j.
func (s Size) ApplyTo(j *v1.Job) {
	j.Memory, j.Spec.MemoryPerCpu, j.Spec.TimeLimitSeconds = s.Memory, s.MemoryPerCPU, s.TimeLimit
}

// AppendTo adds s to the size columns of b.
func (s Size) AppendTo(b *v1.BriefJobs) {
	b.Memory, b.MemoryPerCpu, b.TimeLimitSeconds = append(b.Memory, s.Memory), append(b.MemoryPerCpu, s.MemoryPerCPU), append(b.TimeLimitSeconds, s.TimeLimit)
}

// SizeAt returns the size of the i-th job of b. Without size columns, the size is part of the kind.
func SizeAt(b *v1.BriefJobs, i int) Size {
	if len(b.Memory) == 0 {
		return SizeOf(b.Kinds[b.Kind[i]])
	}
	return Size{b.Memory[i], b.MemoryPerCpu[i], b.TimeLimitSeconds[i]}
}

// BriefWithoutSize is like Brief, but omits the job's Size and the memory of its shares.
func BriefWithoutSize(j *v1.Job) *v1.Job {
	out := Brief(j)
	Size{}.ApplyTo(out)
	out.Shares = make([]*v1.JobShare, len(j.Shares))
	for i, s := range j.Shares {
		out.Shares[i] = &v1.JobShare{Node: s.Node, Tasks: s.Tasks, Cpus: s.Cpus, Named: s.Named}
	}
	return out
}
