package admission

import (
	"slices"

	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/plan"
)

// Extra memory for particular kinds of block. It is added to plan.DefaultMemory if a slice does not specify memory=.
// The default alone is barely enough: copying TPC-H's lineitem table to Parquet uses 49 MiB. TPC-H Q9 uses 50 MiB,
// and takes twice as much CPU time as it does with 256 MiB.
const (
	bufferingStepMemory = 64 << 20 // per step that buffers rows
	writerMemory        = 64 << 20 // per sink that buffers a row group
	columnMemory        = 2 << 20  // per column of the widest source, for its pages; sources are read sequentially
	workerMemory        = 16 << 20 // per CPU in cpu= beyond the first

	memoryStep = 32 << 20
	// maxDefaultMemory limits the memory of a slice that does not specify memory=, so that the slice fits on a 1 GiB
	// node even with a connector.
	maxDefaultMemory = 512 << 20
	// inputGrowth is the assumed maximum ratio of an input's in-memory size to its file size.
	inputGrowth = 8
)

// Extra memory for the edges to and from the copies of parallel steps. It is always added to a slice that does not
// specify memory=.
const (
	queueMemory      = 16 << 20  // for queued frames, shared by all channels
	channelMemory    = 256 << 10 // per channel, for the frames that wait for its reader
	connectionMemory = 1 << 20   // per channel of a pairwise plan, which also has the buffers of a connection
)

// addEdgeMemory adds queueMemory and the memory for its channels to each slice that has an edge to or from a copy of
// a parallel step.
func addEdgeMemory(s *model.Spec, p *plan.Plan) {
	channels, each := map[string]int64{}, int64(channelMemory) // by slice or, in a linked run, by first copy
	if !s.Linked {
		each = connectionMemory
	}
	copies := map[string]int64{}
	for i := range s.Slices {
		copies[s.Slices[i].FirstCopy()]++
	}
	for _, e := range s.Edges {
		if p.Edges[e.ID].Spread != "" {
			channels[e.From] += copies[e.To]
			channels[e.To] += copies[e.From]
		}
	}
	for i := range s.Slices {
		if n := channels[s.Slices[i].FirstCopy()]; n > 0 && p.Slices[i].Requires.Memory == 0 {
			s.Slices[i].Needs.Memory += queueMemory + (n*each+1<<20-1)>>20<<20
		}
	}
}

// ExtraMemory returns how many bytes a slice needs beyond its default if its inputs are large. It returns 0
// if the pipeline specifies the slice's memory.
func ExtraMemory(p *plan.Plan, sl *plan.Slice) int64 {
	if sl.Requires.Memory > 0 || sl.IsAuxiliary() {
		return 0
	}
	extra, columns := max(sl.Requires.MilliCPU-1, 0)/1000*workerMemory, 0
	for _, name := range sl.Blocks {
		switch b := p.Find(name); {
		case b.Requires.Memory > 0: // the block explicitly requests the default amount; any other amount would have put it in another slice
			return 0
		case b.Step != nil && (b.Step.Kind == plan.StepJoin || b.Step.IsBlocking() && b.Step.Kind != plan.StepLimit):
			extra += bufferingStepMemory
		case b.Format != "parquet" && b.Format != "arrow":
		case b.Kind == plan.KindSink:
			extra += writerMemory
		default:
			columns = max(columns, len(p.Schemas[b.Out].Fields))
		}
	}
	extra += int64(columns) * columnMemory
	return min((extra+memoryStep-1)/memoryStep*memoryStep, maxDefaultMemory-p.BaseMemory(sl))
}

// MemoryChoices returns variants of s that differ in how much extra memory their slices get, in order of preference.
// The first variant has all of the extra memory, the following ones have progressively less, and the last is s
// itself.
func MemoryChoices(s *model.Spec, p *plan.Plan) (choices []*model.Spec) {
	maxExtra := int64(maxDefaultMemory)
	if len(s.ConnectorSources) == 0 && s.TableBytes >= 0 { // the size of a connector's input is unknown
		maxExtra = min(s.TableBytes, maxDefaultMemory) * inputGrowth
		for _, in := range s.Inputs {
			maxExtra += min(in.Size, maxDefaultMemory) * inputGrowth
		}
	}
	// Add no extra memory if the run has an @llm step. The process that serves the model may need the remaining
	// capacity of the node or the quota.
	if slices.ContainsFunc(s.Slices, func(sl model.SliceSpec) bool { return len(sl.Providers) > 0 }) {
		maxExtra = 0
	}
	for divisor := int64(1); maxExtra >= memoryStep && divisor <= 8; divisor *= 2 {
		variant, grown := *s, false
		variant.Slices = slices.Clone(s.Slices)
		for i := range p.Slices {
			extra := min(ExtraMemory(p, &p.Slices[i]), maxExtra) / divisor / memoryStep * memoryStep
			variant.Slices[i].Needs.Memory += extra
			grown = grown || extra > 0
		}
		if grown {
			choices = append(choices, &variant)
		}
	}
	return append(choices, s)
}
