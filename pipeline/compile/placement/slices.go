package placement

import (
	"fmt"
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/pipeline/compile/graph"
)

func (pl *placer) makeSlices(group map[*graph.Block]*graph.Block) {
	slicesOf := map[string][]int{} // slice indexes of each block, including all copies in order
	index := map[*graph.Block]int{}
	for _, b := range pl.OrderedBlocks() {
		if isShared(b) {
			continue
		}
		g := group[b]
		i, ok := index[g]
		if !ok {
			i = len(pl.slices)
			index[g] = i
			stepSecrets := slicesx.Without(b.Secrets, func(x plan.Secret) bool { return x.Auth })
			for n := range max(b.Copies, 1) {
				pl.slices = append(pl.slices, plan.Slice{Requires: b.Requires, Affinity: b.Affinity, Secrets: slices.Clone(stepSecrets), Copies: b.Copies, Copy: n})
			}
		}
		for n := range max(b.Copies, 1) {
			sl := &pl.slices[i+n]
			sl.Secrets = withConnectorSecrets(sl.Secrets, b)
			sl.Blocks = append(sl.Blocks, b.Name)
			slicesOf[b.Name] = append(slicesOf[b.Name], i+n)
		}
	}
	inputsOf := map[string][]string{}
	for _, e := range pl.Edges {
		inputsOf[e.To] = append(inputsOf[e.To], e.From)
	}
	// Only slices with a block that requested GPUs keep them. A block that the compiler added may have inherited
	// the request, and must not reserve more GPUs.
	for i := range pl.slices {
		if sl := &pl.slices[i]; !slices.ContainsFunc(sl.Blocks, func(name string) bool { return pl.ByName[name].UsesGPUs }) {
			sl.Requires.GPUs, sl.Requires.GPUType = 0, ""
		}
	}
	// Add each shared block to every slice that feeds it. A dead-letter output may be fed by a sink.
	for _, b := range pl.OrderedBlocks() {
		if !isShared(b) {
			continue
		}
		var in []int
		for _, from := range inputsOf[b.Name] {
			in = append(in, slicesOf[from]...)
		}
		slices.Sort(in)
		slicesOf[b.Name] = slices.Compact(in)
		for _, i := range slicesOf[b.Name] {
			pl.slices[i].Blocks = append(pl.slices[i].Blocks, b.Name)
			pl.slices[i].Secrets = withConnectorSecrets(pl.slices[i].Secrets, b)
		}
	}
	pl.nameSlices()
	for i := range pl.slices {
		for j, name := range pl.slices[i].Affinity.ColocateWith {
			if o := slicesOf[name]; len(o) > 0 {
				pl.slices[i].Affinity.ColocateWith = slices.Clone(pl.slices[i].Affinity.ColocateWith)
				pl.slices[i].Affinity.ColocateWith[j] = pl.slices[o[0]].Name
			}
		}
	}
	for i := range pl.Edges {
		e := &pl.Edges[i]
		if from, to := slicesOf[e.From], slicesOf[e.To]; len(from) > 0 && len(to) > 0 {
			_, sameSlice := slices.BinarySearch(to, from[0])
			e.Remote = !sameSlice
		}
		if e.Remote {
			e.Spread, e.Partial = pl.spreadOf(e), pl.isPartialEdge(e)
		}
	}
}

// withConnectorSecrets adds the secret that a block's connector needs in the block's own slice. The connector of a sink
// runs only in the publishing slice, unless the sink is staged.
func withConnectorSecrets(secrets []plan.Secret, b *graph.Block) []plan.Secret {
	if b.Kind == plan.KindSink && !b.IsStaged() {
		return secrets
	}
	for _, x := range b.Secrets {
		if x.Auth && !slices.ContainsFunc(secrets, func(y plan.Secret) bool { return graph.CompareSecrets(x, y) == 0 }) {
			secrets = append(secrets, x)
		}
	}
	return secrets
}

// nameSlices names each slice after its first step or, if it has none, its first block.
func (pl *placer) nameSlices() {
	used := map[string]bool{}
	for i := range pl.slices {
		sl := &pl.slices[i]
		name := sl.Blocks[0]
		for _, b := range sl.Blocks {
			if x := pl.ByName[b]; x.Kind == plan.KindStep && !x.IsPort() && !x.Properties().Auxiliary && (!x.IsCounter || pl.Stream == nil) {
				name = b
				break
			}
		}
		base := graph.Slug(name)
		if sl.Copy > 0 {
			sl.Name = plan.CopyName(pl.slices[i-sl.Copy].Name, sl.Copy, sl.Copies)
			used[sl.Name] = true
			continue
		}
		sl.Name = base
		for n := 2; used[sl.Name] || slices.ContainsFunc(pl.slices[i+1:i+max(sl.Copies, 1)], func(x plan.Slice) bool { return used[plan.CopyName(sl.Name, x.Copy, x.Copies)] }); n++ {
			sl.Name = fmt.Sprintf("%s-%d", base, n)
		}
		used[sl.Name] = true
	}
}
