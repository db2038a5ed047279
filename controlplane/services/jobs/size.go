package jobs

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/scheduler"
	"github.com/runink/runink/controlplane/services/site"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/feature"
	"github.com/runink/runink/internal/lazyregexp"
	"github.com/runink/runink/internal/slurm/job"
	"github.com/runink/runink/internal/slurm/job/plain"
)

const (
	// minMemory is the least memory that a job gets on a node. The job's init process and a shell must fit in it.
	minMemory = 48 << 20
	// maxNodes is the maximum number of nodes of a job, as in JobSpec. A single log entry places all of them.
	maxNodes = 1024
	// maxLabels limits the total number of labels on all slices of a job. Each excluded node adds one label to every
	// slice.
	maxLabels = 64 * maxNodes
)

// share describes the resources that a job gets on each of Count nodes.
type share struct {
	Count int32               `json:"count"`
	Tasks int32               `json:"tasks"`
	CPUs  int32               `json:"cpus"`
	Needs scheduler.Resources `json:"needs"`
}

// sizer computes the layout that a job prefers, and the ways in which the scheduler may depart from that layout.
type sizer struct {
	spec        *v1.JobSpec
	partition   *v1.Partition
	hosts       []runs.Host // the nodes that the job may use
	milliPerCPU int64       // millicores per CPU
}

var resourceName = lazyregexp.New(`^[a-zA-Z0-9][a-zA-Z0-9_.@/+-]{0,99}$`)

func checkResourceNames(spec *v1.JobSpec) error {
	for i, counts := range []map[string]int64{spec.PerJob, spec.PerNode, spec.PerTask} {
		for name := range counts {
			if !resourceName().MatchString(name) || slices.Contains([]string{"cpu", "memory", "disk"}, name) || i > 0 && strings.HasPrefix(name, scheduler.Licence) {
				return errs.E(errs.Invalid, invalidGres, "%.80q is not a resource that a job can request with this option", name).WithHint("run `sinfo -o %%G` to list the resources of the nodes")
			}
		}
	}
	return nil
}

// nodeRange returns the fewest and the most nodes that the job's options and its partition allow.
func (z *sizer) nodeRange() (minNodes, nodeLimit int) {
	spec := z.spec
	minNodes = max(1, int(spec.Nodes), len(spec.NodeNames))
	nodeLimit = min(maxNodes, int(cmp.Or(spec.MaxNodes, spec.Nodes, maxNodes)), int(cmp.Or(z.partition.MaxNodes, maxNodes)))
	if spec.Tasks > 0 {
		minNodes = min(minNodes, int(spec.Tasks))
		if perNode := spec.TasksPerNode; perNode > 0 {
			minNodes = max(minNodes, int((spec.Tasks+perNode-1)/perNode))
		}
	}
	return minNodes, nodeLimit
}

// division returns how the scheduler may divide the job's tasks among at most limit nodes. It returns nil if the job
// specifies its layout, or if another layout would give it another number of CPUs.
func (z *sizer) division(limit int) *scheduler.Division {
	spec, blocks := z.spec, z.blocks()
	minNodes, nodeLimit := z.nodeRange()
	nodeLimit = min(nodeLimit, limit, int(blocks))
	if spec.Tasks == 0 || nodeLimit < max(2, minNodes) || minNodes == int(blocks) || z.wantsWholeNodes() {
		return nil
	}
	block, licences := int64(spec.Tasks)/blocks, map[string]int64{}
	shareOfBlocks := func(n int64) share {
		return z.shareOf(n*block, func(name string, count int64) int64 {
			if strings.HasPrefix(name, scheduler.Licence) {
				licences[name] = count
				return 0
			}
			return count / blocks * n
		})
	}
	one, two := shareOfBlocks(1), shareOfBlocks(2)
	if two.CPUs != 2*one.CPUs { // --overcommit, --mincpus, or --cpus-per-gpu with --gres
		return nil
	}
	// With GPUs, the tasks per node are exact: sbatch derives them from --gres, and training frameworks rely on them.
	if spec.TasksPerNode > 0 && (block > 1 || one.Needs.Get(model.GPU) > 0 || int(spec.TasksPerNode)*nodeLimit == int(spec.Tasks)) {
		return nil
	}
	perTask := two.Needs.Minus(one.Needs)
	d := &scheduler.Division{
		Tasks: int(blocks), MinNodes: minNodes, MaxNodes: nodeLimit, MaxPerNode: int(spec.TasksPerNode), Required: spec.NodeNames,
		PerTask: perTask, PerNode: one.Needs.Minus(perTask), MinMemory: minMemory, Licences: scheduler.NamedOf(licences),
	}
	if block > 1 {
		d.Block = int(block)
	}
	if len(licences) < len(spec.PerJob) && z.splitOnIdleHosts(d) == nil { // Only the even layout can fit, so backfill must plan for that.
		return nil
	}
	return d
}

// wantsWholeNodes reports whether expandToWholeNodes will grow the job's shares.
func (z *sizer) wantsWholeNodes() bool {
	return z.spec.Exclusive || z.spec.Memory < 0 || z.partition.Network == job.NodeNetwork
}

// excessTasks says so if the job has more tasks than a step can start. Otherwise it returns "".
func (r *record) excessTasks() string {
	var tasks int64
	for _, s := range r.Shares {
		tasks += int64(s.Count) * int64(s.Tasks)
	}
	if tasks <= job.MaxTasks {
		return ""
	}
	return fmt.Sprintf("the job has %d tasks, but srun can start at most %d", tasks, job.MaxTasks)
}

// checkTaskCount rejects a job with excessTasks if the cluster imitates Slurm 24.11. Otherwise the job gets a notice,
// because earlier releases ran it, and its script may use mpirun or smaller steps.
func (r *record) checkTaskCount(v *siteView) error {
	excess := r.excessTasks()
	if excess == "" {
		return nil
	}
	settings, err := site.SlurmSettings(v)
	if err != nil || settings.GetRelease() != plain.Release2411 {
		return err
	}
	return errs.E(errs.Invalid, tooManyCPUs, "%s", excess).WithHint("lower --ntasks-per-node, and raise --cpus-per-task")
}

// blocks returns the largest number of equal parts into which the tasks and the GPUs of --gpus can be divided. A node
// gets whole blocks, so that each task has the same share of a GPU in every layout.
func (z *sizer) blocks() int64 {
	blocks := int64(z.spec.Tasks)
	for name, count := range z.spec.PerJob {
		for count > 0 && !strings.HasPrefix(name, scheduler.Licence) { // Euclid's algorithm
			blocks, count = count, blocks%count
		}
	}
	return blocks
}

func (z *sizer) splitOnIdleHosts(d *scheduler.Division) []int {
	capacities := make([]int, len(z.hosts))
	for i, h := range z.hosts {
		capacities[i] = d.Capacity(h.Allocatable)
	}
	_, tasks := d.Split(capacities, func(i int) string { return z.hosts[i].Name })
	return tasks
}

// dividedShares returns the shares of a job that has the given numbers of tasks on its nodes.
func dividedShares(d *scheduler.Division, tasks []int, cpusPerTask int32) (all []share) {
	gatheredTasks := d.Gather.TasksOn(tasks)
	for i, needs := range d.Needs(tasks) {
		s := share{Count: 1, Tasks: int32(tasks[i] * max(1, d.Block)), CPUs: int32(tasks[i]) * cpusPerTask, Needs: needs}
		if d.GathersGPUs() {
			s.Tasks, s.CPUs = int32(gatheredTasks[i]), int32(d.Gather.CPUs(1, tasks[i]))
		}
		all = appendShare(all, s)
	}
	return all
}

func appendShare(all []share, s share) []share {
	if n := len(all); n > 0 && all[n-1].Tasks == s.Tasks && all[n-1].Needs == s.Needs {
		all[n-1].Count++
		return all
	}
	return append(all, s)
}

// shares returns the job's shares on the smallest number of nodes that can hold it, larger shares first. They are
// even, unless the job has a division and fits only unevenly.
func (z *sizer) shares(d *scheduler.Division) ([]share, error) {
	even, err := z.evenShares()
	if err == nil || d == nil {
		return even, err
	}
	if tasks := z.splitOnIdleHosts(d); tasks != nil {
		return dividedShares(d, tasks, int32(d.PerTask.MilliCPU/z.milliPerCPU)), nil
	}
	return nil, err
}

func (z *sizer) evenShares() ([]share, error) {
	spec := z.spec
	minNodes, nodeLimit := z.nodeRange()
	switch {
	case len(spec.NodeNames) > minNodes:
		return nil, errs.E(errs.Invalid, invalidNodeCount, "the job lists %d nodes but has only %d tasks", len(spec.NodeNames), spec.Tasks).WithHint("raise --ntasks")
	case minNodes > nodeLimit:
		return nil, errs.E(errs.Invalid, invalidNodeCount, "the job needs %d nodes, but at most %d are allowed in partition %s", minNodes, nodeLimit, z.partition.Name).
			WithHint("check --nodes, --nodelist and --ntasks-per-node, or choose another partition")
	case minNodes > len(z.hosts):
		return nil, errs.E(errs.Invalid, invalidNodeCount, "the job needs %d nodes, but partition %s has %d eligible", minNodes, z.partition.Name, len(z.hosts)).
			WithHint("request fewer nodes; run `sinfo` to list them")
	}
	var err error
	for nodes := minNodes; nodes <= min(nodeLimit, len(z.hosts), int(cmp.Or(spec.Tasks, maxNodes))); nodes++ {
		shares := z.divide(nodes)
		if err = z.check(shares); err == nil {
			return shares, nil
		}
		if spec.Tasks == 0 && len(spec.PerJob) == 0 {
			break // adding nodes would not make the share of each node smaller
		}
	}
	return nil, err
}

// divide spreads tasks and resources evenly over the given number of nodes. The first nodes get the remainder.
func (z *sizer) divide(nodes int) (all []share) {
	spec := z.spec
	tasks := cmp.Or(int64(spec.Tasks), int64(nodes)*int64(max(1, spec.TasksPerNode)))
	for i := range int64(nodes) {
		portion := func(total int64) int64 { return (total + int64(nodes) - 1 - i) / int64(nodes) }
		s := z.shareOf(portion(tasks), func(name string, count int64) int64 {
			if strings.HasPrefix(name, scheduler.Licence) {
				return count * (1 - min(i, 1))
			}
			return portion(count)
		})
		s.Needs.Memory = max(minMemory, s.Needs.Memory)
		all = appendShare(all, s)
	}
	return all
}

// shareOf returns what the job requests on a node with the given number of tasks, regardless of minMemory. partOf
// returns the node's part of a resource that is requested for the whole job.
func (z *sizer) shareOf(tasks int64, partOf func(name string, count int64) int64) share {
	spec, counts := z.spec, map[string]int64{}
	add := func(requested map[string]int64, amount func(name string, count int64) int64) {
		for name, count := range requested {
			counts[name] += amount(name, count)
			if strings.HasPrefix(name, model.GPU+"/") {
				counts[model.GPU] += amount(name, count)
			}
		}
	}
	add(spec.PerNode, func(_ string, count int64) int64 { return count })
	add(spec.PerTask, func(_ string, count int64) int64 { return count * tasks })
	add(spec.PerJob, partOf)
	gpus := min(counts[model.GPU], 1<<20)
	tasksNeedingCPUs := tasks
	if spec.Overcommit {
		tasksNeedingCPUs = 1
	}
	cpus := min(max(tasksNeedingCPUs*int64(max(1, spec.CpusPerTask)), gpus*int64(spec.CpusPerGpu), int64(spec.MinCpus)), 1<<20)
	return share{Count: 1, Tasks: int32(tasks), CPUs: int32(cpus), Needs: scheduler.Resources{
		MilliCPU: cpus * z.milliPerCPU, Disk: spec.Scratch, Named: scheduler.NamedOf(counts),
		Memory: z.memoryFor(cpus, gpus),
	}}
}

func (z *sizer) memoryFor(cpus, gpus int64) int64 {
	return cmp.Or(z.spec.Memory, gpus*z.spec.MemoryPerGpu, cpus*cmp.Or(z.spec.MemoryPerCpu, z.partition.MemoryPerCpu))
}

// check rejects shares that would not fit on the hosts even if the hosts were idle.
func (z *sizer) check(shares []share) error {
	first := 0
	for _, s := range shares {
		upTo, fitting, scarce := first+int(s.Count), 0, ""
		for _, h := range z.hosts {
			name := s.Needs.FirstShortfall(h.Allocatable)
			if position := slices.Index(z.spec.NodeNames, h.Name); name != "" && position >= first && position < upTo {
				return z.tooLarge(s, name, "node "+h.Name+" has", h.Allocatable.Get(name))
			}
			scarce = cmp.Or(scarce, name)
			if name == "" {
				fitting++
			}
		}
		first = upTo
		if fitting >= upTo {
			continue
		}
		largest := slices.MaxFunc(z.hosts, func(a, b runs.Host) int { return cmp.Compare(a.Allocatable.Get(scarce), b.Allocatable.Get(scarce)) }).Allocatable.Get(scarce)
		if largest < s.Needs.Get(scarce) {
			return z.tooLarge(s, scarce, "the nodes of partition "+z.partition.Name+" have at most", largest)
		}
		return errs.E(errs.Invalid, noSuchNodes, "the job needs %d nodes with %s, but partition %s has %d", upTo, z.amount(scarce, s.Needs.Get(scarce)), z.partition.Name, fitting).
			WithHint("request less; run `sinfo -N -o '%%N %%c %%m %%G'` to list the resources of the nodes")
	}
	return nil
}

func (z *sizer) tooLarge(s share, name, subject string, available int64) error {
	phrase := noSuchNodes
	if name == "cpu" {
		phrase = tooManyCPUs
	} else if name == "memory" && available == z.partition.Rules.GetMaxMemoryPerNode() {
		phrase = tooMuchMemory
	} else if available == 0 && name != "disk" && !strings.HasPrefix(name, model.GPU) {
		phrase = invalidGres
	}
	return errs.E(errs.Invalid, phrase, "the job needs %s on a node, but %s %s", z.amount(name, s.Needs.Get(name)), subject, z.amount(name, available)).
		WithHint("request less; run `sinfo -N -o '%%N %%c %%m %%G'` to list the resources of the nodes")
}

func (z *sizer) amount(name string, n int64) string {
	switch name {
	case "cpu":
		return fmt.Sprint(n/z.milliPerCPU, " CPUs")
	case "memory", "disk":
		return fmt.Sprint(n>>20, " MiB of ", name)
	}
	return fmt.Sprint(n, " ", name)
}

// expandToWholeNodes grows the shares to whole nodes if the job requests that: all CPUs and GPUs for --exclusive,
// and all memory for --mem=0. It picks as many nodes as the job needs, preferring ready nodes and then large ones,
// and sizes the shares for the smallest node picked.
func (z *sizer) expandToWholeNodes(shares []share) {
	exclusive := z.spec.Exclusive || z.partition.Network == job.NodeNetwork
	if !exclusive && z.spec.Memory >= 0 {
		return
	}
	nodes := nodesIn(shares)
	rank := func(h runs.Host) (n int) {
		for _, preferred := range []bool{slices.Contains(z.spec.NodeNames, h.Name), shares[0].Needs.FirstShortfall(h.Allocatable) == "", h.Ready} {
			n *= 2
			if preferred {
				n++
			}
		}
		return n
	}
	hosts := slices.SortedStableFunc(slices.Values(z.hosts), func(a, b runs.Host) int {
		return cmp.Or(rank(b)-rank(a), cmp.Compare(b.Allocatable.MilliCPU, a.Allocatable.MilliCPU), cmp.Compare(b.Allocatable.Memory, a.Allocatable.Memory))
	})[:nodes]
	smallestOffer := func(name string) int64 {
		return slices.MinFunc(hosts, func(a, b runs.Host) int { return cmp.Compare(a.Allocatable.Get(name), b.Allocatable.Get(name)) }).Allocatable.Get(name)
	}
	for i := range shares {
		s := &shares[i]
		if z.spec.Memory < 0 {
			s.Needs.Memory = smallestOffer("memory")
		}
		if exclusive {
			s.CPUs = max(s.CPUs, int32(smallestOffer("cpu")/z.milliPerCPU))
			counts := map[string]int64{model.GPU: max(smallestOffer(model.GPU), s.Needs.Get(model.GPU))}
			requested := s.Needs.Named.Map()
			delete(requested, model.GPU)
			maps.Copy(counts, requested)
			s.Needs.MilliCPU, s.Needs.Named = int64(s.CPUs)*z.milliPerCPU, scheduler.NamedOf(counts)
			s.Needs.Memory = z.exclusiveMemory(s)
		}
	}
}

// exclusiveMemory returns the memory for all CPUs or GPUs of an expanded share. The increase never rules out a node,
// because even nodes of one model differ slightly in memory.
func (z *sizer) exclusiveMemory(s *share) int64 {
	memory := z.memoryFor(int64(s.CPUs), s.Needs.Get(model.GPU))
	for _, h := range z.hosts {
		if s.Needs.FirstShortfall(h.Allocatable) == "" {
			memory = min(memory, h.Allocatable.Memory)
		}
	}
	return max(memory, s.Needs.Memory)
}

func nodesIn(shares []share) (nodes int) {
	for _, s := range shares {
		nodes += int(s.Count)
	}
	return nodes
}

// eachShare calls fn with the share of each node of the job, in order.
func (r *record) eachShare(fn func(position int, s *share)) {
	position := 0
	for i := range r.Shares {
		for range r.Shares[i].Count {
			fn(position, &r.Shares[i])
			position++
		}
	}
}

// needs returns the total resources of one task of the job across all its nodes.
func (r *record) needs() (sum scheduler.Resources) {
	r.eachShare(func(_ int, s *share) { sum = sum.Plus(s.Needs) })
	return sum
}

// recordDivision stores the shares of a newly placed task, if the scheduler has departed from those of r.
func (t *task) recordDivision(state barn.Reader, r *record) error {
	t.Divided = nil
	if r.Division == nil {
		return nil
	}
	run, _, err := barn.Get[model.Spec](state, model.SpecPrefix+t.Run)
	if run.Divided != nil {
		t.Divided = new(dividedShares(run.Division, run.Divided.Tasks, r.CPUs/int32(run.Division.Tasks)))
	}
	return err
}

// recordGPUTypes stores the shares of a newly placed task, if its placement has chosen the types of its GPUs. The
// placement itself is deleted when the task ends, but the accounting needs the types.
func (t *task) recordGPUTypes(tx *barn.Tx, r *record, nodes []string) (err error) {
	r = r.forTask(*t)
	if !tx.Has(feature.GPUAccounting) || len(nodes) != nodesIn(r.Shares) || r.needs().Get(model.GPU) == 0 {
		return nil
	}
	var resolved []share
	r.eachShare(func(i int, s *share) {
		one := *s
		one.Count = 1
		err = cmp.Or(err, barn.Each(tx, model.PlacedKey(nodes[i], t.Run, ""), func(_ string, p model.Placed) error {
			one.Needs.Named = p.Needs.Named
			return nil
		}))
		resolved = appendShare(resolved, one)
	})
	if !slices.Equal(resolved, r.Shares) {
		t.Divided = &resolved
	}
	return err
}

// forTask is like forIndex, but has the shares with which the task was placed.
func (r *record) forTask(t task) *record {
	if t.Divided == nil {
		return r.forIndex(t.Index)
	}
	placed := *r.forIndex(t.Index)
	placed.Shares, placed.Memory = *t.Divided, (*t.Divided)[0].Needs.Memory
	placed.CPUs = 0
	placed.eachShare(func(_ int, s *share) { placed.CPUs += s.CPUs })
	return &placed
}
