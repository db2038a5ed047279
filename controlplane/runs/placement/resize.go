package placement

import (
	"cmp"
	"slices"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/scheduler"
	"github.com/runink/runink/internal/feature"
)

// A resized region waits in the Queue with the memory that it was submitted with, so it never waits longer than it
// would have without resizing. Before a pass, it is given the largest size that fits at that moment. If the pass
// does not place it, because other groups came first, it gets its original memory back and another pass follows.

// memoryStep is the granularity of a resized slice's memory.
const memoryStep = 32 << 20

// enlarge gives each waiting resized region the best size that fits now.
func (p *placer) enlarge(v barn.View) error {
	shrunk := p.shrunk
	if p.resizeDue, p.shrunk = false, false; shrunk {
		return nil
	}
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
		p.resize(spec, k, choices[best])
	}
	return nil
}

// shrink returns the resized regions that are still waiting to their original memory.
func (p *placer) shrink(v barn.View) error {
	for k, size := range p.sizes {
		spec, err := p.cfg.Tables.Spec(v, k.run)
		if err != nil {
			return err
		}
		if original := spec.OriginalMemory(); size.Memory > original {
			size.Memory, p.resizeDue, p.shrunk = original, true, true
			p.resize(spec, k, size)
		}
	}
	return nil
}

// isEnlarged reports whether a run is waiting with more than its original memory. It must not preempt others then.
func (p *placer) isEnlarged(v barn.View, run string) bool {
	spec, err := p.cfg.Tables.Spec(v, run)
	if err != nil || spec.Scaling == nil { // the caller reports the error when it reads the run
		return false
	}
	return p.sizes[regionKey{run, spec.ScalingRegion()}].Memory > spec.OriginalMemory()
}

func (p *placer) resize(spec *model.Spec, k regionKey, size model.Size) {
	if p.sizes[k] != size {
		p.sizes[k] = size
		p.waiting.add(cmp.Or(spec.Eligible, spec.Submitted).UnixNano(), groupOf(spec.Resized(size), k.region), spec.Independent())
	}
}

// sizeChoices returns the possible sizes of a resized region, best first. The last is undivided, with its original
// memory. The best adds the size of the input to that memory, up to half of a node and half of the herd's quota for
// all its slices together.
func (p *placer) sizeChoices(v barn.View, spec *model.Spec, scaling *model.Scaling) (choices []model.Size, err error) {
	names, original := spec.Scaling.Slices, spec.OriginalMemory()
	quota, _, err := p.cfg.Directory.Herd(v, spec.Herd)
	add := func(nodeMemory int64, singleReason string) {
		limit := min(nodeMemory, cmp.Or(quota.Memory, nodeMemory)) / 2 / int64(len(names))
		extra := min(scaling.InputBytes, limit-original)
		for ; extra >= memoryStep && len(spec.Scaling.FixedMemory) < len(names); extra /= 2 {
			choices = append(choices, model.Size{Memory: original + extra/memoryStep*memoryStep, SingleReason: singleReason})
		}
		choices = append(choices, model.Size{Memory: original, SingleReason: singleReason})
	}
	var largest int64
	var helpers []int64 // memory of the nodes that could run a coordinator or a worker
	for name, ns := range p.nodes {
		labels := ns.AllLabels(name)
		suits := func(slice string) bool {
			sl := spec.Slice(slice)
			return sl.Needs.FirstShortfall(ns.Allocatable()) == "" && !slices.ContainsFunc(sl.NodeLabels(), func(l string) bool { return !scheduler.HasLabel(labels, l) })
		}
		if !p.members[name].Worker || ns.IsDraining() || ns.State == model.NodeLost || !slices.ContainsFunc(names, suits) {
			continue
		}
		largest = max(largest, ns.Capacity.Memory)
		if scheduler.HasLabel(labels, feature.NodeWorkers) {
			helpers = append(helpers, ns.Capacity.Memory)
		}
	}
	switch {
	case scaling.Unsplittable != "":
		add(largest, scaling.Unsplittable)
	case !slices.ContainsFunc(names, func(slice string) bool { return spec.Slice(slice).Needs.Named.Get(model.GPU) == 0 }):
		add(largest, "it uses a GPU")
	case len(helpers) < 2:
		add(largest, "fewer than two nodes meet its requirements and support workers")
	default:
		slices.Sort(helpers)
		add(helpers[(len(helpers)-1)/2], "") // workers have the coordinator's size, so it must suit most nodes
		add(largest, "no node that supports workers had capacity for it")
	}
	return choices, err
}
