package tasks

import (
	"slices"
	"sync/atomic"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/engine/files"
)

// storedOutput is a sink or dlq whose part holds its rows, and goes to the artifact store.
//
// The coordinator collects the records of a small output while the tasks end, so it needs no further stage. Those of a
// large output stay where they are. Tasks encode what their producers have not (files.EarlyEncoder), and further
// tasks each stream a range of the results to the store, as a part.
//
// Unlike those of a stagedSink, these stages read all outputs of the earlier tasks, even the empty ones. They therefore
// stay valid if a repeated task produces other rows.
//
// Clients, masks and publishers expect each part to be a complete file, and concatenate
// them. A single Parquet file or an archive therefore has only one part, which the slice's home stores.
type storedOutput struct {
	engine.StoredOutputInfo
	slice   *planSlice
	sink    *stagedSink // set if the output SharesEncoding
	encoded *Input      // what the tasks of store read; nil until it exists
	encode  *stage      // has written encoded; nil if the output IsPlain or has a sink
	store   *stage      // has the engine.TaskStores; nil until they are planned
	// offered is the size of the records that other processes have produced, including those of lost attempts.
	offered atomic.Int64
}

func (out *storedOutput) records() engine.Channel { return engine.ChannelOutput.Of(out.Block) }

func (c *Coordinator) recordsOf(out *storedOutput) dataset {
	return c.writersOf(out.slice, out.records())
}

// findStoredOutputs must be called after findStagedSinks.
func (c *Coordinator) findStoredOutputs() error {
	end := c.slices[len(c.slices)-1].last
	for _, sl := range c.slices {
		all, err := sl.division.StoredOutputs()
		if err != nil {
			return err
		}
		for _, info := range all {
			out := &storedOutput{StoredOutputInfo: info, slice: sl}
			c.stored = append(c.stored, out)
			sl.lastReader[out.records()] = end
			if info.SharesEncoding {
				out.sink = c.sinks[slices.IndexFunc(c.sinks, func(s *stagedSink) bool { return s.slice == sl && s.Block == info.Block })]
				out.sink.copy = out
			}
		}
	}
	return nil
}

// maxCostlyBytes is the size up to which the output of a costly slice is collected. Its workers can then be released or
// preempted without a step being repeated.
const maxCostlyBytes = 1 << 30

// maxCollected returns the size of the largest output of a slice that the coordinator collects.
func (c *Coordinator) maxCollected(sl *planSlice) int64 {
	if sl.hasGPUs || sl.closesSteps || sl.pool.HasEffects {
		return max(maxCostlyBytes, c.cfg.TaskBytes)
	}
	return c.cfg.TaskBytes
}

// keeps reports whether the coordinator collects what a task has written to a channel. It is safe for concurrent use.
func (c *Coordinator) keeps(sl *planSlice, channel engine.Channel, size int64) bool {
	for _, out := range c.stored {
		if out.slice == sl && out.records() == channel {
			return out.offered.Add(size) <= c.maxCollected(sl)
		}
	}
	return false
}

// isCollected reports whether an output is small, and the coordinator holds all its records.
func (c *Coordinator) isCollected(out *storedOutput) bool {
	for _, file := range c.filesOf(c.recordsOf(out)) {
		if file.holder != c.self {
			return false
		}
	}
	return c.isSmall(out)
}

func (c *Coordinator) isSmall(out *storedOutput) bool {
	return c.sizeOf(c.recordsOf(out)).Bytes <= c.maxCollected(out.slice)
}

// encodeOutput sets storedOutput.encoded for an output that has not been collected.
func (c *Coordinator) encodeOutput(out *storedOutput) error {
	c.slice = out.slice
	if out.IsPlain {
		out.encoded = &Input{Channel: out.records(), Parts: c.recordsOf(out)}
		return nil
	}
	tasks, err := c.planEncoding(out, c.recordsOf(out))
	if err != nil {
		return err
	}
	encode := &stage{name: "encode " + out.Name, tasks: tasks}
	if err := c.await(encode); err != nil {
		return err
	}
	fragments := engine.ChannelFragments.Of(out.Block)
	out.encode = encode
	out.encoded = &Input{Channel: fragments, Parts: encode.all(fragments)}
	return nil
}

func (c *Coordinator) storeOutput(out *storedOutput) error {
	c.slice = out.slice
	home := out.slice.home
	out.store = &stage{name: "store " + out.Name, storesParts: home.Description.StoresParts}
	ranges := []dataset{out.encoded.Parts}
	if out.HasManyParts && out.store.storesParts {
		// An output has at most as many parts as a step can have copies.
		ranges = c.split(out.encoded.Parts, max(c.cfg.TaskBytes, c.sizeOf(out.encoded.Parts).Bytes/plan.MaxCopies+1))
	}
	for _, r := range ranges {
		t := out.task(engine.TaskStore, Input{Channel: out.encoded.Channel, Parts: r})
		if !out.store.storesParts {
			t.Epoch = home.Epoch
		}
		out.store.tasks = append(out.store.tasks, t)
	}
	if out.sink != nil {
		out.sink.stages = append(out.sink.stages, out.store)
	}
	return c.await(out.store)
}

// partsOf returns the results of an output's store stage.
func (c *Coordinator) partsOf(out *storedOutput) (parts []files.Part) {
	for i := range out.store.tasks {
		t := &out.store.tasks[i]
		part := *t.result.Sinks[out.Block].Part
		part.Rows = c.sizeOf(out.recordsBehind(t.inputs[0].Parts, c.recordsOf(out))).Rows
		if out.sink != nil {
			part.Rows = out.sink.rows()
		}
		parts = append(parts, part)
	}
	return parts
}

// recordsBehind returns the share of all records from which a range of storedOutput.encoded was made.
func (out *storedOutput) recordsBehind(encoded, all dataset) (records dataset) {
	switch {
	case len(out.store.tasks) == 1: // The records may have been shuffled.
		return all
	case out.encode == nil:
		return encoded
	}
	for _, p := range encoded {
		for i := p.From; i < p.To; i++ {
			records = append(records, out.encode.tasks[i].inputs[0].Parts...)
		}
	}
	return records
}

func (out *storedOutput) task(kind engine.TaskKind, in Input) task {
	return task{Kind: kind, Block: out.Block, Channel: in.Channel, inputs: []Input{in}}
}

// planEncoding returns the tasks that turn records into fragments. It first shuffles the records of many files.
func (c *Coordinator) planEncoding(out *storedOutput, records dataset) (tasks []task, _ error) {
	if c.isSmall(out) || !out.HasManyFiles && !out.HasSegments {
		return []task{out.task(engine.TaskFiles, Input{Channel: out.records(), Parts: records})}, nil
	}
	if !out.HasManyFiles {
		for _, group := range c.group(records) {
			tasks = append(tasks, out.task(engine.TaskSegments, Input{Channel: out.records(), Parts: group}))
		}
		return tasks, nil
	}
	work := engine.Task{Kind: engine.TaskBucket, Block: out.Block, Channel: out.records(), Partitions: c.partitionsFor(records)}
	bucketed, err := c.rewrite("partition the files of "+out.Name, work, out.records(), engine.ChannelRecords.Of(out.Block), c.group(records))
	if err != nil {
		return nil, err
	}
	for bucket := range work.Partitions {
		tasks = append(tasks, c.planBucket(out, bucketed[0], bucket)...)
	}
	return tasks, nil
}

// planBucket returns the tasks that encode the files in one partition of a stage of engine.TaskBucket.
func (c *Coordinator) planBucket(out *storedOutput, all Part, bucket int) (tasks []task) {
	rest, size := all, int64(0)
	add := func(kind engine.TaskKind, p Part) {
		tasks = append(tasks, out.task(kind, Input{Channel: p.Channel, Partition: bucket, Parts: dataset{p}}))
	}
	for i := all.From; i < all.To && out.HasSegments; i++ {
		more := c.stages[all.Stage].tasks[i].result.Sinks[out.Block].Buckets[bucket]
		if size > 0 && more > 0 && size+more > c.cfg.TaskBytes {
			add(engine.TaskSegments, Part{Stage: all.Stage, Channel: all.Channel, From: rest.From, To: i})
			rest.From, size = i, 0
		}
		size += more
	}
	if len(tasks) == 0 {
		add(engine.TaskFiles, all)
	} else {
		add(engine.TaskSegments, rest)
	}
	return tasks
}
