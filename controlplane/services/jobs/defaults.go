package jobs

import (
	"cmp"

	"google.golang.org/protobuf/proto"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/scheduler"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slurm/job"
)

// withPartitionDefaults returns the request as a partition's rules complete it. The stored spec stays as it was
// submitted, because the job may still move to another partition.
func withPartitionDefaults(spec *v1.JobSpec, p *v1.Partition) *v1.JobSpec {
	rules := p.GetRules()
	if rules == nil {
		return spec
	}
	spec = proto.CloneOf(spec)
	spec.Exclusive = spec.Exclusive || rules.Exclusive
	hasGPUs := job.GPUs(spec.PerJob)+job.GPUs(spec.PerNode)+job.GPUs(spec.PerTask) > 0
	if hasGPUs && spec.CpusPerTask == 0 {
		spec.CpusPerGpu = cmp.Or(spec.CpusPerGpu, rules.CpusPerGpu)
	}
	if spec.Memory == 0 && spec.MemoryPerCpu == 0 && spec.MemoryPerGpu == 0 {
		if hasGPUs && rules.MemoryPerGpu > 0 {
			spec.MemoryPerGpu = rules.MemoryPerGpu
		} else {
			spec.Memory = rules.MemoryPerNode
		}
	}
	if spec.Memory < 0 && rules.MaxMemoryPerNode > 0 {
		spec.Memory = rules.MaxMemoryPerNode
	}
	if rules.MaxMemoryPerCpu > 0 {
		addCPUsForMemory(spec, cmp.Or(spec.MemoryPerCpu, p.MemoryPerCpu), rules.MaxMemoryPerCpu)
	}
	return spec
}

// addCPUsForMemory raises the CPUs of a job until none of them has more than limit bytes, as Slurm does.
func addCPUsForMemory(spec *v1.JobSpec, perCPU, limit int64) {
	const tooMany = 1 << 20 // more than any node has, so the job is rejected
	cpusFor := func(memory int64) int64 { return min(tooMany, (memory-1)/limit+1) }
	switch {
	case spec.Memory > 0:
		spec.MinCpus = max(spec.MinCpus, int32(cpusFor(spec.Memory)))
	case spec.MemoryPerGpu > 0:
		spec.CpusPerGpu = max(spec.CpusPerGpu, int32(cpusFor(spec.MemoryPerGpu)))
	case spec.Memory < 0:
		spec.Exclusive = true
	case spec.MemoryPerCpu == 0:
		spec.MemoryPerCpu = min(perCPU, limit)
	default:
		factor := cpusFor(perCPU)
		spec.CpusPerTask, spec.MemoryPerCpu = int32(min(tooMany, factor*int64(max(1, spec.CpusPerTask)))), perCPU/factor
	}
}

// checkMemory rejects a request for more memory per node than the partition allows.
func (z *sizer) checkMemory() error {
	if limit := z.partition.Rules.GetMaxMemoryPerNode(); limit > 0 && z.spec.Memory > limit {
		return errs.E(errs.Invalid, tooMuchMemory, "partition %s allows at most %d MiB on a node", z.partition.Name, limit>>20).WithHint("lower --mem, or choose another partition")
	}
	return nil
}

// checkMinNodes rejects a job that requests fewer nodes than the partition requires.
func (z *sizer) checkMinNodes() error {
	if fewest, _ := z.nodeRange(); fewest < int(z.partition.Rules.GetMinNodes()) {
		return errs.E(errs.Invalid, invalidNodeCount, "partition %s requires at least %d nodes", z.partition.Name, z.partition.Rules.MinNodes).
			WithHint("raise --nodes, or choose another partition")
	}
	return nil
}

// limitMemory lowers the memory of the hosts to what the partition allows a job on one node.
func (z *sizer) limitMemory() {
	for i := range z.hosts {
		if limit := z.partition.Rules.GetMaxMemoryPerNode(); limit > 0 {
			z.hosts[i].Allocatable.Memory = min(z.hosts[i].Allocatable.Memory, limit)
		}
	}
}

// applyRequeuePolicy folds JobSpec.requeue and the cluster's default into JobSpec.no_requeue.
func applyRequeuePolicy(spec *v1.JobSpec, policy *v1.JobPolicy) {
	spec.NoRequeue = spec.NoRequeue || policy.GetNoRequeue() && !spec.Requeue
	spec.Requeue = false
}

// limitTasksByMemory keeps the scheduler from giving a node more tasks than the partition has memory for. d may be nil.
func (z *sizer) limitTasksByMemory(d *scheduler.Division) {
	if limit := z.partition.Rules.GetMaxMemoryPerNode(); d != nil && limit > 0 && d.PerTask.Memory > 0 {
		tasks := max(1, (limit-d.PerNode.Memory)/d.PerTask.Memory)
		d.MaxPerNode = int(min(tasks, int64(cmp.Or(d.MaxPerNode, d.Tasks))))
	}
}
