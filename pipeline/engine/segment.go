package engine

import (
	"context"
	"math"
	"slices"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/engine/files"
	"github.com/runink/runink/pipeline/engine/shuffle"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/spill"
	"github.com/runink/runink/pipeline/vector"
)

// segment is the part of a stage that a TaskRun executes: everything that rows can reach from one block, up to the
// joins at which the stage is cut.
type segment struct {
	steps   []*block // the steps that rows stream through, in plan order
	splits  []*block // the blocking steps that receive rows
	outputs []*block
	stored  []*edge // the edges whose rows are written to a channel

	// upstream maps each join to the nearest join that its rows have passed, or to nil.
	upstream map[*block]*block
	// entering lists the edges along which rows, other than dead letters, reach a block without waiting in a spool.
	entering []*edge
}

// segmentFrom returns the segment that starts at b. If entering is true, rows are pushed into b, and otherwise b
// emits them. If incoming is not nil, the rows reach b along that edge from another slice.
func (g *graph) segmentFrom(b *block, entering bool, incoming *edge, cuts []int) *segment {
	s := &segment{upstream: map[*block]*block{}}
	type input struct {
		b      *block
		number int
	}
	seen := map[input]bool{}
	var enter func(b, join *block)
	follow := func(join *block, ports ...[]*edge) {
		for _, e := range slices.Concat(ports...) {
			if e.to == nil {
				s.stored = append(s.stored, e)
				continue
			}
			to := input{e.to, e.Input}
			if !e.spooled && e.Schema != "" {
				s.entering = append(s.entering, e)
			}
			switch {
			case e.spooled:
				s.stored = append(s.stored, e)
				continue
			case e.isBuildSide() || e.to.CountsKeys() || slices.Contains(cuts, e.to.Number):
				s.stored = append(s.stored, e)
			case !seen[to]:
				enter(e.to, join)
			}
			seen[to] = true
		}
	}
	enter = func(b, join *block) {
		switch {
		case b.Kind.Output():
			s.outputs = append(s.outputs, b)
			follow(join, b.rejected)
		case isAggregate(b):
			s.splits = append(s.splits, b)
			follow(join, b.rejected)
		case b.Kind == plan.KindStep:
			s.steps = append(s.steps, b)
			if _, ok := b.Op.(operator.Matcher); ok {
				s.upstream[b], join = join, b
			}
			follow(join, b.out, b.rejected, b.unmatched, b.late)
		}
	}
	switch {
	case incoming != nil:
		follow(nil, []*edge{incoming})
	case entering:
		enter(b, nil)
	default:
		follow(nil, b.out, b.rejected, b.unmatched)
	}
	if g.annotations != nil && slices.ContainsFunc(s.steps, func(b *block) bool { return b.Annotates != nil }) {
		s.outputs = append(s.outputs, g.annotations)
	}
	slices.SortFunc(s.steps, func(a, b *block) int { return a.Number - b.Number })
	return s
}

// segmentOf returns the segment that covers a whole stage.
func (g *graph) segmentOf(t *stage) *segment {
	return g.segmentFrom(t.start(), t.in != nil, t.incoming(), nil)
}

// segmentOfTask returns the segment that a TaskRun executes.
func (g *graph) segmentOfTask(t *Task) *segment {
	b := g.blocks[t.Block]
	if t.Channel.Kind() == ChannelEdge {
		return g.segmentFrom(b, true, g.stages[t.Stage].in, t.Cuts)
	}
	return g.segmentFrom(b, b.Kind != plan.KindSource && t.Channel.Kind() == ChannelLeft, nil, t.Cuts)
}

// incoming returns the edge from another slice that a stage reads, or nil.
func (t *stage) incoming() *edge {
	if t.in == nil || t.in.from != nil {
		return nil
	}
	return t.in
}

// start returns the first block of a stage.
func (t *stage) start() *block {
	switch {
	case t.source != nil:
		return t.source
	case t.holder != nil:
		return t.holder
	}
	return t.in.to
}

// channelOf returns the channel that receives the rows of an edge in segment.stored.
func channelOf(e *edge) Channel {
	switch {
	case e.to == nil:
		return ChannelEdge.Of(e.ID)
	case e.spooled:
		return ChannelSpool.Of(e.Number)
	case e.Input == 1:
		return ChannelRight.Of(e.to.Number)
	}
	return ChannelLeft.Of(e.to.Number)
}

// runSegment runs a TaskRun that starts at b.
func (t *taskRun) runSegment(ctx context.Context, b *block) error {
	s := t.g.segmentOfTask(&t.Task)
	current := &t.g.stages[t.Stage]
	reach := t.g.reach(current)
	if t.RightGroups > 0 {
		t.exportMatches(b)
	}
	if err := t.connect(ctx, s); err != nil {
		return err
	}
	var err error
	switch {
	case b.Kind == plan.KindSource:
		err = t.readShare(ctx, &stage{source: b, reach: reach})
	case t.Channel.Kind() == ChannelEdge:
		err = t.runStage(ctx, &stage{in: current.in}, nil)
	case t.Channel.Kind() == ChannelLeft:
		err = t.load(ctx, b, t.Channel)
	default:
		// A repeated task must write the same channels, because their readers may mix attempts. Staged files have no readers.
		if b.OrderUnseen && len(s.stored)+len(s.splits) == 0 {
			b.Op.(operator.Unorderer).IgnoreOrder()
		}
		if err = t.loadState(ctx, b); err == nil {
			err = t.sealAndDrain(ctx, b)
		}
	}
	for _, step := range s.steps {
		if step.holder != nil && err == nil {
			err = t.drain(ctx, nil, step, t.Stage, true)
		}
	}
	for _, step := range s.splits {
		if err == nil {
			err = t.seal(ctx, step)
		}
	}
	return err
}

func (t *taskRun) seal(ctx context.Context, b *block) error {
	t.dropInstances(b)
	return t.runBetweenStages(b, func(*countDelta) error { return b.holder.Seal(ctx) })
}

func (t *taskRun) sealAndDrain(ctx context.Context, b *block) error {
	if err := t.seal(ctx, b); err != nil {
		return err
	}
	return t.drain(ctx, nil, b, t.Stage, true)
}

// connect directs the ends of a segment to the task's channels, and loads the second input of its joins.
func (t *taskRun) connect(ctx context.Context, s *segment) error {
	t.g.exits = nil
	for _, e := range t.g.edges {
		e.exit = -1
	}
	for _, b := range s.outputs {
		if err := t.captureOutput(ctx, b); err != nil {
			return err
		}
	}
	for _, e := range s.stored {
		if err := t.capture(ctx, e); err != nil {
			return t.blockError(e.to, err)
		}
	}
	for _, b := range s.splits {
		t.export(b)
	}
	for _, b := range s.steps {
		if b.holder == nil {
			continue
		}
		if err := t.buildJoin(ctx, b); err != nil {
			return t.blockError(b, err)
		}
	}
	return nil
}

// captureOutput directs the records of a sink or dlq to its channel.
func (t *taskRun) captureOutput(ctx context.Context, b *block) error {
	if b.IsStaged() {
		return t.blockError(b, t.captureStaged(ctx, b))
	}
	out, err := t.outputOf(b)
	if err == nil && b.Kind == plan.KindSink {
		err = t.checkMask(b)
	}
	if err != nil {
		return t.blockError(b, err)
	}
	b.exit = t.addExit(b, t.newOutputExit(b, &out))
	return nil
}

func (t *taskRun) newOutputExit(b *block, out *files.Output) *outputExit {
	x := &outputExit{enc: out.Encoder, to: t.appender(ChannelOutput.Of(b.Number))}
	x.early = t.newEarlyEncoder(b, out, x.add)
	t.flushes = append(t.flushes, x.flush)
	return x
}

func (t *taskRun) addExit(b *block, x exit) int {
	t.g.exits, t.exits = append(t.g.exits, exitSpec{block: b}), append(t.exits, x)
	return len(t.exits) - 1
}

// maxSampleRows limits the total size of the samples of a stage, and maxTaskSampleRows that of one task.
const (
	maxSampleRows     = 100_000
	maxTaskSampleRows = 256
)

// export makes a blocking step write its state to ChannelState, and a sample of its keys to ChannelSample.
func (t *taskRun) export(b *block) {
	op := b.Op.(operator.Splitter)
	t.openHolder(b, t.budget)
	write := t.stateSink(b)
	b.positions = t.positionsOf(b)
	if len(op.Ranges()) == 0 {
		op.Export(write)
		return
	}
	sampler := &shuffle.Sampler{Keys: op.Ranges(), Rows: min(max(maxSampleRows/t.Count, 2), maxTaskSampleRows), Seed: uint64(t.Index)}
	op.Export(func(rows *vector.Batch) error {
		sampler.Add(rows)
		return write(rows)
	})
	sample := &shuffle.RowWriter{To: t.appender(ChannelSample.Of(b.Number))}
	t.flushes = append(t.flushes, func() error {
		rows := sampler.Sample()
		return sample.Write(0, rows, vector.Rows(rows.Len))
	}, sample.Flush)
}

// positionRange is the range of row positions that a task may give to the rows of a blocking step.
type positionRange struct {
	first, size uint64
	used        uint64 // with one worker: the number of rows so far
}

// positionsOf divides all positions among the stages that feed b, and the share of this stage among its tasks.
func (t *taskRun) positionsOf(b *block) *positionRange {
	var earlier, all uint64
	for i := range t.g.stages {
		if slices.Contains(t.g.segmentOf(&t.g.stages[i]).splits, b) {
			earlier, all = earlier+uint64(vector.Bit(i < t.Stage)), all+1
		}
	}
	share := math.MaxInt64 / all
	first := earlier * share
	if t.RightGroups > 0 || t.Unmatched { // The unmatched rows of the join follow all others, in tasks of their own.
		share /= 2
		first += share * uint64(vector.Bit(t.Unmatched))
	}
	size := share / uint64(t.Count)
	return &positionRange{first: first + uint64(t.Index)*size, size: size}
}

// take returns the first of n positions. A single worker numbers the rows consecutively, so that the positions do
// not depend on the batches. Several workers use their own positions, which increase from chunk to chunk.
func (p *positionRange) take(w *worker, own uint64, n int) uint64 {
	if w.r.job.Workers == 1 {
		own, p.used = p.used+1, p.used+uint64(n)
	}
	if own+uint64(n) >= p.size {
		w.res.overflow = true
	}
	return p.first + own
}

var errPositions = errs.E(errs.Exhausted, "number rows", "a file that cannot be split is too large for one task").WithHint("divide the file into several files")

// buildJoin loads the second input of a join. If all tasks have the same input, the first task in the process builds
// the join in memory, and the others use its operator.
func (t *taskRun) buildJoin(ctx context.Context, b *block) error {
	right := ChannelRight.Of(b.Number)
	shared, err := t.io.Shared(right, func(r *shuffle.Reader) (any, error) {
		t.openHolder(b, &spill.Budget{Workers: t.job.SharedWorkers})
		if err := t.loadFrom(ctx, b, right, r); err != nil {
			return nil, err
		}
		return b.Op, t.seal(ctx, b)
	})
	switch {
	case err != nil:
		return err
	case shared != nil:
		b.Op, b.holder = shared.(operator.Operator), nil
		return nil
	}
	t.openHolder(b, t.budget)
	if err := t.load(ctx, b, right); err != nil {
		return err
	}
	return t.seal(ctx, b)
}

// readShare pushes the task's share of a source through the segment.
func (t *taskRun) readShare(ctx context.Context, current *stage) error {
	in, err := t.inputOf(current.source.Name)
	if err != nil {
		return err
	}
	from, err := in.ReadShare(ctx, t.Share, partsPerChunk(current))
	if err != nil {
		return err
	}
	err = t.runStage(ctx, current, &sourceReader{b: current.source, from: from})
	t.result.Spans, t.result.SawData = from.Spans(), from.SawData()
	return err
}
