package placement

import (
	"cmp"
	"slices"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/scheduler"
	"github.com/runink/runink/internal/feature"
	"github.com/runink/runink/internal/plan"
)

// A resized region waits in the Queue with the memory that it was submitted with, so it never waits longer than it
// would have without resizing. Before a pass, it is given the largest size that fits at that moment. If the pass
// does not place it, because other groups came first, it gets its original memory back and another pass follows.
//
// Once an attempt has run out of memory, the original memory is known to be too little. The region then waits for more.

// memoryStep is the granularity of a resized slice's memory.
const memoryStep = 32 << 20

// enlarge gives each waiting resized region the best size that fits now.
func (p *placer) enlarge(v barn.View) error {
	shrunk := p.shrunk
	if p.resizeDue, p.shrunk = false, false; shrunk {
		return nil
	}
	p.leastMemory = map[regionKey]int64{}
	for k := range p.sizes {
		spec, st, err := p.cfg.Tables.Run(v, "resize run", k.run)
		if err != nil {
			return err
		}
		choices, err := p.sizeChoices(v, spec, st.Scaling)
		if err != nil {
			return err
		}
		best := slices.IndexFunc(choices, func(size model.Size) bool {
			placed, _ := scheduler.Place(p.st, []scheduler.Group{groupOf(spec.Resized(size), k.region)})
			return len(placed) > 0
		})
		if best < 0 {
			best = len(choices) - 1
		}
		p.leastMemory[k] = choices[len(choices)-1].Memory
		if err := p.resize(v, spec, k, choices[best]); err != nil {
			return err
		}
	}
	return nil
}

// shrink returns the resized regions that are still waiting to their least memory.
func (p *placer) shrink(v barn.View) error {
	for k, size := range p.sizes {
		spec, err := p.cfg.Tables.Spec(v, k.run)
		if err != nil {
			return err
		}
		if least := p.leastMemory[k]; size.Memory > least {
			size.Memory, p.resizeDue, p.shrunk = least, true, true
			if err := p.resize(v, spec, k, size); err != nil {
				return err
			}
		}
	}
	return nil
}

// isEnlarged reports whether a run is waiting with more than its least memory. It must not preempt others then.
func (p *placer) isEnlarged(v barn.View, run string) bool {
	spec, err := p.cfg.Tables.Spec(v, run)
	if err != nil || spec.Scaling == nil { // the caller reports the error when it reads the run
		return false
	}
	k := regionKey{run, spec.ScalingRegion()}
	return p.sizes[k].Memory > p.leastMemory[k]
}

func (p *placer) resize(v barn.View, spec *model.Spec, k regionKey, size model.Size) error {
	if p.sizes[k] == size {
		return nil
	}
	p.sizes[k] = size
	return p.queue(v, spec.Resized(size), k.region)
}

// After running out of memory, a slice gets between minGrowth and maxGrowth times as much.
const (
	minGrowth = 2
	maxGrowth = 8
)

// sizeChoices returns the possible sizes of a resized region, best first.
func (p *placer) sizeChoices(v barn.View, spec *model.Spec, scaling *model.Scaling) ([]model.Size, error) {
	quota, _, err := p.cfg.Directory.Herd(v, spec.Herd)
	if err != nil {
		return nil, err
	}
	sizer := sizer{spec: spec, scaling: scaling, quota: quota.Memory}
	all, helpers, canDivide := p.nodesFor(spec)
	hasSurvivors := len(helpers) > 0 && p.dividedRuns()[spec.ID] // Only a coordinator can adopt their work.
	var largest nodeRoom
	if len(all) > 0 {
		largest = all[len(all)-1]
	}
	switch {
	case scaling.Unsplittable != "":
		return sizer.choices(largest, scaling.Unsplittable), nil
	case !canDivide && !hasSurvivors:
		return sizer.choices(largest, "fewer than two nodes meet its requirements and support workers"), nil
	}
	choices := sizer.choices(helpers[(len(helpers)-1)/2], "") // Workers have the coordinator's size, so it must suit most nodes.
	if scaling.Exhausted > 0 || hasSurvivors {
		return choices, nil
	}
	return append(choices, sizer.choices(largest, "no node that supports workers had capacity for it")...), nil
}

// nodeRoom describes a node that suits a resized region.
type nodeRoom struct {
	capacity, allocatable int64 // memory
	processes             int64 // that it should run if the region is divided
}

// nodesFor returns the nodes that could run a slice of a resized region, and those of them that support workers, in
// the order of their memory. canDivide is true if the latter have room for a worker.
func (p *placer) nodesFor(spec *model.Spec) (all, helpers []nodeRoom, canDivide bool) {
	for name, ns := range p.nodes {
		room := nodeRoom{capacity: ns.Capacity.Memory, allocatable: ns.Allocatable().Memory}
		most := 0
		for _, slice := range spec.Scaling.Slices {
			n := spec.ProcessesOn(slice, name, &ns, cmp.Or(spec.Scaling.Pools[slice].Size, plan.MaxGPUs))
			most = max(most, n)
			if size := spec.Scaling.Pools[slice].Size; size > 0 {
				n = min(n, (size-1)/len(p.nodes)+1)
			}
			room.processes += int64(max(n, 1))
		}
		if !p.members[name].Worker || most == 0 {
			continue
		}
		all = append(all, room)
		if scheduler.HasLabel(ns.AllLabels(name), feature.NodeWorkers) {
			helpers = append(helpers, room)
			canDivide = canDivide || most > 1 || len(helpers) > 1
		}
	}
	byMemory := func(a, b nodeRoom) int {
		return cmp.Or(cmp.Compare(a.capacity, b.capacity), cmp.Compare(a.allocatable, b.allocatable), cmp.Compare(a.processes, b.processes))
	}
	slices.SortFunc(all, byMemory)
	slices.SortFunc(helpers, byMemory)
	return all, helpers, canDivide
}

// sizer computes the sizes of a resized region.
type sizer struct {
	spec    *model.Spec
	scaling *model.Scaling
	quota   int64 // the herd's memory, or 0
}

// choices returns the sizes for one kind of node, largest first.
func (s sizer) choices(node nodeRoom, singleReason string) (choices []model.Size) {
	least, most := s.spec.OriginalMemory(), s.spec.OriginalMemory()
	switch {
	case len(s.spec.Scaling.FixedMemory) == len(s.spec.Scaling.Slices):
	case s.scaling.Exhausted > 0:
		least, most = s.afterExhaustion(node)
	case singleReason == "":
		most = s.forInput(node, node.processes)
	default:
		most = s.forInput(node, int64(len(s.spec.Scaling.Slices)))
	}
	for extra := most - least; extra >= memoryStep; extra /= 2 {
		choices = append(choices, model.Size{Memory: least + extra/memoryStep*memoryStep, SingleReason: singleReason})
	}
	return append(choices, model.Size{Memory: least, SingleReason: singleReason})
}

// forInput adds the size of the input to the original memory. The given number of processes get at most half of a
// node and half of the quota.
func (s sizer) forInput(node nodeRoom, processes int64) int64 {
	limit := min(node.capacity, cmp.Or(s.quota, node.capacity)) / 2 / processes
	return min(s.spec.OriginalMemory()+s.scaling.InputBytes, limit)
}

// afterExhaustion returns the range of memory for a retry. The region's slices may take a whole node if it is idle,
// but they wait for at most half of what they leave free of it.
func (s sizer) afterExhaustion(node nodeRoom) (least, most int64) {
	names, original := s.spec.Scaling.Slices, s.spec.OriginalMemory()
	spare := min(node.allocatable, cmp.Or(s.quota, node.allocatable))
	for _, name := range names {
		spare -= s.spec.Slice(name).Needs.Memory
	}
	spare = max(spare, 0) / int64(len(names)-len(s.spec.Scaling.FixedMemory))
	return max(min(minGrowth*s.scaling.Exhausted, original+spare/2), original), min(maxGrowth*s.scaling.Exhausted, original+spare)
}
