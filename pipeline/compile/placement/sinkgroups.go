package placement

import (
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile/graph"
)

// maxGroupEntries limits the size of a sink group, because a publisher's order and its receipt must each fit in one
// message of slicechan.MaxPacket bytes. An entry is about 200 bytes.
const maxGroupEntries = 600

// groupPublishers merges the publishers of the streaming sinks that can share a transaction.
func (pl *placer) groupPublishers() {
	var merged []plan.Slice
	for _, sl := range pl.slices {
		if group := pl.groupFor(&sl, merged); group != nil {
			addPublisher(group, &sl)
		} else {
			merged = append(merged, sl)
		}
	}
	pl.slices = merged
}

// groupFor returns the publisher among earlier that can take over the work of sl, or nil if there is none.
func (pl *placer) groupFor(sl *plan.Slice, earlier []plan.Slice) *plan.Slice {
	b := pl.ByName[sl.Blocks[0]]
	if !sl.Publish || b.SinkGroup == "" || b.Gathers || b.WritesFiles { // These sinks do not publish each checkpoint.
		return nil
	}
	for i, group := range slices.Backward(earlier) {
		if !group.Publish || !canShareTransaction(pl.ByName[group.Blocks[0]], b) {
			continue
		}
		if pl.groupEntries(group.Blocks)+pl.groupEntries(sl.Blocks) <= maxGroupEntries {
			return &earlier[i]
		}
		pl.StreamingError(b, "too many sinks write to this database for one transaction, so %q and the sinks after it commit separately", b.Name).Warn().
			WithHint("use fewer sinks, or fewer slices in @parallel")
		break
	}
	return nil
}

func canShareTransaction(a, b *graph.Block) bool {
	return a.SinkGroup == b.SinkGroup && plan.Scheme(a.URI) == plan.Scheme(b.URI) && a.Auth() == b.Auth() &&
		slices.Equal(a.Requires.Labels, b.Requires.Labels) // There may be no node that matches two different sets.
}

// groupEntries counts two entries for each sink, and one for each slice that writes a part of it.
func (pl *placer) groupEntries(sinks []string) int {
	entries := 2 * len(sinks)
	for _, sl := range pl.slices {
		for _, name := range sl.Blocks {
			if !sl.Publish && slices.Contains(sinks, name) {
				entries++
			}
		}
	}
	return entries
}

func addPublisher(group, sl *plan.Slice) {
	group.Blocks = slices.Concat(group.Blocks, sl.Blocks)
	group.Requires.MilliCPU = max(group.Requires.MilliCPU, sl.Requires.MilliCPU)
	group.Requires.Memory = max(group.Requires.Memory, sl.Requires.Memory)
	if group.Affinity.Label != sl.Affinity.Label { // There may be no node that has both.
		group.Affinity.Label = ""
	}
	for _, secret := range sl.Secrets {
		if !slices.ContainsFunc(group.Secrets, func(x plan.Secret) bool { return graph.CompareSecrets(x, secret) == 0 }) {
			group.Secrets = append(slices.Clip(group.Secrets), secret)
		}
	}
}
