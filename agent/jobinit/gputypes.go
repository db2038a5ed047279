package jobinit

import (
	"cmp"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/slurm/job"
	"github.com/runink/runink/internal/slurm/job/cores"
)

// The first node knows how many GPUs of each type the job has on another node, but not their order. A grant therefore
// numbers the GPUs of each node in the order of their types, and the node translates these numbers.

// gpuTypesOf returns the type of each GPU of a share in the order of a grant, or nil if some types are unknown.
func gpuTypesOf(s *v1.JobShare) (types []string) {
	counts := job.GPUsByType(s.Named)
	for kind, count := range mapsx.Sorted(counts) {
		types = append(types, slices.Repeat([]string{kind}, int(count))...)
	}
	if len(types) != int(job.GPUs(s.Named)) {
		return nil
	}
	return types
}

// usableGPUs returns the free GPUs that the step can use, in the order in which it takes them. Several types alternate
// in the requested numbers, so that each task gets its own set.
func (r *request) usableGPUs(free resources) (usable []int32) {
	if len(r.GpuTypes) == 0 || free.gpuTypes == nil {
		return free.gpus
	}
	byType := map[string][]int32{}
	for _, gpu := range free.gpus {
		byType[free.gpuTypes[gpu]] = append(byType[free.gpuTypes[gpu]], gpu)
	}
	for kinds := slices.Sorted(maps.Keys(r.GpuTypes)); ; {
		for _, kind := range kinds {
			for range max(1, r.GpuTypes[kind]) {
				if len(byType[kind]) == 0 {
					return usable
				}
				usable, byType[kind] = append(usable, byType[kind][0]), byType[kind][1:]
			}
		}
	}
}

// repeatsGPUNameOfJob reports whether the step asks for the one type that the job has requested, and the job has GPUs
// that are counted under another of their names. Any of the job's GPUs will do in that case.
func (r *request) repeatsGPUNameOfJob() bool {
	spec := r.job.Spec
	requested := job.GPUsByType(spec.PerTask, spec.PerNode, spec.PerJob)
	if len(requested) != 1 || len(r.GpuTypes) != 1 {
		return false
	}
	name := slices.Collect(maps.Keys(requested))[0]
	return r.GpuTypes[name] > 0 && slices.ContainsFunc(r.job.Shares, func(s *v1.JobShare) bool {
		return job.GPUs(s.Named) > 0 && s.Named["gpu/"+name] == 0
	})
}

// checkGPUTypes handles a --gpus option with several types for a step on several nodes, which usableGPUs cannot divide.
func (r *request) checkGPUTypes() error {
	if len(r.GpuTypes) < 2 || r.Nodes == 1 || r.GpusPerTask+r.GpusPerNode > 0 {
		return nil
	}
	if !maps.Equal(r.GpuTypes, job.GPUsByType(job.Total(r.job).Named)) {
		return invalid("--gpus cannot select some GPUs of several types on several nodes").WithHint("use --gpus-per-node or --gpus-per-task")
	}
	r.GpuTypes = nil // The step takes all GPUs of the job.
	return nil
}

// withLocalGPUs returns g with the GPUs of this node's tasks as positions in e.Gpus.
func (e environment) withLocalGPUs(g *v1.StepGrant) *v1.StepGrant {
	if slices.IsSorted(e.GpuTypes) {
		return g
	}
	positions := cores.UpTo(len(e.GpuTypes))
	slices.SortStableFunc(positions, func(a, b int32) int { return cmp.Compare(e.GpuTypes[a], e.GpuTypes[b]) })
	g = proto.CloneOf(g)
	for _, t := range g.Tasks {
		for i, gpu := range t.Gpus {
			if t.Share == e.Share && gpu >= 0 && int(gpu) < len(positions) {
				t.Gpus[i] = positions[gpu]
			}
		}
		slices.Sort(t.Gpus)
	}
	return g
}
