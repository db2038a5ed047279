package engine

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/engine/files"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/operator"
)

// Division describes how the stages of a slice can be divided into tasks. It also adds up the results of those tasks.
// Only Counts, Usage and Times may be called concurrently with other methods.
type Division struct {
	// Unsplittable is the reason why the slice must run as a whole, or "" if it can be divided.
	Unsplittable string
	// Input is the size of what the slice reads.
	Input InputSize
	// SourceBytes is the value of Job.SourceBytes for the tasks.
	SourceBytes map[string]int64

	// Stages lists the stages in the order in which they must run.
	Stages []StageInfo
	// Counters lists the key-counting steps, which run after the last stage.
	Counters []StepInfo

	run     *Run
	tallies []int64 // by block
	notes   map[[2]string]bool
}

// InputSize is the total size of some sources, as far as it is known.
type InputSize struct{ Bytes, Files int64 }

func (s *InputSize) add(splits []files.Split) {
	s.Bytes, s.Files = s.Bytes+files.Share{Splits: splits}.Bytes(), s.Files+int64(len(splits))
}

// Tasks returns about how many tasks of the given size it takes to read the input.
func (s InputSize) Tasks(taskBytes int64) int64 {
	return s.Bytes/taskBytes + s.Files/files.FilesPerShare
}

// StepInfo identifies a block.
type StepInfo struct {
	Block  int
	Name   string
	Inputs int
}

// StageInfo describes one stage.
type StageInfo struct {
	// StepInfo is the block at which the stage starts.
	StepInfo
	// Source is set if the block is a source. Otherwise the stage reads Input, which is a ChannelSpool, a
	// ChannelEdge or the block's ChannelState.
	Source *SourceInfo
	Input  Channel
	// Sender is the name of the block that writes a ChannelEdge.
	Sender string
	// These say how the work of a blocking step can be divided. With Ranged, each task produces a range of the
	// results. With Merged, the state is merged by key first. With Scanned, the step is an operator.Scanner.
	Ranged, Merged, Scanned bool
	// AnyOrder is true if the step is Merged, and has planner.Block.OrderUnseen.
	AnyOrder bool

	// Joins lists the joins that the stage's rows pass, in plan order.
	Joins []JoinInfo
	// Filtered lists the swapped joins whose second input the stage produces. An earlier stage writes ChannelKeys.
	Filtered []StepInfo
	// Volatile is true if the stage may return other rows when it is run again, because of user code or a random number.
	Volatile bool
}

// SourceInfo is a listed source.
type SourceInfo struct {
	files.Listing
	Input *files.Input
}

// JoinInfo describes a join in a stage.
type JoinInfo struct {
	StepInfo
	// Upstream is the number of the previous join that the same rows pass, or -1.
	Upstream int
	// Keyed is false for a cross join. KeepsRight is true for a right or full join.
	Keyed, KeepsRight bool
	// More is true if a later stage sends rows to the join's first input too.
	More bool
}

// MeasureSources lists the sources of a batch job and sets SourceBytes. It returns their total size.
// It is much cheaper than Divide, but includes the files that a filter excludes.
func (job *Job) MeasureSources(ctx context.Context) (total InputSize, err error) {
	job.SourceBytes = map[string]int64{}
	for i := range job.Plan.Blocks {
		b := &job.Plan.Blocks[i]
		if job.Inputs[b.Name] == nil {
			continue
		}
		splits, err := job.Inputs[b.Name].Splits(ctx)
		if err != nil {
			return total, operator.ErrorIn(b, job.Plan, err)
		}
		job.SourceBytes[b.Name] = knownSize(splits)
		total.add(splits)
	}
	return total, nil
}

// Divide lists the sources of one of plan.Plan.TaskSlices, and analyses its stages. It reads no rows, writes nothing
// and calls no step, so it needs no secrets. The caller must close the result.
func Divide(ctx context.Context, job Job) (_ *Division, err error) {
	if job.SourceBytes == nil {
		if _, err := job.MeasureSources(ctx); err != nil {
			return nil, err
		}
	}
	r, budget, err := prepare(job, nil)
	if err != nil {
		return nil, err
	}
	d := &Division{run: r, SourceBytes: job.SourceBytes, tallies: make([]int64, len(r.g.blocks)), notes: map[[2]string]bool{}}
	sources := map[*block]*SourceInfo{}
	for _, b := range r.g.blocks {
		switch {
		case b.Kind == plan.KindSource:
			if sources[b], err = d.list(ctx, b); err != nil {
				return nil, errors.Join(r.blockError(b, err), d.Close())
			}
		case b.CountsKeys():
			d.Counters = append(d.Counters, stepInfo(b))
		}
		if b.holder != nil {
			r.openHolder(b, budget)
		}
	}
	if d.Unsplittable = r.g.whyUnsplittable(); d.Unsplittable == "" {
		d.Stages = r.g.describeStages(sources)
	}
	return d, nil
}

func (d *Division) list(ctx context.Context, b *block) (*SourceInfo, error) {
	if err := d.run.open(b, nil); err != nil {
		return nil, err
	}
	l, err := b.input.List(ctx)
	d.Input.add(l.Splits)
	return &SourceInfo{l, b.input}, err
}

func stepInfo(b *block) StepInfo { return StepInfo{b.Number, b.Name, len(b.In)} }

func (g *graph) describeStages(sources map[*block]*SourceInfo) (stages []StageInfo) {
	segments := make([]*segment, len(g.stages))
	for i := range g.stages {
		segments[i] = g.segmentOf(&g.stages[i])
	}
	for i, s := range segments {
		t := &g.stages[i]
		info := StageInfo{StepInfo: stepInfo(t.start()), Source: sources[t.source]}
		if e := t.incoming(); e != nil {
			info.Input, info.Sender = ChannelEdge.Of(e.ID), e.From
		} else if t.in != nil {
			info.Input = channelOf(t.in)
		}
		if t.holder != nil {
			info.Input, info.Ranged = ChannelState.Of(t.holder.Number), len(t.holder.Op.(operator.Splitter).Ranges()) > 0
			merger, merges := t.holder.Op.(operator.Merger)
			scanner, scans := t.holder.Op.(operator.Scanner)
			info.Merged, info.Scanned = merges && len(merger.MergeKeys()) > 0, scans && scanner.Scans()
			info.AnyOrder = info.Merged && t.holder.OrderUnseen
		}
		info.Volatile = t.holder != nil && t.holder.RunsUserCode()
		for _, b := range s.steps {
			info.Volatile = info.Volatile || b.RunsUserCode() || b.UsesLLM() || b.Step != nil && expr.IsVolatile(b.Step)
			if op, ok := b.Op.(operator.Matcher); ok {
				join := JoinInfo{StepInfo: stepInfo(b), Upstream: -1, Keyed: len(op.Keys(0)) > 0, KeepsRight: op.KeepsRight()}
				if up := s.upstream[b]; up != nil {
					join.Upstream = up.Number
				}
				join.More = slices.ContainsFunc(segments[i+1:], func(later *segment) bool { return slices.Contains(later.steps, b) })
				info.Joins = append(info.Joins, join)
			}
		}
		for _, e := range s.stored {
			if e.isBuildSide() && slices.ContainsFunc(e.to.in, func(e *edge) bool { return e.swapped }) {
				info.Filtered = append(info.Filtered, stepInfo(e.to))
			}
		}
		stages = append(stages, info)
	}
	return stages
}

// Writes returns the channels that a TaskRun or a TaskWhole may write.
func (d *Division) Writes(t *Task) (channels []Channel) {
	if t.Kind == TaskWhole {
		_, outgoing := d.Edges()
		return append(d.outputs(), outgoing...)
	}
	if t.RightGroups > 0 {
		channels = append(channels, ChannelMatched.Of(t.Block))
	}
	s := d.run.g.segmentOfTask(t)
	for _, b := range s.outputs {
		channels = append(channels, outputChannels(b)...)
	}
	for _, b := range s.splits {
		channels = append(channels, ChannelState.Of(b.Number), ChannelSample.Of(b.Number))
	}
	for _, e := range s.stored {
		if channels = append(channels, channelOf(e)); e.swapped {
			channels = append(channels, ChannelKeys.Of(e.to.Number))
		}
	}
	return channels
}

// Add adds the result of a task to the slice's counts.
func (d *Division) Add(res *TaskResult) {
	r := d.run
	deltas, reasons := make([]countDelta, len(r.g.blocks)), map[rejectReason]int64{}
	for _, x := range res.Blocks {
		deltas[x.Block] = countDelta{in: x.In, out: x.Out, bytes: x.Bytes, busy: x.Busy, measures: x.Measures, broken: x.Broken}
		copy(deltas[x.Block].rejected[:], x.Rejected)
		d.tallies[x.Block] += x.Tally
		if account := r.g.blocks[x.Block].account; account != nil {
			_, spilled := account.Usage()
			account.RecordPeak(x.Memory)
			account.RecordDiskUsage(spilled + x.Spilled)
		}
	}
	for _, x := range res.Reasons {
		reasons[rejectReason{x.Block, x.Text}] = x.Rows
	}
	r.counts.add(deltas, reasons, time.Now())
}

// Reset sets the counts to zero, so that the results that are still valid can be added again.
func (d *Division) Reset() {
	c := &d.run.counts
	c.mu.Lock()
	defer c.mu.Unlock()
	clear(c.sums)
	clear(c.reasons)
	clear(d.tallies)
}

// ReportNotes passes the notes of a task to Job.Note, unless another task has reported the same.
func (d *Division) ReportNotes(res *TaskResult) {
	for _, n := range res.FileNotes {
		if b := d.run.g.byName[n.Source]; b != nil {
			b.input.ReportNotes(n)
		}
	}
	for _, note := range res.Notes {
		if !d.notes[note] && d.run.job.Note != nil {
			d.notes[note] = true
			d.run.job.Note(note[0], note[1])
		}
	}
}

// CheckRejected returns an error if a source, which has been read completely, rejected too many rows.
func (d *Division) CheckRejected(source int) error {
	b := d.run.g.blocks[source]
	return d.run.blockError(b, d.run.checkRejectLimit(b, true))
}

// Counts returns the totals of the results that have been added.
func (d *Division) Counts() map[string]Count { return d.run.Counts() }

// Usage returns the resource usage of each block. Memory is the peak of any one task.
func (d *Division) Usage() map[string]Usage { return d.run.Usage() }

// Times is like Run.Times.
func (d *Division) Times() (time.Time, []BlockTime) { return d.run.Times() }

// Finish completes the counts after the last task. If it fails, the outputs must not be written.
func (d *Division) Finish() error {
	r := d.run
	for _, b := range r.g.blocks {
		if b.Limited {
			r.countCutOff(b)
		}
		n := d.tallies[b.Number]
		if _, ok := b.Op.(exceptionCounter); ok {
			if err := r.checkExceptions(b, n); err != nil {
				return err
			}
		} else if n > 0 && r.job.Note != nil {
			r.job.Note(b.Name, b.Op.(operator.Tallier).TallyNote(n))
		}
	}
	return nil
}

// Close releases the division's resources.
func (d *Division) Close() error { return d.run.closeBlocks() }
