package admission

import (
	"slices"

	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/plan"
)

// What the blocks of a slice without memory= add to plan.DefaultMemory. The default leaves little room: a copy of
// TPC-H's lineitem to Parquet takes 49 MiB of it, and Q9 takes 50 MiB and twice the processor time that it takes with 256 MiB.
const (
	holderMemory = 64 << 20 // a step that keeps rows
	writerMemory = 64 << 20 // a sink that keeps a group of rows
	columnMemory = 2 << 20  // the pages of a column of the widest source; sources are read one after another
	workerMemory = 16 << 20 // each processor of cpu= beyond the first

	memoryStep = 32 << 20
	// mostMemory lets a node of 1 GiB hold the slice, also with a connector.
	mostMemory = 512 << 20
	// inputGrowth is how many times its size an input may take in memory.
	inputGrowth = 8
)

// What a slice without memory= gets in any case for its edges to and from the copies of steps.
const (
	queueMemory      = 16 << 20 // the frames that wait, which all edges share
	connectionMemory = 1 << 20  // the buffers of each edge
)

// addEdgeMemory adds that to the slices of a run.
func addEdgeMemory(s *model.Spec, p *plan.Plan) {
	edges := map[string]int64{}
	for _, e := range s.Edges {
		if p.Edges[e.ID].Spread != "" {
			edges[e.From]++
			edges[e.To]++
		}
	}
	for i, sl := range p.Slices {
		if n := edges[sl.Name]; n > 0 && sl.Requires.Memory == 0 {
			s.Slices[i].Needs.Memory += queueMemory + n*connectionMemory
		}
	}
}

// ExtraMemory returns the bytes that a slice needs beyond plan.DefaultMemory if its inputs are large. That is 0 if the
// pipeline states the slice's memory.
func ExtraMemory(p *plan.Plan, sl *plan.Slice) int64 {
	if sl.Requires.Memory > 0 || sl.Apart() {
		return 0
	}
	extra, columns := max(sl.Requires.MilliCPU-1, 0)/1000*workerMemory, 0
	for _, name := range sl.Blocks {
		switch b := p.Find(name); {
		case b.Requires.Memory > 0: // it states the default, or it would be in another slice
			return 0
		case b.Step != nil && (b.Step.Kind == plan.StepJoin || b.Step.Gathers() && b.Step.Kind != plan.StepLimit):
			extra += holderMemory
		case b.Format != "parquet" && b.Format != "arrow":
		case b.Kind == plan.KindSink:
			extra += writerMemory
		default:
			columns = max(columns, len(p.Schemas[b.Out].Fields))
		}
	}
	extra += int64(columns) * columnMemory
	return min((extra+memoryStep-1)/memoryStep*memoryStep, mostMemory-plan.DefaultMemory)
}

// MemoryChoices returns a run with all of its extra memory, with less and less of it, and last s itself.
func MemoryChoices(s *model.Spec, p *plan.Plan) (choices []*model.Spec) {
	most := int64(mostMemory)
	if len(s.Connected) == 0 { // otherwise the size is not known
		most = 0
		for _, in := range s.Inputs {
			most += min(in.Size, mostMemory) * inputGrowth
		}
	}
	// The program of a model may need what is left of the node or the quota.
	if slices.ContainsFunc(s.Slices, func(sl model.SliceSpec) bool { return len(sl.Providers) > 0 }) {
		most = 0
	}
	for share := int64(1); most >= memoryStep && share <= 8; share *= 2 {
		more, grown := *s, false
		more.Slices = slices.Clone(s.Slices)
		for i := range p.Slices {
			extra := min(ExtraMemory(p, &p.Slices[i]), most) / share / memoryStep * memoryStep
			more.Slices[i].Needs.Memory += extra
			grown = grown || extra > 0
		}
		if grown {
			choices = append(choices, &more)
		}
	}
	return append(choices, s)
}
