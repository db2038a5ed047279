package jobinit

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/job"
	"github.com/runink/runink/internal/job/cores"
	"github.com/runink/runink/internal/job/notation"
)

// maxTasks bounds the memory that a step can ask for.
const maxTasks = 65536

// room is what is free on one node of the job.
type room struct {
	cpus, gpus []int32 // positions among those of the job
}

// rooms returns all resources of a job, by share.
func rooms(j *v1.Job) (all []room) {
	for _, s := range j.Shares {
		all = append(all, room{cores.UpTo(int(s.Cpus)), cores.UpTo(int(job.GPUs(s.Named)))})
	}
	return all
}

// request is the shape of a step with the job's defaults filled in.
type request struct {
	*v1.StepShape
	job     *v1.Job
	allowed []int32 // shares; those that the step names come first
	ranks   []int32 // the share of each rank, if the step names them
}

func invalid(format string, args ...any) *errs.Error {
	return errs.E(errs.Invalid, "", format, args...)
}

// newRequest refuses a step that the job could not run even if it were idle.
func newRequest(j *v1.Job, shape *v1.StepShape) (*request, error) {
	r := &request{StepShape: proto.CloneOf(shape), job: j}
	if r.inherit(); min(r.Tasks, r.Nodes, r.TasksPerNode, r.CpusPerTask, r.Relative, r.GpusPerTask, r.GpusPerNode, r.Gpus) < 0 || max(r.Tasks, r.TasksPerNode) > maxTasks {
		return nil, invalid("a step has at most %d tasks, and no negative count", maxTasks)
	}
	if err := r.chooseNodes(); err != nil {
		return nil, err
	}
	for _, node := range r.TaskNodes {
		r.ranks = append(r.ranks, int32(slices.IndexFunc(j.Shares, func(s *v1.JobShare) bool { return s.Node == node })))
	}
	if r.Tasks == 0 {
		for _, share := range r.allowed[:cmp.Or(int(r.Nodes), len(r.allowed))] {
			r.Tasks = min(maxTasks, r.Tasks+r.defaultTasks(j.Shares[share]))
		}
	}
	if int(r.Tasks) < len(r.NodeNames) {
		return nil, invalid("the step has %d tasks for %d nodes", r.Tasks, len(r.NodeNames)).WithHint("name fewer nodes, or raise --ntasks")
	}
	r.Nodes, r.CpusPerTask = min(r.Nodes, r.Tasks), cmp.Or(r.CpusPerTask, j.Spec.CpusPerTask)
	if r.Gpus > 0 {
		r.Nodes = cmp.Or(r.Nodes, min(r.Tasks, r.Gpus, int32(len(r.allowed))))
		r.GpusPerNode = max(r.GpusPerNode, (r.Gpus-1)/r.Nodes+1)
	}
	if r.GpusPerNode == 0 && !r.Overlap && !r.NoGpus {
		r.GpusPerTask = cmp.Or(r.GpusPerTask, job.GPUs(j.Spec.PerTask))
	}
	if r.count(rooms(j)) != nil {
		return r, nil
	}
	plain := request{proto.CloneOf(r.StepShape), j, r.allowed, r.ranks}
	if plain.GpusPerNode, plain.GpusPerTask = 0, 0; plain.count(rooms(j)) != nil {
		return nil, invalid("the step asks for more GPUs than the job has").WithHint("raise the job's --gres or --gpus")
	}
	return nil, invalid("More processors requested than permitted: the job cannot hold %d tasks with %d CPUs each on the nodes of the step", r.Tasks, max(1, r.CpusPerTask)).
		WithHint("raise the job's --ntasks or --cpus-per-task, check --ntasks-per-node, or use srun --overcommit")
}

// defaultTasks returns the tasks on a node of a step without a count. As in Slurm, srun -c fills a job that has no count either.
func (r *request) defaultTasks(s *v1.JobShare) int32 {
	typed := r.CpusPerTask > 0 && r.Inherited != nil && r.Inherited.CpusPerTask == 0
	if spec := r.job.Spec; typed && r.TasksPerNode == 0 && spec.Tasks == 0 && spec.TasksPerNode == 0 {
		return max(1, s.Cpus/r.CpusPerTask)
	}
	return cmp.Or(r.TasksPerNode, s.Tasks, 1)
}

// inherit fills in what the options leave open from the variables that a script has changed. A variable that the job has set itself
// describes the job, and the step's defaults follow the job anyway.
func (r *request) inherit() {
	if len(r.TaskNodes) > 0 {
		r.Tasks, r.Nodes, r.TasksPerNode, r.NodeNames = int32(len(r.TaskNodes)), 0, 0, r.TaskNodes
	}
	from, spec := r.Inherited, r.job.Spec
	if from == nil {
		return
	}
	if r.Nodes == 0 && len(r.NodeNames) == 0 && int(from.Nodes) < len(r.job.Shares) {
		r.Nodes = from.Nodes
	}
	if r.Tasks == 0 && r.TasksPerNode == 0 && from.TasksPerNode != spec.TasksPerNode {
		r.TasksPerNode = from.TasksPerNode
	}
	switch {
	case r.GpusPerTask > 0 || r.GpusPerNode > 0 || r.Gpus > 0 || r.NoGpus || job.GPUs(job.Total(r.job).Named) == 0:
	case from.GpusPerTask > 0 && from.GpusPerTask != job.GPUs(spec.PerTask):
		r.GpusPerTask = from.GpusPerTask
	case from.GpusPerNode > 0 && from.GpusPerNode != job.GPUs(spec.PerNode) && from.GpusPerNode < job.GPUs(r.job.Shares[0].Named):
		r.GpusPerNode = from.GpusPerNode
	case from.Gpus != job.GPUs(spec.PerJob) && from.Gpus < job.GPUs(job.Total(r.job).Named):
		r.Gpus = from.Gpus
	}
}

// preferIdle puts the nodes with the fewest steps first, so that steps side by side spread over the job. steps is by share.
func (r *request) preferIdle(steps []int) {
	if r.IdleFirst {
		slices.SortFunc(r.allowed[len(r.NodeNames):], func(a, b int32) int { return cmp.Or(steps[a]-steps[b], cmp.Compare(a, b)) })
	}
}

func (r *request) chooseNodes() error {
	r.NodeNames = slices.Compact(slices.Sorted(slices.Values(r.NodeNames)))
	var all []string
	var others []int32
	for i, s := range r.job.Shares {
		switch all = append(all, s.Node); {
		case slices.Contains(r.ExcludedNodes, s.Node) || i < int(r.Relative):
		case slices.Contains(r.NodeNames, s.Node):
			r.allowed = append(r.allowed, int32(i))
		default:
			others = append(others, int32(i))
		}
	}
	named := int32(len(r.NodeNames))
	if len(r.allowed) < int(named) {
		return invalid("the step cannot have all of %s", notation.CompressHosts(r.NodeNames)).WithHint("the job runs on %s", notation.CompressHosts(all))
	}
	r.allowed, r.Nodes = append(r.allowed, others...), cmp.Or(r.Nodes, named)
	if r.Nodes < named {
		return invalid("the step names %d nodes and asks for %d", named, r.Nodes).WithHint("make --nodes and --nodelist agree")
	}
	if len(r.allowed) < max(1, int(r.Nodes)) {
		return invalid("Only allocated %d nodes asked for %d", len(r.allowed), max(1, r.Nodes)).WithHint("the job runs on %s", notation.CompressHosts(all))
	}
	return nil
}

// capacity returns how many tasks of the step fit a room.
func (r *request) capacity(free room) int32 {
	n := int32(len(free.cpus)) / max(1, r.CpusPerTask)
	if r.Overcommit && len(free.cpus) > 0 {
		n = r.Tasks
	}
	if r.GpusPerTask > 0 {
		n = min(n, int32(len(free.gpus))/r.GpusPerTask)
	}
	if int(r.GpusPerNode) > len(free.gpus) {
		n = 0
	}
	return min(n, cmp.Or(r.TasksPerNode, n))
}

// count returns the number of tasks by share, or nil if the step does not fit. It prefers the first nodes to the largest.
func (r *request) count(free []room) []int32 {
	if r.ranks != nil {
		return r.countRanks(free)
	}
	named := r.allowed[:len(r.NodeNames)]
	others := slices.DeleteFunc(slices.Clone(r.allowed[len(named):]), func(share int32) bool { return r.capacity(free[share]) == 0 })
	if counts := r.spread(slices.Concat(named, others), free); counts != nil {
		return counts
	}
	slices.SortStableFunc(others, func(a, b int32) int { return cmp.Compare(r.capacity(free[b]), r.capacity(free[a])) })
	return r.spread(slices.Concat(named, others), free)
}

func (r *request) countRanks(free []room) []int32 {
	counts := make([]int32, len(free))
	for _, share := range r.ranks {
		if counts[share]++; counts[share] > r.capacity(free[share]) {
			return nil
		}
	}
	return counts
}

// spread deals the tasks out to the first of some nodes: one each, then up to the job's own layout, then up to what fits.
func (r *request) spread(shares []int32, free []room) []int32 {
	if len(shares) < int(r.Nodes) {
		return nil
	}
	shares = shares[:cmp.Or(r.Nodes, min(r.Tasks, int32(len(shares))))]
	counts, left := make([]int32, len(free)), r.Tasks
	for _, asJob := range []bool{true, false} {
		for before := int32(0); left != before; {
			before = left
			for _, share := range shares {
				if left > 0 && counts[share] < r.capacity(free[share]) && (!asJob || counts[share] < max(1, r.job.Shares[share].Tasks)) {
					counts[share]++
					left--
				}
			}
		}
	}
	if left > 0 || slices.ContainsFunc(shares, func(share int32) bool { return counts[share] == 0 }) {
		return nil
	}
	return counts
}

// take removes the step's resources from free. It returns the tasks by rank and what it took, or nil if the step does not fit.
func (r *request) take(free []room) (tasks []*v1.StepTask, taken []room) {
	counts := r.count(free)
	if counts == nil {
		return nil, nil
	}
	taken = make([]room, len(free))
	local := map[*v1.StepTask]int32{}
	for share, n := range counts {
		if n == 0 {
			continue
		}
		f, gpus := &free[share], max(r.GpusPerNode, n*r.GpusPerTask)
		each := min(int(max(1, r.CpusPerTask)), len(f.cpus))
		cpus := min(len(f.cpus), int(n)*each)
		taken[share] = room{slices.Clone(f.cpus[:cpus]), slices.Clone(f.gpus[:gpus])}
		f.cpus, f.gpus = f.cpus[cpus:], f.gpus[gpus:]
		for i := range n {
			t := &v1.StepTask{Node: r.job.Shares[share].Node, Share: int32(share), Gpus: taken[share].gpus}
			for k := range each { // With --overcommit the tasks take turns.
				t.Cpus = append(t.Cpus, taken[share].cpus[(int(i)*each+k)%cpus])
			}
			if r.GpusPerTask > 0 {
				t.Gpus = t.Gpus[i*r.GpusPerTask:][:r.GpusPerTask]
			}
			tasks, local[t] = append(tasks, t), i
		}
	}
	if r.ranks != nil {
		return inOrderOf(r.ranks, tasks), taken
	}
	if r.Cyclic {
		slices.SortStableFunc(tasks, func(a, b *v1.StepTask) int { return cmp.Compare(local[a], local[b]) })
	}
	return tasks, taken
}

// inOrderOf gives each rank the next task of its share.
func inOrderOf(shares []int32, tasks []*v1.StepTask) (ranked []*v1.StepTask) {
	left := map[int32][]*v1.StepTask{}
	for _, t := range tasks {
		left[t.Share] = append(left[t.Share], t)
	}
	for _, share := range shares {
		ranked, left[share] = append(ranked, left[share][0]), left[share][1:]
	}
	return ranked
}

func giveBack(free, taken []room) {
	for i, t := range taken {
		free[i] = room{slices.Sorted(slices.Values(slices.Concat(free[i].cpus, t.cpus))), slices.Sorted(slices.Values(slices.Concat(free[i].gpus, t.gpus)))}
	}
}

// sharesOf returns the nodes of a step in the job's order, and the number of tasks on each.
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
