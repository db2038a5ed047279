package jobinit

import (
	"cmp"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/internal/slurm/job"
	"github.com/runink/runink/internal/slurm/job/cores"
	"github.com/runink/runink/internal/slurm/job/notation"
)

// maxTasks limits the tasks in a step, and thus the memory that a request can consume.
const maxTasks = job.MaxTasks

// resources is a set of the job's CPUs, GPUs and memory on one node.
type resources struct {
	cpus, gpus []int32 // indexes into the job's CPUs and GPUs
	memory     int64
	gpuTypes   []string // of all of the job's GPUs on the node; see gpuTypesOf
}

// jobResources returns all of a job's resources, indexed by share. A share is the part of a job that is on one node.
func jobResources(j *v1.Job) (all []resources) {
	for _, s := range j.Shares {
		all = append(all, resources{cores.UpTo(int(s.Cpus)), cores.UpTo(int(job.GPUs(s.Named))), s.Memory, gpuTypesOf(s)})
	}
	return all
}

// request is a step's shape with the job's defaults filled in.
type request struct {
	*v1.StepShape
	job     *v1.Job
	allowed []int32  // candidate shares; those that the step names explicitly come first
	ranks   []int32  // the share of each rank, if the step specifies them
	notices []string // warnings for the user

	// slurmsRejection is the error with which Slurm would reject a step that runs fewer tasks than SLURM_NTASKS instead.
	slurmsRejection error
	unevenGPUs      bool // Gpus is divided according to what the nodes have, and GpusPerNode is only a minimum
}

func invalid(format string, args ...any) *errs.Error {
	return errs.E(errs.Invalid, "", format, args...)
}

// newRequest builds a request. It rejects a step that would not fit even if all of the job's resources were free.
func newRequest(j *v1.Job, shape *v1.StepShape) (*request, error) {
	r := &request{StepShape: proto.CloneOf(shape), job: j}
	r.inherit()
	if r.repeatsGPUNameOfJob() {
		r.GpuTypes = nil
	}
	if min(r.Tasks, r.Nodes, r.TasksPerNode, r.CpusPerTask, r.Relative, r.GpusPerTask, r.GpusPerNode, r.Gpus) < 0 || max(r.Tasks, r.TasksPerNode) > maxTasks {
		return nil, invalid("a step can have at most %d tasks, and counts must not be negative", maxTasks)
	}
	if err := r.chooseNodes(); err != nil {
		return nil, err
	}
	for _, node := range r.TaskNodes {
		r.ranks = append(r.ranks, int32(slices.IndexFunc(j.Shares, func(s *v1.JobShare) bool { return s.Node == node })))
	}
	if r.Tasks == 0 {
		var allocated int32
		for _, share := range r.allowed[:cmp.Or(int(r.Nodes), len(r.allowed))] {
			allocated += cmp.Or(r.TasksPerNode, j.Shares[share].Tasks, 1)
			r.Tasks += r.defaultTasks(j.Shares[share])
		}
		if r.Tasks > maxTasks {
			return nil, invalid("the step would have %d tasks, but at most %d are allowed", r.Tasks, maxTasks).WithHint("set --ntasks, or lower --ntasks-per-node")
		}
		if all := r.withAllTasks(shape); all != nil {
			all.noteTaskCount(allocated)
			return all, nil
		}
		r.noteTaskCount(allocated)
	}
	if int(r.Tasks) < len(r.NodeNames) {
		return nil, invalid("the step has only %d tasks for %d nodes", r.Tasks, len(r.NodeNames)).WithHint("specify fewer nodes, or raise --ntasks")
	}
	r.Nodes, r.CpusPerTask = min(r.Nodes, r.Tasks), cmp.Or(r.CpusPerTask, j.Spec.CpusPerTask)
	if r.Gpus > 0 {
		r.Nodes = cmp.Or(r.Nodes, min(r.Tasks, r.Gpus, int32(len(r.allowed))))
		if err := r.checkGPUTypes(); err != nil {
			return nil, err
		}
		r.divideGPUs()
	}
	if r.GpusPerNode == 0 && r.GpusPerTask == 0 && !r.Overlap && !r.NoGpus {
		r.GpusPerTask, r.GpuTypes = job.GPUs(j.Spec.PerTask), job.GPUsByType(j.Spec.PerTask)
		if r.repeatsGPUNameOfJob() {
			r.GpuTypes = nil
		}
	}
	r.fitMemory()
	if r.taskCounts(jobResources(j)) != nil {
		return r, nil
	}
	noGPUs := request{StepShape: proto.CloneOf(r.StepShape), job: j, allowed: r.allowed, ranks: r.ranks}
	noGPUs.GpusPerNode, noGPUs.GpusPerTask = 0, 0
	if noGPUs.taskCounts(jobResources(j)) != nil {
		return nil, invalid("the step requests more GPUs than the job has").WithHint("raise the job's --gres or --gpus, and check the GPU type")
	}
	return nil, invalid("More processors requested than permitted: the job cannot hold %d tasks with %d CPUs each on the nodes of the step", r.Tasks, max(1, r.CpusPerTask)).
		WithHint("raise the job's --ntasks or --cpus-per-task, check --ntasks-per-node, or use srun --overcommit")
}

// noteTaskCount warns if a step without a task count runs other tasks than the job was allocated on the step's nodes.
func (r *request) noteTaskCount(allocated int32) {
	if r.Tasks != allocated {
		r.notices = append(r.notices, fmt.Sprintf("as in Slurm, the step runs %d tasks; set --ntasks=%d for only those that the job has on its nodes", r.Tasks, allocated))
	}
}

// withAllTasks returns the request for a step that has --nodes but no task count. As in Slurm, that step runs
// SLURM_NTASKS tasks. It returns nil for other steps, and if the tasks do not fit. Slurm rejects the step in that case,
// but earlier releases ran it with the job's tasks on those nodes.
func (r *request) withAllTasks(shape *v1.StepShape) *request {
	if shape.Nodes == 0 || r.TasksPerNode > 0 || r.Inherited.GetTasksPerNode() > 0 || r.Inherited.GetTasks() <= r.Tasks {
		return nil
	}
	shape = proto.CloneOf(shape)
	shape.Tasks = r.Inherited.Tasks
	all, err := newRequest(r.job, shape)
	if err == nil && len(all.notices) == 0 {
		return all
	}
	r.slurmsRejection = err
	r.notices = append(r.notices, fmt.Sprintf("the job's %d tasks do not fit with --nodes=%d, so the step runs %d; set --ntasks to choose", shape.Tasks, r.Nodes, r.Tasks))
	return nil
}

// divideGPUs gives each node the same part of --gpus, unless the job has no such layout.
func (r *request) divideGPUs() {
	least := max(1, r.GpusPerNode)
	r.GpusPerNode = max(least, (r.Gpus-1)/r.Nodes+1)
	even := request{StepShape: proto.CloneOf(r.StepShape), job: r.job, allowed: r.allowed, ranks: r.ranks}
	even.Memory, even.MemoryPerCpu, even.MemoryPerGpu = 0, 0, 0 // see fitMemory
	if even.taskCounts(jobResources(r.job)) == nil {
		r.GpusPerNode, r.unevenGPUs = least, true
	}
}

// defaultTasks returns the number of tasks on a node if the step has no task count. As in Slurm, srun -c fills all
// CPUs if the job has no task count either.
func (r *request) defaultTasks(s *v1.JobShare) int32 {
	explicitCPUs := r.CpusPerTask > 0 && r.Inherited != nil && r.Inherited.CpusPerTask == 0
	if spec := r.job.Spec; explicitCPUs && r.TasksPerNode == 0 && spec.Tasks == 0 && spec.TasksPerNode == 0 {
		return max(1, s.Cpus/r.CpusPerTask)
	}
	return cmp.Or(r.TasksPerNode, s.Tasks, 1)
}

// inherit fills in unset options from the environment variables that the script has changed. Variables that still
// have the job's own values are ignored, because the step's defaults already follow the job.
func (r *request) inherit() {
	if len(r.TaskNodes) > 0 {
		r.Tasks, r.Nodes, r.TasksPerNode, r.NodeNames = int32(len(r.TaskNodes)), 0, 0, r.TaskNodes
	}
	inherited, spec := r.Inherited, r.job.Spec
	if inherited == nil {
		return
	}
	if r.Nodes == 0 && len(r.NodeNames) == 0 && int(inherited.Nodes) < len(r.job.Shares) {
		r.Nodes = inherited.Nodes
	}
	if r.Tasks == 0 && r.TasksPerNode == 0 && inherited.TasksPerNode != spec.TasksPerNode {
		r.TasksPerNode = inherited.TasksPerNode
	}
	switch {
	case r.GpusPerTask > 0 || r.GpusPerNode > 0 || r.Gpus > 0 || r.NoGpus || job.GPUs(job.Total(r.job).Named) == 0:
	case inherited.GpusPerTask > 0 && inherited.GpusPerTask != job.GPUs(spec.PerTask):
		r.GpusPerTask = inherited.GpusPerTask
	case inherited.GpusPerNode > 0 && inherited.GpusPerNode != job.GPUs(spec.PerNode) && inherited.GpusPerNode < job.GPUs(r.job.Shares[0].Named):
		r.GpusPerNode = inherited.GpusPerNode
	case inherited.Gpus != job.GPUs(spec.PerJob) && inherited.Gpus < job.GPUs(job.Total(r.job).Named):
		r.Gpus = inherited.Gpus
	}
}

// preferIdle orders nodes by their number of running steps, so that concurrent steps spread across the job. steps is
// indexed by share.
func (r *request) preferIdle(steps []int) {
	if r.IdleFirst {
		slices.SortFunc(r.allowed[len(r.NodeNames):], func(a, b int32) int { return cmp.Or(steps[a]-steps[b], cmp.Compare(a, b)) })
	}
}

func (r *request) chooseNodes() error {
	r.NodeNames = slicesx.Distinct(r.NodeNames)
	var jobNodes []string
	var otherShares []int32
	for i, s := range r.job.Shares {
		jobNodes = append(jobNodes, s.Node)
		switch {
		case slices.Contains(r.ExcludedNodes, s.Node) || i < int(r.Relative):
		case slices.Contains(r.NodeNames, s.Node):
			r.allowed = append(r.allowed, int32(i))
		default:
			otherShares = append(otherShares, int32(i))
		}
	}
	namedCount := int32(len(r.NodeNames))
	if len(r.allowed) < int(namedCount) {
		return invalid("not all of the nodes %s are available to the step", notation.CompressHosts(r.NodeNames)).WithHint("the job runs on %s", notation.CompressHosts(jobNodes))
	}
	r.allowed, r.Nodes = append(r.allowed, otherShares...), cmp.Or(r.Nodes, namedCount)
	if r.Nodes < namedCount {
		return invalid("the step lists %d nodes but requests %d", namedCount, r.Nodes).WithHint("make --nodes and --nodelist agree")
	}
	if len(r.allowed) < max(1, int(r.Nodes)) {
		return invalid("Only allocated %d nodes asked for %d", len(r.allowed), max(1, r.Nodes)).WithHint("the job runs on %s", notation.CompressHosts(jobNodes))
	}
	return nil
}

// capacity returns how many of the step's tasks fit in free.
func (r *request) capacity(free resources) int32 {
	n := int32(len(free.cpus)) / max(1, r.CpusPerTask)
	if r.Overcommit && len(free.cpus) > 0 {
		n = r.Tasks
	}
	free.gpus = r.usableGPUs(free)
	if r.GpusPerTask > 0 {
		n = min(n, int32(len(free.gpus))/r.GpusPerTask)
	}
	if int(r.GpusPerNode) > len(free.gpus) {
		n = 0
	}
	for n > 0 && r.memoryFor(n, free) > free.memory {
		n--
	}
	return min(n, cmp.Or(r.TasksPerNode, n))
}

// taskCounts returns the number of tasks for each share, or nil if the step does not fit. It tries the nodes in
// order first, and then the nodes with the most capacity.
func (r *request) taskCounts(free []resources) []int32 {
	if r.ranks != nil {
		return r.countRanks(free)
	}
	namedShares := r.allowed[:len(r.NodeNames)]
	otherShares := slicesx.Without(r.allowed[len(namedShares):], func(share int32) bool { return r.capacity(free[share]) == 0 })
	if counts := r.spread(slices.Concat(namedShares, otherShares), free); counts != nil {
		return counts
	}
	slices.SortStableFunc(otherShares, func(a, b int32) int { return cmp.Compare(r.capacity(free[b]), r.capacity(free[a])) })
	return r.spread(slices.Concat(namedShares, otherShares), free)
}

func (r *request) countRanks(free []resources) []int32 {
	counts := make([]int32, len(free))
	for _, share := range r.ranks {
		if counts[share]++; counts[share] > r.capacity(free[share]) {
			return nil
		}
	}
	if r.gpuCounts(counts, free) == nil {
		return nil
	}
	return counts
}

// gpuCounts returns the number of GPUs for each share, given its tasks. It returns nil if too few GPUs are free.
func (r *request) gpuCounts(tasks []int32, free []resources) []int32 {
	counts, missing := make([]int32, len(free)), r.Gpus
	for share, n := range tasks {
		if n > 0 {
			counts[share] = max(r.GpusPerNode, n*r.GpusPerTask)
			missing -= counts[share]
		}
	}
	for r.unevenGPUs && missing > 0 {
		before := missing
		for share, n := range tasks {
			if missing > 0 && n > 0 && int(counts[share]) < len(r.usableGPUs(free[share])) {
				counts[share]++
				missing--
			}
		}
		if missing == before {
			return nil
		}
	}
	return counts
}

// spread distributes the tasks round-robin. It uses as many shares as the step needs, taken from the start of the
// list. It works in three passes. First, each share gets one task. Next, each share is filled up to the number of
// tasks that the job requested on that node. Finally, each share is filled up to its capacity.
func (r *request) spread(shares []int32, free []resources) []int32 {
	if len(shares) < int(r.Nodes) {
		return nil
	}
	shares = shares[:cmp.Or(r.Nodes, min(r.Tasks, int32(len(shares))))]
	counts, remaining := make([]int32, len(free)), r.Tasks
	for _, followJobLayout := range []bool{true, false} {
		for prevRemaining := int32(0); remaining != prevRemaining; {
			prevRemaining = remaining
			for _, share := range shares {
				if remaining > 0 && counts[share] < r.capacity(free[share]) && (!followJobLayout || counts[share] < max(1, r.job.Shares[share].Tasks)) {
					counts[share]++
					remaining--
				}
			}
		}
	}
	if remaining > 0 || slices.ContainsFunc(shares, func(share int32) bool { return counts[share] == 0 }) || r.gpuCounts(counts, free) == nil {
		return nil
	}
	return counts
}

// allocate removes the step's resources from free. It returns the tasks by rank and the resources taken, or nil if
// the step does not fit.
func (r *request) allocate(free []resources) (tasks []*v1.StepTask, taken []resources) {
	counts := r.taskCounts(free)
	if counts == nil {
		return nil, nil
	}
	taken = make([]resources, len(free))
	localRank, gpuCounts := map[*v1.StepTask]int32{}, r.gpuCounts(counts, free)
	for share, n := range counts {
		if n == 0 {
			continue
		}
		f, gpus := &free[share], gpuCounts[share]
		cpusPerTask := min(int(max(1, r.CpusPerTask)), len(f.cpus))
		cpus := min(len(f.cpus), int(n)*cpusPerTask)
		taken[share] = resources{slices.Clone(f.cpus[:cpus]), slices.Clone(r.usableGPUs(*f)[:gpus]), r.memoryFor(n, *f), nil}
		f.cpus, f.memory = f.cpus[cpus:], f.memory-taken[share].memory
		f.gpus = slicesx.Without(f.gpus, func(gpu int32) bool { return slices.Contains(taken[share].gpus, gpu) })
		for i := range n {
			t := &v1.StepTask{Node: r.job.Shares[share].Node, Share: int32(share), Gpus: taken[share].gpus}
			for k := range cpusPerTask { // With --overcommit, the assignment wraps around and tasks share CPUs.
				t.Cpus = append(t.Cpus, taken[share].cpus[(int(i)*cpusPerTask+k)%cpus])
			}
			if r.GpusPerTask > 0 {
				t.Gpus = t.Gpus[i*r.GpusPerTask:][:r.GpusPerTask]
			}
			tasks, localRank[t] = append(tasks, t), i
		}
	}
	if r.ranks != nil {
		return orderByRank(r.ranks, tasks), taken
	}
	if r.Cyclic {
		slices.SortStableFunc(tasks, func(a, b *v1.StepTask) int { return cmp.Compare(localRank[a], localRank[b]) })
	}
	return tasks, taken
}

// totals returns the memory and GPUs that a step may use. A step that has reserved none shares those of the job on
// its nodes.
func (r *request) totals(taken []resources) (memory int64, gpus int32) {
	for i, t := range taken {
		if len(t.cpus) == 0 {
			continue
		}
		memory += cmp.Or(t.memory, r.job.Shares[i].Memory)
		if !r.NoGpus {
			gpus += cmp.Or(int32(len(t.gpus)), job.GPUs(r.job.Shares[i].Named))
		}
	}
	return memory, gpus
}

// orderByRank orders tasks so that each rank gets the next task on its share.
func orderByRank(shares []int32, tasks []*v1.StepTask) (ranked []*v1.StepTask) {
	tasksByShare := map[int32][]*v1.StepTask{}
	for _, t := range tasks {
		tasksByShare[t.Share] = append(tasksByShare[t.Share], t)
	}
	for _, share := range shares {
		ranked, tasksByShare[share] = append(ranked, tasksByShare[share][0]), tasksByShare[share][1:]
	}
	return ranked
}

func releaseResources(free, taken []resources) {
	for i, t := range taken {
		free[i] = resources{slices.Sorted(slices.Values(slices.Concat(free[i].cpus, t.cpus))), slices.Sorted(slices.Values(slices.Concat(free[i].gpus, t.gpus))), free[i].memory + t.memory, free[i].gpuTypes}
	}
}

// sharesOf returns a step's shares in the job's order, and the number of tasks on each.
func sharesOf(g *v1.StepGrant) (shares, counts []int32) {
	tasks := map[int32]int32{}
	for _, t := range g.Tasks {
		if tasks[t.Share]++; tasks[t.Share] == 1 {
			shares = append(shares, t.Share)
		}
	}
	slices.Sort(shares)
	for _, share := range shares {
		counts = append(counts, tasks[share])
	}
	return shares, counts
}
