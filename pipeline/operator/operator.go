// Package operator defines the interface between steps and the engine. Each built-in step has its own subpackage and
// an entry in package all.
//
// The central invariant is that a step's result does not depend on the number of workers or on which rows were
// spilled to disk. Workers push batches through an Operator concurrently and in no particular order, so arrival
// order is meaningless. An operator that needs stream order gets row positions from its Output and sorts by them.
//
// An operator that buffers rows is a Holder. The engine calls Holder methods only while no worker uses the operator. An
// operator that keeps state by key and time, as unbounded streams require, embeds a Keyed.
package operator

import (
	"context"
	"sync/atomic"

	"github.com/runink/runink/internal/data/annotation"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/spill"
	"github.com/runink/runink/pipeline/vector"
	"github.com/runink/runink/sdk"
)

// Operator is the runtime instance of one step in one slice.
type Operator interface {
	// Use takes the set of output columns that downstream blocks read, and returns the set of columns that the step
	// reads from each input. It is called once, before any row. Unused columns are nil in input batches and may be
	// nil in output batches.
	Use(out []bool) (in [][]bool)
	// Worker returns the function that one worker calls with each batch of the given input. Workers are numbered
	// from 0.
	Worker(number, input int) Push
}

// Push processes a non-empty batch. An error fails the run.
type Push func(in *vector.Batch, out Output) error

// Holder is an Operator that buffers rows. A Holder with one input buffers that input. A Holder with two inputs
// buffers the second input before the first input starts.
type Holder interface {
	Operator
	// Open is called before the first row.
	Open(*spill.Account)
	// Seal signals that the buffered input has ended.
	Seal(ctx context.Context) error
	// Drain returns the rows that the step has held back and must now emit, or nil if there are none. It is called
	// after Seal, and again each time a stream of the first input ends. On each occasion, the engine repeats the
	// call until it returns nil. last is true if no more streams follow.
	Drain(ctx context.Context, last bool) (Results, error)
	// Close releases memory and disk space. It may be called more than once.
	Close() error
}

// Results is a sequence of tasks that together emit a step's rows. Next returns io.EOF after the last task. Workers
// run the tasks concurrently.
type Results interface {
	Next() (Task, error)
	Close() error
}

// SizedResults is a Results that knows its number of tasks, so that the engine starts no idle workers.
type SizedResults interface{ Tasks() int }

// LoopEnd is a blocking Holder whose input the engine produces repeatedly, starting at the block in plan.Step.With.
type LoopEnd interface {
	// Attach provides the operator of that block, before the first row.
	Attach(start Operator) error
	// Advance ends an iteration, and reports whether another one must follow.
	Advance() (more bool, err error)
}

// Task emits one chunk of a step's results.
type Task func(out Output) error

// Counter is a Holder that produces a row count instead of rows.
type Counter interface {
	Holder
	Count() (int64, error)
}

// Limiter is an Operator that emits only a fixed number of rows from the start of its stream.
type Limiter interface{ RowLimit() int64 }

// Limitable is an Operator that can save work if it knows that only its first n output rows are read.
type Limitable interface{ Limit(n int64) }

// Deferrer is an Operator that may accept batches with deferred (not yet decoded) columns. It loads the columns that
// it reads and passes the remaining columns through. Defers is called before Worker.
type Deferrer interface{ Defers(input int) bool }

// Filter is an Operator whose only effect is to keep the rows that satisfy a condition.
type Filter interface{ Condition() *expr.Node }

// Swapper is a Holder that buffers its second input, and that can buffer fewer of those rows if it reads its first
// input beforehand.
type Swapper interface {
	CanSwap() bool
	// Swap returns a function that all workers call with the batches of the first input, before any batch of the
	// second input. The first input is pushed again later in the normal way.
	Swap() Push
}

// Combiner is an Operator that supports pre-aggregation: upstream slices can send it a small partial result instead
// of the original rows.
type Combiner interface {
	// Combine returns the function that one worker of an upstream slice calls with each batch. It returns nil if the
	// step cannot pre-aggregate. Combine is called without a prior call to Use or Open.
	//
	// The function's result is a partial result whose leading columns are the keys, or nil if the batch should be
	// sent unchanged.
	Combine() func(in *vector.Batch) *vector.Batch
	// Merge is the equivalent of Worker for partial results.
	Merge(number int) Merge
}

// Merge processes this slice's share of the partial result for one batch, and may modify partial. rows is the number
// of rows in the original batch.
type Merge func(partial *vector.Batch, rows int, out Output) error

// Opener is an Operator that connects to an external system before the first row.
type Opener interface{ Connect() error }

// Ender is an Opener that is notified when its slice ends, whether it succeeded or failed.
type Ender interface{ End() error }

// Output receives everything that a step produces from a batch.
type Output interface {
	// Emit passes rows downstream.
	Emit(b *vector.Batch) error
	// Reject rejects a row that the step failed to process.
	Reject(b *vector.Batch, row int, err error) error
	// Unmatched receives the rows of a join's first input that have no match.
	Unmatched(b *vector.Batch, rows []int32) error
	// DropUnmatched is a cheaper alternative to Unmatched. If unmatched rows would be discarded anyway, it adds n to
	// the count of unmatched rows and returns true. Otherwise it returns false.
	DropUnmatched(n int) bool
	// Late receives the rows that arrived after their deadline.
	Late(b *vector.Batch, rows []int32) error
	// InOrder blocks until all earlier batches of the stream have passed through all steps. The code after the call
	// therefore runs in stream order, on one worker at a time.
	InOrder() error
	// Position reserves n consecutive row positions and returns the first. Positions are greater than 0 and increase
	// in stream order.
	Position(n int) uint64
	// SetOrigins assigns origins to rows that the step generated and that have no source record. seq is the batch's
	// sequence number in the step's output.
	SetOrigins(b *vector.Batch, seq uint64)
	// Annotate writes annotations about records.
	Annotate(origins *vector.Origins, annotations []PendingAnnotation) error
	// Track tells the engine which row user code is processing, so that a panic can be attributed to that row. Call
	// it with nil before emitting rows.
	Track(*Progress)
	// Context returns a context that is cancelled when any batch fails.
	Context() context.Context
	// Cancelled returns an error once the result of this batch is no longer needed. Emit checks that too, so only a step
	// that can work long without a result has to call it.
	Cancelled() error
}

// Progress identifies the row of the first input that a step is processing.
type Progress struct {
	Batch *vector.Batch
	Row   int
	// Number is the 1-based position of the batch's first row in the entire input. It is set for a batch that the
	// step buffered, and is 0 for a batch that has just been pushed.
	Number int64
	// RowBegan is set by Output.Track, and may be nil. The engine clears the flag to see whether the step advances.
	RowBegan *atomic.Bool
}

// Begin records that the step starts on a row.
func (p *Progress) Begin(row int) {
	p.Row = row
	if p.RowBegan != nil && !p.RowBegan.Load() { // A load costs far less than a store.
		p.RowBegan.Store(true)
	}
}

// PendingAnnotation is an annotation whose dataset reference is not filled in yet. If the step has no key, the
// record reference is not filled in either.
type PendingAnnotation struct {
	annotation.Annotation
	Origin sdk.Origin
	Values []byte // the row's values that the step read
	// MaskedValues is Values with the PII columns masked. It is set if the record is identified by its content and
	// has PII columns.
	MaskedValues []byte
}

// KeepValid is like RejectEach, and returns the other rows. It may use buffer for them.
func KeepValid(out Output, b *vector.Batch, errs []error, buffer *vector.Batch) (*vector.Batch, error) {
	if errs == nil {
		return b, nil
	}
	if err := RejectEach(out, b, errs); err != nil {
		return nil, err
	}
	valid := slicesx.Without(vector.Rows(b.Len), func(row int32) bool { return errs[row] != nil })
	return buffer.Keep(b, valid, nil), nil
}

// RejectEach rejects each row of b that has a non-nil entry in errs.
func RejectEach(out Output, b *vector.Batch, errs []error) error {
	for row, cause := range errs {
		if cause == nil {
			continue
		}
		if err := out.Reject(b, row, cause); err != nil {
			return err
		}
	}
	return nil
}
