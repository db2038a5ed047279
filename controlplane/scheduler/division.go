package scheduler

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"sort"
)

// Division describes a job whose tasks may be divided among nodes in any way. The job's slices are then only its
// preferred layout. If they do not fit, the job gets the fewest nodes that have capacity for its tasks.
//
// The job's total CPUs are the same in every layout, unless it gathers GPUs. What it requests for each node grows with
// the node count.
type Division struct {
	Tasks     int       `json:"tasks"`
	MinNodes  int       `json:"min_nodes"` // at least 1, and at most Tasks
	MaxNodes  int       `json:"max_nodes"`
	PerTask   Resources `json:"per_task"`
	PerNode   Resources `json:"per_node,omitzero"`
	MinMemory int64     `json:"min_memory,omitempty"` // on each node
	Licences  Named     `json:"licences,omitempty"`   // charged to the first slice

	MaxPerNode int      `json:"max_per_node,omitempty"` // tasks; 0 means no limit
	Required   []string `json:"required,omitempty"`     // the nodes of the first slices; at most MinNodes
	// Block is set if the job's tasks share GPUs in blocks of this size. The scheduler counts each block as one task.
	Block int `json:"block,omitempty"`
	// Gather is set for a job whose tasks do not form such blocks, or that has no number of tasks. The scheduler then
	// counts each GPU as a task. It requires state version 5.
	Gather Gathering `json:"gather,omitzero"`
}

// Gathering holds the tasks of a job that gathers GPUs, and its CPUs as its partition counts them.
type Gathering struct {
	CPUsPerNode int64 `json:"cpus_per_node,omitempty"`
	CPUsPerGPU  int64 `json:"cpus_per_gpu,omitempty"`
	Tasks       int   `json:"tasks,omitempty"` // 0 means one on each node
}

// TasksOn returns the job's tasks on nodes with the given numbers of GPUs. No node gets more tasks per GPU than the
// job's average, rounded up.
func (g Gathering) TasksOn(gpus []int) []int {
	tasks := slices.Repeat([]int{1}, len(gpus))
	for perGPU, left := 1, g.Tasks-len(gpus); left > 0; perGPU++ {
		for i, count := range gpus {
			more := min(left, count*perGPU-tasks[i])
			tasks[i], left = tasks[i]+more, left-more
		}
	}
	return tasks
}

// CPUs returns the CPUs that come with the given numbers of nodes and GPUs.
func (g Gathering) CPUs(nodes, gpus int) int64 {
	return int64(nodes)*g.CPUsPerNode + int64(gpus)*g.CPUsPerGPU
}

// GathersGPUs reports whether Gather is set.
func (d *Division) GathersGPUs() bool { return d.Gather != Gathering{} }

// TermsOn returns the job's terms on the given number of nodes.
func (d *Division) TermsOn(nodes int, t *Terms) *Terms {
	if !d.GathersGPUs() {
		return t
	}
	out := *t
	out.CPUs = d.Gather.CPUs(nodes, d.Tasks)
	return &out
}

// NodeLabel is the label whose value is the node's name.
const NodeLabel = "node"

// AnyPosition stands for a slice that does not require a specific node.
const AnyPosition = math.MaxInt

// LabelsAt returns the labels of the slice at a position, given those of the job's first slice.
func (d *Division) LabelsAt(position int, first []string) []string {
	if len(d.Required) == 0 {
		return first
	}
	labels := slices.Clone(first)
	if at := slices.Index(labels, NodeLabel+"="+d.Required[0]); at >= 0 { // The partition may have the same label.
		labels = slices.Delete(labels, at, at+1)
	}
	if position < len(d.Required) {
		labels = append(labels, NodeLabel+"="+d.Required[position])
	}
	return labels
}

// JobSliceName returns the name of a job's slice on the node at the given position. The names sort by position.
func JobSliceName(position int) string {
	if position == 0 {
		return FirstJobSlice
	}
	return fmt.Sprintf("node-%04d", position)
}

func (d *Division) needsOf(tasks int) Resources {
	needs := d.PerNode.Plus(d.PerTask.times(int64(tasks)))
	needs.Memory = max(needs.Memory, d.MinMemory)
	return needs
}

// Needs returns the resources of each slice, given the number of tasks in each.
func (d *Division) Needs(tasks []int) []Resources {
	all := make([]Resources, len(tasks))
	for i, count := range tasks {
		all[i] = d.needsOf(count)
	}
	all[0] = all[0].Plus(Resources{Named: d.Licences})
	return all
}

// MaxNeeds returns the most that the job needs of the given number of nodes in total.
func (d *Division) MaxNeeds(nodes int) Resources {
	return d.needsOf(1).times(int64(nodes - 1)).Plus(d.needsOf(d.Tasks - nodes + 1))
}

func (d *Division) maxPerNode() int { return min(d.Tasks, cmp.Or(d.MaxPerNode, d.Tasks)) }

// Allows reports whether the job may run with these numbers of tasks on its nodes. d may be nil.
func (d *Division) Allows(tasks []int) bool {
	sum := 0
	for _, count := range tasks {
		sum += count
	}
	return d != nil && sum == d.Tasks && len(tasks) >= max(1, d.MinNodes) && len(tasks) <= d.MaxNodes && slices.Min(tasks) > 0 && slices.Max(tasks) <= d.maxPerNode()
}

// Capacity returns how many of the job's tasks fit in a node's free resources.
func (d *Division) Capacity(free Resources) int {
	if d.PerNode.FirstShortfall(free) != "" || d.MinMemory > max(0, free.Memory) {
		return 0
	}
	tasks, left := int64(d.maxPerNode()), free.Minus(d.PerNode)
	for name, amount := range d.PerTask.All() {
		if amount > 0 {
			tasks = min(tasks, left.Get(name)/amount)
		}
	}
	return int(max(0, tasks))
}

// Split divides the tasks among the fewest nodes, as evenly as their capacities allow. It returns the chosen indexes
// of capacities and the number of tasks for each. The required nodes come first, and then the others in descending
// order of tasks. Both results are nil if the tasks do not fit. nameOf returns the node of an index.
func (d *Division) Split(capacities []int, nameOf func(int) string) (chosen, tasks []int) {
	if chosen = d.chooseNodes(capacities, nameOf); chosen == nil {
		return nil, nil
	}
	largestFirst := make([]int, len(chosen))
	for i := range largestFirst {
		largestFirst[i] = i
	}
	slices.SortStableFunc(largestFirst, func(a, b int) int { return capacities[chosen[b]] - capacities[chosen[a]] })
	tasks, left := make([]int, len(chosen)), d.Tasks
	for i, position := range slices.Backward(largestFirst) {
		tasks[position] = min(capacities[chosen[position]], left/(i+1))
		left -= tasks[position]
	}
	return chosen, tasks
}

func (d *Division) requiredPositions() map[string]int {
	positions := make(map[string]int, len(d.Required))
	for i, name := range d.Required {
		positions[name] = i
	}
	return positions
}

func (d *Division) chooseNodes(capacities []int, nameOf func(int) string) []int {
	required, positions := len(d.Required), d.requiredPositions()
	order := slices.Repeat([]int{-1}, required)
	for i, capacity := range capacities {
		if capacity == 0 {
			continue
		}
		if position, isRequired := positions[nameOf(i)]; isRequired {
			order[position] = i
		} else {
			order = append(order, i)
		}
	}
	if slices.Contains(order[:required], -1) {
		return nil
	}
	slices.SortFunc(order[required:], func(a, b int) int { return cmp.Or(capacities[b]-capacities[a], a-b) })
	count, missing := 0, d.Tasks
	for ; missing > 0 || count < d.MinNodes; count++ {
		if count == min(len(order), d.MaxNodes) {
			return nil
		}
		missing -= capacities[order[count]]
	}
	if count > required { // The last node is the smallest that suffices, which leaves larger fragments for other jobs.
		rest := order[count-1:]
		firstBelow := func(capacity int) int {
			return sort.Search(len(rest), func(i int) bool { return capacities[rest[i]] < capacity })
		}
		smallest := capacities[rest[firstBelow(missing+capacities[rest[0]])-1]]
		rest[0] = rest[firstBelow(smallest+1)]
	}
	return order[:count]
}

// divided returns g with one slice for each element of tasks, or g itself if tasks is empty.
func (g *Group) divided(tasks []int) *Group {
	if len(tasks) == 0 {
		return g
	}
	out := *g
	out.Slices, out.Terms = make([]Slice, len(tasks)), g.Division.TermsOn(len(tasks), g.Terms)
	for i, needs := range g.Division.Needs(tasks) {
		out.Slices[i] = Slice{Name: JobSliceName(i), Needs: needs, Labels: g.Division.LabelsAt(i, g.Slices[0].Labels)}
	}
	return &out
}

// smallestSets returns slice sets such that a node is of use to g only if it suits one of them.
func smallestSets(g *Group) []sliceSet {
	if g.Division == nil {
		return sliceSetsOf(g)
	}
	return []sliceSet{{count: 1, needs: g.Division.needsOf(1), labels: g.Division.LabelsAt(AnyPosition, g.Slices[0].Labels)}}
}

// capacityOn is like Capacity, but allows an unlinked node only if it can run the whole job.
func (d *Division) capacityOn(n *node, free Resources) int {
	tasks := d.Capacity(free)
	if n.Unlinked && (tasks < d.Tasks || d.MinNodes > 1) {
		return 0
	}
	return tasks
}

// offersNow returns the nodes that have capacity for some of g's tasks now, and their total capacity.
func (w *workingState) offersNow(g *Group) (offers []offer, total int) {
	one := smallestSets(g)[0]
	w.eachFitting(g, &one, func(n *node) bool {
		tasks := g.Division.capacityOn(n, w.free(n))
		if h := w.draftOf(n).hold; h.overlaps(g.Terms.endTime(w.st.now)) {
			tasks = min(tasks, g.Division.capacityOn(n, h.spare))
		}
		offers, total = append(offers, offer{n, tasks}), total+tasks
		return true
	})
	return offers, total
}

// divide chooses a layout for g's tasks from the offers.
func (w *workingState) divide(g *Group, offers []offer) layout {
	capacities := make([]int, len(offers))
	ranked := offers
	if required := g.Division.requiredPositions(); len(required) > 0 { // Their switches must come first.
		ranked = slices.Clone(offers)
		for i, o := range offers {
			if _, isRequired := required[o.node.Name]; isRequired {
				ranked[i].size = g.Division.Tasks * len(offers)
			}
		}
	}
	return w.closest(g, ranked, g.Division.Tasks, func(within *nodeSet) layout {
		for i, o := range offers {
			capacities[i] = o.size * b2i(within.has(o.node))
		}
		chosen, tasks := g.Division.Split(capacities, func(i int) string { return offers[i].node.Name })
		if chosen == nil {
			return layout{}
		}
		if actual := g.divided(tasks); w.overLimit(actual) != nil || w.borrows(actual) && !w.borrows(g) {
			return layout{refusal: fmt.Sprintf("the job's tasks fit on %d nodes, but its memory, disk or GPUs on that many nodes would exceed a limit", len(tasks))}
		}
		found := layout{tasks: tasks}
		for _, i := range chosen {
			found.nodes = append(found.nodes, offers[i].node)
		}
		return found
	})
}
