package placement

import (
	"reflect"
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/pipeline/compile/graph"
)

// placer holds the state for placing the blocks of one graph.
type placer struct {
	*graph.Graph
	slices  []plan.Slice
	regions []plan.Region
}

// Place returns the slices and regions for a routed graph that has no errors. It adds the steps that @parallel needs
// to g, and marks the edges between slices. Problems are reported to g.Diags.
func Place(g *graph.Graph) ([]plan.Slice, []plan.Region) {
	pl := &placer{Graph: g}
	pl.placeBlocks()
	pl.mergeStreamingRegions()
	return pl.slices, pl.regions
}

// isShared reports whether a block runs in every slice that feeds it.
func isShared(b *graph.Block) bool { return b.Kind.Shared() && !b.OwnPlacement }

// canShareSlice reports whether two blocks may run in the same slice.
func (pl *placer) canShareSlice(a, b *graph.Block) bool {
	return withDefaults(a.Requires).equal(withDefaults(b.Requires)) && reflect.DeepEqual(a.Affinity, b.Affinity) && slices.Equal(a.Egress, b.Egress) &&
		reflect.DeepEqual(a.Metrics, b.Metrics) && canSharePool(a, b) &&
		!a.Properties().Isolated && !b.Properties().Isolated &&
		len(a.Audiences)+len(b.Audiences) == 0 && // a token identifies a single step, so a step with @token shares its slice with no other step
		(!pl.HasGoSteps || a.ConnectorAudience() == b.ConnectorAudience()) && // Go code could request a connector's token.
		slices.EqualFunc(pl.isolatedSecrets(a), pl.isolatedSecrets(b), func(x, y plan.Secret) bool { return graph.CompareSecrets(x, y) == 0 })
}

// isolatedSecrets returns the secrets of b that affect fusion: two blocks can share a slice only if these secrets
// are identical. Connector secrets are included only if the pipeline has Go steps, which could read them from
// process memory.
func (pl *placer) isolatedSecrets(b *graph.Block) []plan.Secret {
	if pl.HasGoSteps {
		return b.Secrets
	}
	return slicesx.Without(b.Secrets, func(x plan.Secret) bool { return x.Auth })
}

type effectiveRequires plan.Requires

func withDefaults(r plan.Requires) effectiveRequires {
	if r.MilliCPU == 0 {
		r.MilliCPU = plan.DefaultMilliCPU
	}
	if r.Memory == 0 {
		r.Memory = plan.DefaultMemory
	}
	return effectiveRequires(r)
}

func (r effectiveRequires) equal(o effectiveRequires) bool { return reflect.DeepEqual(r, o) }

// placeBlocks fuses blocks into slices and groups slices into regions.
//
// Fusion is greedy and follows the order of the edges, so the result does not depend on map iteration order. Two
// groups are merged if they share an edge and have equal requirements. They are not merged if another path between
// them goes through a third group, because that would create a cycle of slices.
func (pl *placer) placeBlocks() {
	pl.replaceCopiesWithWorkers()
	pl.placeStagedSinks()
	pl.planParallelSteps()
	pl.propagateCopies()
	g := pl.fuse()
	for pl.separateWholeFileSinks(g) || pl.gatherUnfusedSteps(g) {
		pl.propagateCopies()
		g = pl.fuse()
	}
	group := map[*graph.Block]*graph.Block{}
	for i, b := range pl.Blocks {
		group[b] = pl.Blocks[g.find(i)]
	}
	pl.addJoinFilters(group)
	pl.makeSlices(group)
	pl.checkRowOrder()
	pl.makeRegions()
}

func (pl *placer) fuse() *groups {
	g := newGroups(pl.Blocks)
	pl.fuseFeeds(g)
	links := pl.links()
	for _, l := range links {
		g.addEdge(g.index[l.from], g.index[l.to], l.spread)
	}
	pl.fuseLoops(g)
	for _, l := range links {
		a, b := g.find(g.index[l.from]), g.find(g.index[l.to])
		if a != b && pl.Blocks[a].Copies == pl.Blocks[b].Copies && pl.canShareSlice(pl.Blocks[a], pl.Blocks[b]) && !g.hasIndirectPath(a, b) {
			g.union(a, b)
		}
	}
	return g
}

// fuseLoops puts the blocks of each recursive query into one group. No path leaves such a group and returns to it.
func (pl *placer) fuseLoops(g *groups) {
	for end, b := range pl.Blocks {
		for _, inside := range b.Loop {
			if x, y := g.find(end), g.find(g.index[inside]); x != y {
				g.union(x, y)
			}
		}
	}
}

// separateWholeFileSinks gives a sink its own slice if several slices feed it and its format needs a single writer.
// It reports whether it changed any sink; if so, fusion must be repeated.
func (pl *placer) separateWholeFileSinks(g *groups) bool {
	found := false
	for _, b := range pl.Blocks {
		if !b.NeedsSingleWriter() || !isShared(b) {
			continue
		}
		feedingGroups, fedByCopies := map[int]bool{}, false
		for _, e := range pl.Edges {
			if e.To == b.Name {
				feedingGroups[g.find(g.index[pl.ByName[e.From]])] = true
				fedByCopies = fedByCopies || pl.ByName[e.From].Copies > 1
			}
		}
		if fedByCopies || len(feedingGroups) > 1 {
			b.OwnPlacement, found = true, true
		}
	}
	return found
}

// link is an edge between two blocks that are not shared.
type link struct {
	from, to *graph.Block
	spread   bool
}

func (pl *placer) links() []link {
	var out []link
	for _, e := range pl.Edges {
		a, b := pl.ByName[e.From], pl.ByName[e.To]
		if !isShared(a) && !isShared(b) {
			out = append(out, link{a, b, pl.spreadOf(&e) != ""})
		}
	}
	return out
}
