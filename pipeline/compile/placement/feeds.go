package placement

import (
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile/graph"
)

// fuseFeeds puts the sources that read the same log into one group, where one connector can serve them all. It runs
// before any other fusion, when no group has an input and so no cycle can arise.
func (pl *placer) fuseFeeds(g *groups) {
	for i, b := range pl.Blocks {
		if b.SharedLog() == "" {
			continue
		}
		if first := slices.IndexFunc(pl.Blocks[:i], func(o *graph.Block) bool {
			return o.SharedLog() == b.SharedLog() && o.Copies == b.Copies && pl.canShareSlice(o, b)
		}); first >= 0 {
			g.union(g.find(first), i)
		}
	}
}

// checkSharedFeed rejects a changelog source that cannot share the feed of an earlier one of the same database.
func checkSharedFeed(g *graph.Graph, p *plan.Plan, b *graph.Block) {
	sameDatabase := func(o *graph.Block) bool { return o.SharedLog() != "" && o.Flow.Changelog && o.Feed.Log == b.Feed.Log }
	if !sameDatabase(b) {
		return
	}
	first := g.Blocks[slices.IndexFunc(g.Blocks, sameDatabase)]
	if first.SharedLog() != b.SharedLog() || !p.InSameSlice(&first.Block, &b.Block) {
		g.StreamingError(b, "sources %s and %s cannot share a connection to their database, so results would show parts of transactions", first.Name, b.Name).
			WithHint("give both sources the same user, TLS settings, @secret, @requires, @affinity and @parallel, or give a Kafka source transactions=split")
	}
}
