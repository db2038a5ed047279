package engine

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/engine/files"
	"github.com/runink/runink/pipeline/engine/shuffle"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/spill"
	"github.com/runink/runink/pipeline/vector"
)

// TaskKind is the kind of work that a task does.
type TaskKind int

// The kinds of task. All but the first two work on the channels of one block.
const (
	// TaskRun pushes a part of a stage's input through its steps.
	TaskRun TaskKind = iota
	// TaskWhole runs all stages of a slice that cannot be divided.
	TaskWhole
	// TaskHash divides the rows of Task.Channel by the hash of their keys.
	TaskHash
	// TaskKeys writes the distinct keys of a join's ChannelLeft to ChannelKeys, divided by their hash.
	TaskKeys
	// TaskLookup finds the rows of ChannelRight for the keys in ChannelKeys. It writes them to ChannelRight, with one
	// partition for each task that wrote keys.
	TaskLookup
	// TaskUnmatched copies the rows of ChannelRight whose IDs are not in ChannelMatched.
	TaskUnmatched
	// TaskBounds turns the samples in ChannelSample into range bounds, which it writes to the same channel.
	TaskBounds
	// TaskRange divides the rows of ChannelState into the ranges of ChannelSample.
	TaskRange
	// TaskMerge merges the groups in ChannelState, and writes them to ChannelMerged in the ranges of ChannelSample,
	// if the step has ranges.
	TaskMerge
	// TaskCount counts the duplicate or missing keys in ChannelLeft and ChannelRight.
	TaskCount
	// TaskWrite stages complete files from ChannelRecords.
	TaskWrite
	// TaskEncode encodes a range of ChannelRecords as segments of files, which it writes to ChannelEncoded.
	TaskEncode
	// TaskUpload stages Task.Chunk.
	TaskUpload
	// TaskSort sorts a range of ChannelState, and writes ChannelSorted.
	TaskSort
	// TaskScan reads ChannelSorted and writes ChannelScanned, with one partition for each task that wrote rows.
	TaskScan
	// TaskPiece copies one piece of each of Task.Channels (taskpieces.go).
	TaskPiece
	// TaskSpread divides the rows of ChannelLeft by the step's plan.Block.ShuffleKey, and keeps their origins.
	TaskSpread
	// TaskBucket divides a range of ChannelOutput by file name, and writes ChannelRecords.
	TaskBucket
	// TaskFiles encodes the records in Task.Channel as complete files, and writes ChannelFragments.
	TaskFiles
	// TaskSegments is like TaskFiles, for a range of the files' records.
	TaskSegments
	// TaskStore joins Task.Channel into the part of an output (taskparts.go).
	TaskStore
)

// Channel identifies a kind of data that belongs to a block of a slice. Only a ChannelEdge has the same meaning in
// all slices of a plan.
type Channel int

// ChannelKind is what a Channel holds.
type ChannelKind int

// The kinds of channel.
const (
	ChannelLeft      ChannelKind = iota // rows of a step's first input, in order
	ChannelRight                        // rows of a step's second input, in order
	ChannelSpool                        // rows that wait for a later stage, in order; it belongs to an edge
	ChannelKeys                         // key columns of a join's first input
	ChannelMatched                      // IDs of the rows of a join's second input that have a match
	ChannelState                        // batches that an operator.Splitter exported
	ChannelMerged                       // batches that an operator.Merger exported
	ChannelSample                       // sampled keys of ChannelState, or the range bounds chosen from them
	ChannelOutput                       // encoded records of a sink or dlq, in order
	ChannelEdge                         // rows for another slice, in order; it belongs to an edge of the plan
	ChannelRecords                      // encoded records of a sink, in order, with one partition for each bucket of files
	ChannelEncoded                      // segments of a staged sink's files, with one partition for each
	ChannelSorted                       // rows for operator.Scanner.Scan, in order
	ChannelScanned                      // results of operator.Scanner.Scan
	ChannelPieces                       // see Channel.Pieces; it belongs to another channel
	ChannelFragments                    // fragments of a part, in order; see files.FragmentWriter
	ChannelPart                         // the content of a part, if no Job.Parts has taken it
	ChannelUndivided                    // the name under which a task opens partition 0 of a ChannelState with Buckets
)

// Processes of different releases exchange channel numbers, so a new kind must not change those of the older ones.
// The kinds form groups of ten, and each group has a range of numbers.
const (
	kindsPerGroup    = 10
	channelsPerGroup = 1 << 24
)

// Ordered reports whether the outputs of several tasks must be read in task order.
func (k ChannelKind) Ordered() bool {
	switch k {
	case ChannelLeft, ChannelRight, ChannelSpool, ChannelSorted, ChannelOutput, ChannelEdge, ChannelRecords, ChannelFragments:
		return true
	}
	return false
}

// Of returns the channel of this kind for the block or edge with the given number.
func (k ChannelKind) Of(number int) Channel {
	return Channel(int(k/kindsPerGroup)*channelsPerGroup + number*kindsPerGroup + int(k%kindsPerGroup))
}

// Kind returns what the channel holds.
func (c Channel) Kind() ChannelKind {
	return ChannelKind(c/channelsPerGroup*kindsPerGroup + c%channelsPerGroup%kindsPerGroup)
}

// Task is a part of a slice's work that any process with the same Job can do.
type Task struct {
	Kind TaskKind `json:",omitempty"`
	// Index is the task's place among the Count tasks that divide the same work, in stream order.
	Index, Count int
	// Block is the number of the block that the task works on. A TaskRun starts there.
	Block int
	// Channel is the input of the kinds that name it. For a TaskRun that starts at a step, it is ChannelLeft,
	// ChannelState, ChannelMerged or ChannelEdge.
	Channel Channel `json:",omitempty"`
	// Partitions is the number of partitions to write.
	Partitions int `json:",omitempty"`
	// PieceBytes makes a TaskRun write its rows in pieces of this size. Channels are the outputs of a TaskPiece.
	PieceBytes int64     `json:",omitempty"`
	Channels   []Channel `json:",omitempty"`

	// Ordinal is the task's place among all that produce records for staged sinks. Buckets is the number of
	// partitions of its ChannelRecords.
	Ordinal, Buckets int        `json:",omitempty"`
	Chunk            *ChunkPlan `json:",omitempty"`
	// StateBuckets says how a TaskRun divides the ChannelState of blocking steps, by block. Keep is set for a task that
	// merges a range of such buckets.
	StateBuckets map[int]Buckets `json:",omitempty"`
	Keep         BucketRange     `json:",omitzero"`
	// Epoch makes a TaskStore that writes ChannelPart another task in each attempt of a slice, because only the
	// slice's own process can pass that on.
	Epoch uint64 `json:",omitempty"`

	// The remaining fields apply to a TaskRun. Stage is an index in Division.Stages.
	Stage int         `json:",omitempty"`
	Share files.Share `json:",omitzero"`
	// Cuts lists the joins at which the task stops. It writes their first input to ChannelLeft.
	Cuts []int `json:",omitempty"`
	// These apply if the task starts at a right or full join (taskjoin.go). Either it writes ChannelMatched, with one
	// partition for each of the RightGroups, or its second input consists of Unmatched rows.
	RightGroups int  `json:",omitempty"`
	Unmatched   bool `json:",omitempty"`
	// Scanned is true if the task starts at an operator.Scanner, and reads ChannelScanned too.
	Scanned bool `json:",omitempty"`
}

// TaskIO connects a task to the outputs of earlier tasks, and stores its own.
type TaskIO interface {
	// Open returns a reader for one of the task's inputs, or nil if the task has no such input.
	Open(Channel) *shuffle.Reader
	// Shared returns the value that the tasks of this process build from an input, and calls build if there is none
	// yet. It returns nil if the task has no such input, or does not share it with other tasks.
	Shared(c Channel, build func(*shuffle.Reader) (any, error)) (any, error)
	// Append is like shuffle.Writer.Append.
	Append(channel, partition int, block []byte) error
}

// TaskResult is the result of a task that succeeded.
type TaskResult struct {
	Sizes   map[Channel]shuffle.Size `json:",omitempty"` // of the rows written to each channel
	Blocks  []BlockResult            `json:",omitempty"`
	Reasons []ReasonResult           `json:",omitempty"`
	Notes   [][2]string              `json:",omitempty"` // the arguments of Job.Note
	Spans   []files.RecordSpan       `json:",omitempty"`
	// SawData is true if the task has read a file of a source that is not empty.
	SawData bool `json:",omitempty"`
	// FileNotes holds the notes about the files of a source, which are not in Notes.
	FileNotes []files.FileNotes `json:",omitempty"`
	// Bucketed lists the channels that the task has divided into Task.StateBuckets.
	Bucketed []Channel `json:",omitempty"`
	// Sinks holds what the task has done for outputs, by block.
	Sinks map[int]SinkResult `json:",omitempty"`
}

// BlockResult is what one task adds to the counts and the usage of a block.
type BlockResult struct {
	Block           int
	In, Out, Bytes  int64               `json:",omitempty"`
	Busy            time.Duration       `json:",omitempty"`
	Rejected        []int64             `json:",omitempty"`
	Measures        []int64             `json:",omitempty"`
	Broken          map[int][]BrokenRow `json:",omitempty"`
	Memory, Spilled int64               `json:",omitempty"`
	Tally           int64               `json:",omitempty"`
}

// ReasonResult is the number of rows that a block rejected for one reason.
type ReasonResult struct {
	Block int
	Text  string
	Rows  int64
}

// taskRun is one attempt of a task.
type taskRun struct {
	*Run
	Task
	io     TaskIO
	budget *spill.Budget

	flushes  []func() error // called after the last row
	discards []func()       // called if the task fails

	mu sync.Mutex // guards result, foreign and the blocks' inputs
	// foreign holds the sources of other slices whose rows the task has received, by name.
	foreign map[string]*block
	result  TaskResult
}

// RunTask runs a task of a job that Divide has accepted. job.SourceBytes must be that of the Division, and
// job.Outputs is not used.
//
// If job.Workers is 1, every attempt of a task writes the same rows, provided that its Go steps are deterministic.
// With more workers, the row positions in ChannelState may differ between attempts.
//
// An error of kind Invalid comes with a result. Only its counts and the channels of dlq blocks are valid.
func RunTask(ctx context.Context, job Job, task Task, io TaskIO) (_ *TaskResult, err error) {
	t := &taskRun{Task: task, io: io, result: TaskResult{Sizes: map[Channel]shuffle.Size{}}}
	job.Note = func(block, text string) {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.result.Notes = append(t.result.Notes, [2]string{block, text})
	}
	if t.Run, t.budget, err = prepare(job, nil); err != nil {
		return nil, err
	}
	t.task = t
	if task.Block < 0 || task.Block >= len(t.g.blocks) || task.Stage < 0 || task.Stage >= len(t.g.stages) {
		return nil, errs.E(errs.Internal, "run task", "the plan has no block %d or stage %d", task.Block, task.Stage)
	}
	b := t.g.blocks[task.Block]
	err = spill.RecoverLongText(func() error { return t.run(ctx, b) })
	for _, flush := range t.flushes {
		if err == nil {
			err = flush()
		}
	}
	for i := 0; i < len(t.discards) && err != nil; i++ {
		t.discards[i]()
	}
	t.collect()
	if err = errs.Join(errs.Join(err, t.closeBlocks()), t.closeForeign()); err != nil {
		if errs.KindOf(err) == errs.Invalid {
			err = errs.Join(err, t.flushDeadLetters())
			return new(t.result), t.blockError(b, err)
		}
		return nil, t.blockError(b, err)
	}
	return new(t.result), nil // A pointer into t would keep the buffers of all its steps alive.
}

func (t *taskRun) addFileNotes(n files.FileNotes) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.result.FileNotes = append(t.result.FileNotes, n)
}

func (t *taskRun) run(ctx context.Context, b *block) error {
	switch t.Kind {
	case TaskRun:
		return t.withOpenSteps(func() error { return t.runSegment(ctx, b) })
	case TaskWhole:
		return t.runWhole(ctx)
	case TaskHash:
		add := t.partitioner(t.Channel, shuffle.ByHash(hashKeys(b, t.Channel.Kind()), t.Partitions)).Add
		if join, ok := b.Op.(operator.Matcher); ok && join.KeepsRight() {
			add = t.withRowIDs(join, add)
		}
		return t.copyInput(t.Channel, add)
	case TaskKeys:
		return t.writeKeys(b)
	case TaskLookup:
		return t.lookUp(ctx, b)
	case TaskUnmatched:
		return t.copyUnmatched(b)
	case TaskBounds:
		samples, err := t.readAll(ChannelSample.Of(b.Number))
		if err != nil {
			return err
		}
		return t.rowSink(ChannelSample.Of(b.Number))(shuffle.Bounds(samples, b.Op.(operator.Splitter).Ranges(), t.Partitions))
	case TaskRange:
		bounds, err := t.readAll(ChannelSample.Of(b.Number))
		if err != nil {
			return err
		}
		state := ChannelState.Of(b.Number)
		return t.copyInput(state, t.partitioner(state, shuffle.ByRange(b.Op.(operator.Splitter).Ranges(), bounds)).Add)
	case TaskMerge:
		return t.merge(ctx, b)
	case TaskSort:
		return t.sortRange(ctx, b)
	case TaskScan:
		return t.scan(ctx, b)
	case TaskPiece:
		for _, c := range t.Channels {
			if err := t.copyPiece(c); err != nil {
				return err
			}
		}
		return nil
	case TaskCount:
		return t.count(ctx, b)
	case TaskWrite, TaskEncode, TaskUpload:
		return t.runSinkTask(ctx, b)
	case TaskBucket, TaskFiles, TaskSegments, TaskStore:
		return t.runPartTask(ctx, b)
	case TaskSpread:
		return t.spread(b)
	}
	return errs.E(errs.Internal, "run task", "unknown kind %d", t.Kind)
}

// hashKeys returns the key columns of a block's channel.
func hashKeys(b *block, kind ChannelKind) []int {
	if kind == ChannelState {
		return b.Op.(operator.Merger).MergeKeys()
	}
	return b.Op.(operator.KeyedInputs).Keys(vector.Bit(kind == ChannelRight))
}

// appender returns the function that writes the blocks of a channel.
func (t *taskRun) appender(c Channel) shuffle.Appender {
	if pieces, ok := c.Pieces(); ok && t.PieceBytes > 0 {
		return t.pieceAppender(pieces)
	}
	return func(partition int, block []byte, size shuffle.Size) error {
		t.mu.Lock()
		t.result.Sizes[c] = t.result.Sizes[c].Plus(size)
		t.mu.Unlock()
		return t.io.Append(int(c), partition, block)
	}
}

func (t *taskRun) rowWriter(c Channel) *shuffle.RowWriter {
	w := &shuffle.RowWriter{To: t.appender(c)}
	t.flushes = append(t.flushes, w.Flush)
	return w
}

// rowSink returns a function that writes rows to a channel that has one partition.
func (t *taskRun) rowSink(c Channel) operator.Sink {
	w := t.rowWriter(c)
	return func(b *vector.Batch) error { return w.Write(0, b, vector.Rows(b.Len)) }
}

func (t *taskRun) partitioner(c Channel, route shuffle.Router) *shuffle.Partitioner {
	p := shuffle.NewPartitioner(t.appender(c), t.Partitions, route)
	t.flushes = append(t.flushes, p.Flush)
	return p
}

// open returns a reader for an input that the task must have.
func (t *taskRun) open(c Channel) (*shuffle.Reader, error) {
	if r := t.io.Open(c); r != nil {
		return r, nil
	}
	return nil, errs.E(errs.Internal, "run task", "the task has no input for channel %d", c)
}

// eachBatch calls f with the batches of an input, without their origins, and the index of the task that wrote each.
func (t *taskRun) eachBatch(c Channel, f func(task int, b *vector.Batch) error) error {
	r, err := t.open(c)
	if err != nil {
		return err
	}
	defer r.Close()
	return r.EachBatch(func(task int, label []byte, b *vector.Batch) error {
		if len(label) > 0 {
			b.Cols = b.Cols[:len(b.Cols)-originColumns]
		}
		return f(task, b)
	})
}

func (t *taskRun) copyInput(c Channel, to operator.Sink) error {
	return t.eachBatch(c, func(_ int, b *vector.Batch) error { return to(b) })
}

func (t *taskRun) readAll(c Channel) (*vector.Batch, error) {
	r, err := t.open(c)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	return r.ReadAll()
}

// merge runs a TaskMerge.
func (t *taskRun) merge(ctx context.Context, b *block) error {
	op, merged := b.Op.(operator.Merger), ChannelMerged.Of(b.Number)
	t.openHolder(b, t.budget)
	var out *shuffle.Partitioner
	keys, bounds := op.ExportMerged(func(rows *vector.Batch) error { return out.Add(rows) }), &vector.Batch{}
	if len(keys) > 0 {
		var err error
		if bounds, err = t.readAll(ChannelSample.Of(b.Number)); err != nil {
			return err
		}
	}
	out = t.partitioner(merged, shuffle.ByRange(keys, bounds))
	if err := t.importState(ctx, b, ChannelState.Of(b.Number)); err != nil {
		return err
	}
	return t.runBetweenStages(b, func(*countDelta) error { return op.Seal(ctx) })
}

// count runs a TaskCount.
func (t *taskRun) count(ctx context.Context, b *block) error {
	t.openHolder(b, t.budget)
	for _, kind := range slices.Backward([]ChannelKind{ChannelLeft, ChannelRight}[:len(b.In)]) {
		if err := t.load(ctx, b, kind.Of(b.Number)); err != nil {
			return err
		}
	}
	return t.runBetweenStages(b, func(d *countDelta) (err error) {
		d.out, err = b.Op.(operator.Counter).Count()
		return err
	})
}

// collect moves the task's counts to its result.
func (t *taskRun) collect() {
	for i, b := range t.g.blocks {
		d := &t.counts.sums[i]
		r := BlockResult{Block: i, In: d.in, Out: d.out, Bytes: d.bytes, Busy: d.busy, Measures: d.measures, Broken: d.broken}
		if slices.Max(d.rejected[:]) > 0 {
			r.Rejected = d.rejected[:]
		}
		if b.account != nil {
			r.Memory, r.Spilled = b.account.Usage()
		}
		if op, ok := b.Op.(operator.Tallier); ok && t.Kind != TaskWhole { // a step that sees all rows reports its own note
			r.Tally = op.Tally()
		} else if op, ok := b.Op.(exceptionCounter); ok {
			r.Tally = op.Exceptions()
		}
		if r.In+r.Out+r.Bytes+r.Memory+int64(r.Busy) > 0 || r.Rejected != nil {
			t.result.Blocks = append(t.result.Blocks, r)
		}
	}
	for reason, rows := range t.counts.reasons {
		t.result.Reasons = append(t.result.Reasons, ReasonResult{reason.block, reason.text, rows})
	}
}
