package scheduler

import (
	"cmp"
	"fmt"
	"slices"
	"sort"
)

// Division describes a job whose tasks may be divided among nodes in any way. The job's slices are then only its
// preferred layout. If they do not fit, the job gets the fewest nodes that have capacity for its tasks.
//
// The job's total CPUs and GPUs are the same in every layout. Its total memory and disk may grow with the node count.
type Division struct {
	Tasks     int       `json:"tasks"`
	MinNodes  int       `json:"min_nodes"` // at least 1, and at most Tasks
	MaxNodes  int       `json:"max_nodes"`
	PerTask   Resources `json:"per_task"`
	PerNode   Resources `json:"per_node,omitzero"`
	MinMemory int64     `json:"min_memory,omitempty"` // on each node
	Licences  Named     `json:"licences,omitempty"`   // charged to the first slice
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

// Allows reports whether the job may run with these numbers of tasks on its nodes. d may be nil.
func (d *Division) Allows(tasks []int) bool {
	sum := 0
	for _, count := range tasks {
		sum += count
	}
	return d != nil && sum == d.Tasks && len(tasks) >= max(1, d.MinNodes) && len(tasks) <= d.MaxNodes && slices.Min(tasks) > 0
}

// Capacity returns how many of the job's tasks fit in a node's free resources.
func (d *Division) Capacity(free Resources) int {
	if d.PerNode.FirstShortfall(free) != "" || d.MinMemory > max(0, free.Memory) {
		return 0
	}
	tasks, left := int64(d.Tasks), free.Minus(d.PerNode)
	for name, amount := range d.PerTask.All() {
		if amount > 0 {
			tasks = min(tasks, left.Get(name)/amount)
		}
	}
	return int(max(0, tasks))
}

// Split divides the tasks among the fewest nodes, as evenly as their capacities allow. It returns the chosen indexes
// of capacities and the number of tasks for each, in descending order of tasks. Both are nil if the tasks do not fit.
func (d *Division) Split(capacities []int) (chosen, tasks []int) {
	var order []int
	for i, capacity := range capacities {
		if capacity > 0 {
			order = append(order, i)
		}
	}
	slices.SortFunc(order, func(a, b int) int { return cmp.Or(capacities[b]-capacities[a], a-b) })
	count, missing := 0, d.Tasks
	for ; missing > 0 || count < d.MinNodes; count++ {
		if count == min(len(order), d.MaxNodes) {
			return nil, nil
		}
		missing -= capacities[order[count]]
	}
	// The last node is the smallest that suffices, which leaves larger fragments for other jobs.
	rest := order[count-1:]
	firstBelow := func(capacity int) int {
		return sort.Search(len(rest), func(i int) bool { return capacities[rest[i]] < capacity })
	}
	smallest := capacities[rest[firstBelow(missing+capacities[rest[0]])-1]]
	rest[0] = rest[firstBelow(smallest+1)]

	chosen, tasks = order[:count], make([]int, count)
	left := d.Tasks
	for i, at := range slices.Backward(chosen) {
		tasks[i] = min(capacities[at], left/(i+1))
		left -= tasks[i]
	}
	return chosen, tasks
}

// divided returns g with one slice for each element of tasks, or g itself if tasks is empty.
func (g *Group) divided(tasks []int) *Group {
	if len(tasks) == 0 {
		return g
	}
	out := *g
	out.Slices = make([]Slice, len(tasks))
	for i, needs := range g.Division.Needs(tasks) {
		out.Slices[i] = Slice{Name: JobSliceName(i), Needs: needs, Labels: g.Slices[0].Labels}
	}
	return &out
}

// smallestSets returns slice sets such that a node is of use to g only if it suits one of them.
func smallestSets(g *Group) []sliceSet {
	if g.Division == nil {
		return sliceSetsOf(g)
	}
	return []sliceSet{{count: 1, needs: g.Division.needsOf(1), labels: g.Slices[0].Labels}}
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
	return w.closest(g, offers, g.Division.Tasks, func(within *nodeSet) layout {
		for i, o := range offers {
			capacities[i] = o.size * b2i(within.has(o.node))
		}
		chosen, tasks := g.Division.Split(capacities)
		if chosen == nil {
			return layout{}
		}
		if actual := g.divided(tasks); w.overLimit(actual) != nil || w.borrows(actual) && !w.borrows(g) {
			return layout{refusal: fmt.Sprintf("the job's tasks fit on %d nodes, but its memory or disk on that many nodes would exceed a limit", len(tasks))}
		}
		found := layout{tasks: tasks}
		for _, i := range chosen {
			found.nodes = append(found.nodes, offers[i].node)
		}
		return found
	})
}
