package jobs

import (
	"slices"

	"google.golang.org/protobuf/proto"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/services/site"
)

// applySitePolicy makes a launch show the job as its environment must describe it: with the partition's defaults, and
// with the site's names for its account and GPUs.
func applySitePolicy(r barn.Reader, l *v1.JobLaunch, node string, partitions []*v1.Partition) (err error) {
	spec := proto.CloneOf(l.Job.Spec)
	if at := slices.IndexFunc(partitions, func(p *v1.Partition) bool { return p.Name == spec.Partition }); at >= 0 {
		// The other defaults are already part of the job's shares. As in Slurm, they set no variables.
		sized := withPartitionDefaults(spec, partitions[at])
		spec.Memory, spec.MemoryPerCpu, spec.MemoryPerGpu, spec.CpusPerTask = sized.Memory, sized.MemoryPerCpu, sized.MemoryPerGpu, sized.CpusPerTask
	}
	l.Job.Spec = spec
	if spec.Herd, err = site.AccountName(r, spec.Herd); err != nil {
		return err
	}
	if l.Policy, err = jobPolicy(r); err != nil {
		return err
	}
	state, _, err := barn.Get[model.NodeState](r, model.NodePrefix+node)
	if types := state.GPUTypes(); !slices.Equal(types, state.GPUs) {
		l.NodeGpuTypes = types
	}
	return err
}
