// Package operator says what a step is to the engine. Each step is a folder below this one, and a line in package all.
//
// Workers push batches through an Operator, in no order. One that needs the order of its stream takes positions from its
// Output and sorts by them, so no result depends on the number of workers or on what went to disk. An operator that keeps
// rows is a Holder. Its methods are called while no worker runs. One that keeps them by key and time, as an
// endless stream needs, embeds a Keyed.
package operator

import (
	"context"

	"github.com/runink/runink/internal/annotation"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/spill"
	"github.com/runink/runink/pipeline/vector"
	"github.com/runink/runink/sdk"
)

// Operator is one step of one slice.
type Operator interface {
	// Use tells which columns of the output later blocks read, and returns those that the step reads of each input. It is
	// called once, before any row. Other columns are nil in batches of the input, and may be nil in the output.
	Use(out []bool) (in [][]bool)
	// Worker returns what one worker calls with the batches of an input. Workers count from 0.
	Worker(number, input int) Push
}

// Push handles a batch that has rows. An error ends the run.
type Push func(in *vector.Batch, out Output) error

// Holder is an Operator that keeps rows: those of its only input, or those of its second input before the first begins.
type Holder interface {
	Operator
	// Open is called before any row.
	Open(*spill.Account)
	// Seal says that the input whose rows are kept has ended.
	Seal(ctx context.Context) error
	// Drain returns the rows that the step has to put out by itself, or nil. It is called after Seal, and then whenever
	// a stream of its first input has ended, until it returns nil; last says that no further one follows.
	Drain(ctx context.Context, last bool) (Results, error)
	// Close gives memory and disk back. It may be called again.
	Close() error
}

// Results are rows in pieces. Next returns io.EOF after the last one; workers do the tasks at the same time.
type Results interface {
	Next() (Task, error)
	Close() error
}

// Task puts out some rows.
type Task func(out Output) error

// Counter is a Holder whose result is a number of rows, and no rows.
type Counter interface {
	Holder
	Count() (int64, error)
}

// Limiter is an Operator that passes on only the first rows of its stream.
type Limiter interface{ First() int64 }

// Limitable is an Operator that works less if it knows that only its first rows are read.
type Limitable interface{ Limit(n int64) }

// Deferrer is an Operator that may take batches with deferred columns. It loads those that it looks at, and passes the
// others on. Defers is called before Worker.
type Deferrer interface{ Defers(input int) bool }

// Filter is an Operator that does nothing but keep the rows for which a condition holds.
type Filter interface{ Condition() *expr.Node }

// Swapper is a Holder of its second input that keeps fewer rows if it has seen its first input.
type Swapper interface {
	CanSwap() bool
	// Swap returns what all workers call with the batches of the first input, before any of the second. They come again later.
	Swap() Push
}

// Combiner is an Operator to which other slices can send a few rows that stand for many: a partial result.
type Combiner interface {
	// Combine returns what one worker of such a slice calls with its batches, or nil. The function returns a partial result
	// that begins with the key columns, or nil if the rows are to travel as they are. Neither Use nor Open is called before.
	Combine() func(in *vector.Batch) *vector.Batch
	// Merge is Worker for partial results.
	Merge(number int) Merge
}

// Merge takes a part of the partial result of a batch of so many rows. It may change it.
type Merge func(partial *vector.Batch, rows int, out Output) error

// Opener is an Operator that connects to another system before the first row.
type Opener interface{ Connect() error }

// Ender is an Opener that is told when its slice ends, well or not.
type Ender interface{ End() error }

// Output takes what a step makes of a batch.
type Output interface {
	// Emit passes rows on.
	Emit(b *vector.Batch) error
	// Reject refuses a row for an error of the step.
	Reject(b *vector.Batch, row int, err error) error
	// Unmatched hands over the rows of the first input for which a join has found no partner.
	Unmatched(b *vector.Batch, rows []int32) error
	// Drops counts n such rows in place of Unmatched, if nobody wants them. It reports whether it has.
	Drops(n int) bool
	// Late hands over rows whose time has passed.
	Late(b *vector.Batch, rows []int32) error
	// InOrder returns when all earlier batches of the stream have gone through all steps. No other worker is past such a call then.
	InOrder() error
	// Position returns the first of n ascending numbers. They are greater than 0, and greater for a later batch of the stream.
	Position(n int) uint64
	// Made gives origins to rows that come from no record. They are batch number seq of the step.
	Made(b *vector.Batch, seq uint64)
	// Annotate writes annotations about records.
	Annotate(from *vector.Origins, remarks []Remark) error
	// Track says that a user's code runs on a row, which a panic then names. It is called with nil before rows are passed on.
	Track(*Progress)
	// Context ends when any batch has failed.
	Context() context.Context
}

// Progress is the row of the first input that a step is at.
type Progress struct {
	Batch *vector.Batch
	Row   int
	// Number is that of the batch's first row among all of the input, from 1. It is 0 for a batch that has just been pushed.
	Number int64
}

// Remark is an annotation that does not name its dataset yet. Without a key it does not name its record either.
type Remark struct {
	annotation.Annotation
	Origin sdk.Origin
	Values []byte // what the step has read of the row
	// MaskedValues are the same with masks, if the record is named by its content and has pii columns.
	MaskedValues []byte
}

// RejectEach refuses the rows that have an error.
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
