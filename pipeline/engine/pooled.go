package engine

import (
	"slices"
	"sync/atomic"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/engine/shuffle"
	"github.com/runink/runink/pipeline/llm"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/vector"
)

// PooledStep is a step whose cost cannot be told from the size of its input: user code, or a model. It may be among
// Task.Cuts, so that its rows can be divided among other tasks than those that produce them.
type PooledStep struct {
	StepInfo
	// Costly is true if the plan says so, with a GPU, a model or @parallel.
	Costly bool
	// Keyed is true if the step has a plan.Block.ShuffleKey.
	Keyed bool
	// MinRows is the smallest number of rows that the step processes efficiently.
	MinRows int64
}

// PooledSteps returns the pooled steps that the rows of Stages[stage] pass, in plan order.
func (d *Division) PooledSteps(stage int) (steps []PooledStep) {
	g := d.run.g
	for _, b := range g.segmentOf(&g.stages[stage]).steps {
		if b.holder != nil || !b.RunsUserCode() && !b.UsesLLM() {
			continue
		}
		step := PooledStep{StepInfo: stepInfo(b), Costly: g.Requires.GPUs > 0 || b.UsesLLM() || b.Workers > 1, Keyed: b.ShuffleKey() != nil, MinRows: 1}
		if b.UsesLLM() {
			step.MinRows = llm.MaxRequests
		} else if b.IsExternal() {
			step.MinRows = int64(max(b.Step.External.BatchSize, 1))
		}
		steps = append(steps, step)
	}
	return steps
}

// Calls returns the number of ranges of its input for which a byte stream step is called, or 0 for any other block.
func (d *Division) Calls(block int) int {
	if b := d.run.g.blocks[block]; b.Step != nil && b.Step.Kind == plan.StepBytes {
		return b.Workers
	}
	return 0
}

// DelaysEffects reports whether a step may act outside the run when its process closes it, long after its tasks.
func (d *Division) DelaysEffects() bool {
	return slices.ContainsFunc(d.run.g.blocks, func(b *block) bool {
		op, ok := b.Op.(interface{ HasClose() bool })
		return ok && op.HasClose() && b.Connects() && b.ShuffleKey() == nil
	})
}

// activity shows what a step of user code is doing.
type activity struct {
	rows     atomic.Int64 // in the batches that it is processing
	rowBegan atomic.Bool  // see operator.Progress
}

// minDividedBatch is the smallest batch that is worth dividing, if a step takes it in one call.
const minDividedBatch = 8

// SampleUserCode returns the name of a step whose user code is running at this moment, or "". manyRows is true if the
// step spends its time on many rows, as far as that is known: it has begun another row since the last sample, or it
// takes a large batch in one call. One goroutine may call it concurrently with Run.
func (r *Run) SampleUserCode() (step string, manyRows bool) {
	for _, b := range slices.Backward(r.g.blocks) { // A step's call includes the steps after it.
		rows := b.activity.rows.Load()
		switch {
		case rows == 0:
		case b.IsExternal() || b.Step.Kind == plan.StepBatch:
			return b.Name, rows >= minDividedBatch
		default:
			return b.Name, b.activity.rowBegan.Swap(false)
		}
	}
	return "", false
}

// GainsFromWorkers reports whether the slice has a step of user code whose rows could be divided among workers.
func (r *Run) GainsFromWorkers() bool {
	isPooled := func(b *block) bool { return b.RunsUserCode() && b.holder == nil }
	return slices.ContainsFunc(r.g.blocks, isPooled) && r.g.whyUnsplittable() == ""
}

// withOpenSteps calls run while the steps of a TaskRun are open.
func (t *taskRun) withOpenSteps(run func() error) (err error) {
	steps := t.g.segmentOfTask(&t.Task).steps
	if start := t.g.blocks[t.Block]; isAggregate(start) && t.Channel.Kind() == ChannelState {
		steps = append([]*block{start}, steps...)
	}
	defer func() { err = errs.Join(err, t.endSteps(steps)) }()
	for _, b := range steps {
		if op, ok := b.Op.(operator.Opener); ok {
			if err := op.Connect(); err != nil {
				return t.blockError(b, err)
			}
		}
	}
	return run()
}

func (r *Run) endSteps(blocks []*block) (err error) {
	for _, b := range blocks {
		if op, ok := b.Op.(operator.Ender); ok {
			err = errs.Join(err, r.blockError(b, op.End()))
		}
	}
	return err
}

// spread runs a TaskSpread.
func (t *taskRun) spread(b *block) error {
	channel := ChannelLeft.Of(b.Number)
	keys, err := operator.Columns(t.g.Plan.Schemas[b.In[0]].Fields, b.ShuffleKey()...)
	if err != nil {
		return err
	}
	r, err := t.open(channel)
	if err != nil {
		return err
	}
	defer r.Close()
	route, write := shuffle.ByHash(keys, t.Partitions), t.appender(channel)
	var (
		routes, rows []int32
		encoded      []byte
	)
	return r.EachBatch(func(_ int, label []byte, batch *vector.Batch) error {
		routes = vector.Sized(routes, batch.Len)
		route(routes, batch)
		for partition := range t.Partitions {
			rows = append(rows[:0], vector.Rows(batch.Len)...)
			rows = slices.DeleteFunc(rows, func(row int32) bool { return int(routes[row]) != partition })
			if len(rows) == 0 {
				continue
			}
			var size shuffle.Size
			size.Add(batch, rows)
			encoded = shuffle.AppendBatch(encoded[:0], label, batch, rows)
			if err := write(partition, encoded, size); err != nil {
				return err
			}
		}
		return nil
	})
}
