package jobs

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/runink/runink/controlplane/runs"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/scheduler"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/internal/slurm/job"
)

// selectGPUsByName handles a request for GPUs by a name under which some hosts do not count them. It turns the request
// into one for any GPU, narrows the hosts to those whose GPUs have that name, and returns labels with their selector.
func (z *sizer) selectGPUsByName(labels []string) []string {
	var requested []string
	for _, counts := range []map[string]int64{z.spec.PerJob, z.spec.PerNode, z.spec.PerTask} {
		for name := range counts {
			if strings.HasPrefix(name, model.GPU+"/") && !slices.Contains(requested, name) {
				requested = append(requested, name)
			}
		}
	}
	if len(requested) != 1 {
		return labels
	}
	resource := requested[0]
	selector := model.GPUSelector + strings.TrimPrefix(resource, model.GPU+"/")
	lacksName := func(h runs.Host) bool { return !scheduler.HasLabel(h.Labels, selector) }
	if !slices.ContainsFunc(z.hosts, func(h runs.Host) bool {
		return !lacksName(h) && h.Allocatable.Get(resource) < h.Allocatable.Get(model.GPU)
	}) {
		return labels
	}
	z.hosts, z.spec = slices.DeleteFunc(z.hosts, lacksName), proto.CloneOf(z.spec)
	for _, counts := range []map[string]int64{z.spec.PerJob, z.spec.PerNode, z.spec.PerTask} {
		if count := counts[resource]; count > 0 {
			counts[model.GPU] += count
			delete(counts, resource)
		}
	}
	return slicesx.AppendNew(labels, selector)
}

// gathering is like division, for a job whose --gpus cannot be divided along with its tasks. The scheduler may take the
// GPUs from as many nodes as it needs. Each GPU comes with the CPUs for its share of the tasks, rounded up. It returns
// nil if the job specifies its layout.
func (z *sizer) gathering(limit int) *scheduler.Division {
	spec, licences := z.spec, maps.Clone(z.spec.PerJob)
	maps.DeleteFunc(licences, func(name string, _ int64) bool { return !strings.HasPrefix(name, scheduler.Licence) })
	gpus := int64(job.GPUs(spec.PerJob))
	minNodes, nodeLimit := z.nodeRange()
	nodeLimit = min(nodeLimit, limit, int(gpus), int(cmp.Or(spec.Tasks, maxNodes)))
	if len(spec.PerJob)-len(licences) != 1 || nodeLimit < max(2, minNodes) || gpus > job.MaxTasks || spec.TasksPerNode > 0 || z.wantsWholeNodes() {
		return nil
	}
	if nodeLimit == minNodes && z.check(z.divide(minNodes)) == nil { // Scripts for a fixed number of nodes often assume equal shares.
		return nil
	}
	tasksPerGPU := (int64(spec.Tasks) + gpus - 1) / gpus
	shareOfGPUs := func(n int64) share {
		return z.shareOf(max(1, n*tasksPerGPU), func(name string, _ int64) int64 {
			if licences[name] > 0 {
				return 0
			}
			return n
		})
	}
	one, two, all := shareOfGPUs(1), shareOfGPUs(2), shareOfGPUs(gpus)
	cpus := scheduler.Gathering{CPUsPerNode: int64(2*one.CPUs - two.CPUs), CPUsPerGPU: int64(two.CPUs - one.CPUs), Tasks: int(spec.Tasks)}
	if cpus.CPUs(1, int(gpus)) != int64(all.CPUs) { // --cpus-per-gpu with --mincpus
		return nil
	}
	perGPU := two.Needs.Minus(one.Needs)
	return &scheduler.Division{
		Tasks: int(gpus), MinNodes: minNodes, MaxNodes: nodeLimit, Required: spec.NodeNames, Gather: cpus,
		PerTask: perGPU, PerNode: one.Needs.Minus(perGPU), MinMemory: minMemory, Licences: scheduler.NamedOf(licences),
	}
}
