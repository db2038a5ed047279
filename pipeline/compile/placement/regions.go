package placement

import (
	"fmt"
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile/graph"
)

// makeRegions groups slices into regions, which are the connected components of the graph of remote edges.
func (pl *placer) makeRegions() {
	slicesOf := map[string][]int{}
	for i, sl := range pl.slices {
		for _, b := range sl.Blocks {
			if !isShared(pl.ByName[b]) {
				slicesOf[b] = append(slicesOf[b], i)
			}
		}
	}
	root := make([]int, len(pl.slices))
	for i := range root {
		root[i] = i
	}
	var find func(int) int
	find = func(i int) int {
		if root[i] != i {
			root[i] = find(root[i])
		}
		return root[i]
	}
	for _, e := range pl.Edges {
		if !e.Remote {
			continue
		}
		for _, i := range slices.Concat(slicesOf[e.From], slicesOf[e.To]) {
			a, b := find(slicesOf[e.From][0]), find(i)
			root[max(a, b)] = min(a, b)
		}
	}
	region := map[int]int{}
	for i := range pl.slices {
		r := find(i)
		id, ok := region[r]
		if !ok {
			id = len(pl.regions)
			region[r] = id
			pl.regions = append(pl.regions, plan.Region{ID: id})
		}
		pl.slices[i].Region = id
		pl.regions[id].Slices = append(pl.regions[id].Slices, pl.slices[i].Name)
	}
	for _, b := range pl.OrderedBlocks() {
		switch {
		case b.Connector == nil:
		case b.Kind == plan.KindSink:
			requires := b.Requires
			// A publisher has no time limit, because it would only be restarted on reaching it. It needs no disk, because
			// it writes no files.
			requires.TimeSec, requires.Disk = 0, 0
			requires.GPUs, requires.GPUType = 0, ""
			pl.addConnectorSlice("publish-", b, plan.Slice{Publish: true, Requires: requires})
		case b.Copies > 1 || b.Connector.Resume || b.IsTable: // Every attempt then reads the snapshot that the lineage names.
			pl.addConnectorSlice("list-", b, plan.Slice{List: true})
		}
	}
}

// addConnectorSlice adds a listing or publishing slice for a block with a connector. The slice gets its own region.
func (pl *placer) addConnectorSlice(prefix string, b *graph.Block, sl plan.Slice) {
	base := prefix + graph.Slug(b.Name)
	sl.Name = base
	for n := 2; slices.ContainsFunc(pl.slices, func(x plan.Slice) bool { return x.Name == sl.Name }); n++ {
		sl.Name = fmt.Sprintf("%s-%d", base, n)
	}
	sl.Affinity.Label = b.Affinity.Label
	sl.Blocks, sl.Secrets, sl.Region = []string{b.Name}, b.Secrets, len(pl.regions)
	pl.slices = append(pl.slices, sl)
	pl.regions = append(pl.regions, plan.Region{ID: sl.Region, Slices: []string{sl.Name}})
}

// mergeStreamingRegions puts all slices of a streaming run, except the publishers, into one region, so that they
// fail and restart together. It also removes two kinds of slice that are not needed:
//
//   - Listing slices, unless the source is bounded and has several copies.
//   - The publishers of at-least-once sinks. Their connector runs in the slice that produces the rows.
func (pl *placer) mergeStreamingRegions() {
	if pl.Stream == nil {
		return
	}
	pl.slices = slices.DeleteFunc(pl.slices, func(sl plan.Slice) bool {
		b := pl.ByName[sl.Blocks[0]]
		return sl.List && (b.IsStreaming() || b.Copies < 2) || sl.Publish && b.Flow.AtLeastOnce
	})
	pl.groupPublishers()
	pl.regions = []plan.Region{{}}
	for i := range pl.slices {
		sl := &pl.slices[i]
		sl.Region = 0
		if sl.IsAuxiliary() {
			sl.Region, pl.regions = len(pl.regions), append(pl.regions, plan.Region{ID: len(pl.regions)})
		}
		pl.regions[sl.Region].Slices = append(pl.regions[sl.Region].Slices, sl.Name)
		for _, name := range sl.Blocks {
			if b := pl.ByName[name]; b.IsStreaming() && b.Flow.AtLeastOnce {
				sl.Secrets = append(slices.Clip(sl.Secrets), b.Secrets...)
			}
		}
	}
}
