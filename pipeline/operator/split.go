package operator

import (
	"context"

	"github.com/runink/runink/pipeline/vector"
)

// A batch run on several nodes divides a step's work among tasks. Each task has its own operator. The interfaces in
// this file let those operators pass their state to each other as batches, whose columns only the step interprets.
// Row positions increase from one task to the next, so the result is the same as that of a single operator.

// Sink receives exported batches and does not retain them.
type Sink func(*vector.Batch) error

// Splitter is a blocking Holder whose input can be divided among tasks.
type Splitter interface {
	Holder
	// Export makes the operator pass its state to sink instead of keeping it. It is called after Open and before the
	// first row. Seal passes on the remainder, and Drain is not called. Workers call sink concurrently.
	Export(sink Sink)
	// Import returns the function that one worker calls with exported batches, in place of Worker.
	Import(number int) Sink
	// Ranges returns the columns of the exported batches that determine the order of the step's output. The output
	// can be produced by one task for each range of these keys. It returns no keys if a single task must produce it.
	Ranges() []vector.SortKey
}

// Merger is a Splitter whose exported rows must be merged by key before they are divided into ranges.
type Merger interface {
	Splitter
	// MergeKeys returns the key columns of the exported batches, or none if they cannot be merged separately.
	MergeKeys() []int
	// ExportMerged makes Seal pass the merged rows to sink. It returns their columns that correspond to Ranges.
	ExportMerged(sink Sink) []vector.SortKey
	// ImportMerged is like Import, for merged rows. It is called even if the task's range has none.
	ImportMerged() Sink
}

// Scanner is a Splitter whose result for a row may depend on the rows of other ranges. The ranges are sorted
// separately. One task then scans the few columns that the results depend on, and returns them to the ranges.
type Scanner interface {
	Splitter
	// Scans reports whether the step needs this.
	Scans() bool
	// ExportSorted makes Seal pass the imported rows to sink, in order and with the columns that Scan reads. It is called
	// before Import.
	ExportSorted(sink Sink)
	// Scan calls input with a function that receives the sorted rows of all ranges. It then passes a result for each of
	// them to results, in order. It may omit the last rows, which the step then does not emit.
	Scan(ctx context.Context, input func(Sink) error, results Sink) error
	// ImportResults returns the function that receives the results of a range in order, before Drain.
	ImportResults() Sink
}

// KeyedInputs is an Operator that compares only rows with equal keys, so its inputs can be divided by key.
type KeyedInputs interface {
	// Keys returns the key columns of an input.
	Keys(input int) []int
}

// Matcher is a join. Once its second input is sealed in memory, the workers of several tasks may share it.
type Matcher interface {
	Holder
	KeyedInputs // a cross join has no keys
	// KeepsRight reports whether the join emits the unmatched rows of its second input.
	KeepsRight() bool
	// FilterByKeys indexes a batch that consists of the first input's key columns. Each call of the result returns a
	// function for one worker, which selects the rows of the second input that have one of these keys.
	FilterByKeys(ctx context.Context, keys *vector.Batch) (func() func(right *vector.Batch) []int32, error)
	// Lookup indexes rows of the second input. The result takes distinct keys of the first input and returns the rows
	// that the join needs for them. Rows with the same key keep their order.
	Lookup(ctx context.Context, right *vector.Batch) (func(keys *vector.Batch) []int32, error)
	// WithRowIDs makes dst a view of rows of the second input, with one more column that numbers them from first.
	WithRowIDs(dst, right *vector.Batch, first uint64)
	// ExportMatches prepares a join that keeps unmatched rows for a second input with row IDs. Its last Drain passes
	// the IDs of the matched rows to sink, and emits no unmatched rows, because another task may have matched them.
	ExportMatches(sink Sink)
}

// Tallier is an Operator that counts something about its input, and reports the total in a note. The total of a
// divided step is known only after all its tasks have ended.
type Tallier interface {
	Tally() int64
	// TallyNote returns the note for a total above 0.
	TallyNote(total int64) string
}
