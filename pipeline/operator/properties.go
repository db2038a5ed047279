package operator

import "github.com/runink/runink/internal/plan"

// Properties is what the compiler needs to know about a step in order to trace its columns, run it in parallel and
// use it on an unbounded stream. The compiler uses these properties instead of testing the step's name.
//
// The zero value describes a step that may drop or add rows and that does not depend on their order.
//
// Two properties are in plan.Step instead, because nodes read them from the plan: whether the step blocks
// (IsBlocking), and its partition key (Key and On).
type Properties struct {
	// Rows and columns.

	// OneToOne is true if the step emits exactly one row for each input row that it does not reject.
	OneToOne bool
	// Filters is true if the step does nothing but drop the rows that do not satisfy a condition. If the step
	// rejects a row because the condition cannot be evaluated, no output is lost, because that row did not satisfy
	// the condition.
	Filters bool
	// Samples is true if the step chooses rows regardless of their values.
	Samples bool
	// Aggregates is true if each output row summarizes a group of rows, and plan.Step.Exprs holds the aggregate calls.
	Aggregates bool
	// Limit is the number of leading rows that the step keeps, or 0 if the step is not such a limit.
	Limit int64
	// Exprs specifies what plan.Step.Exprs holds.
	Exprs ExprKind
	// Unnests lists the list columns that the step replaces with their elements.
	Unnests []string
	// CopiesUnread is true if the step handles one row at a time and passes through the columns that it does not
	// read. The step works the same whether or not those columns are nullable.
	CopiesUnread bool
	// FixedTypes is true if the compiler must not widen the types of the step's input columns.
	FixedTypes bool
	// Auxiliary is true for a step that the compiler inserts to prepare the input of another step. Slices are not
	// named after an auxiliary step, and messages refer to its upstream block instead.
	Auxiliary bool

	// Partitioning.

	// KeyIsRow is true if the step groups rows by all of their columns.
	KeyIsRow bool
	// NotParallel is the reason why the step can only run in one slice, or "" if there is none.
	NotParallel string
	// NotParallelHint replaces the default hint for NotParallel, which is to remove @parallel.
	NotParallelHint string
	// Isolated is true if the step needs its own slice, because no other block may use its credentials or
	// connections.
	Isolated bool
	// Merge specifies how one slice combines the results of several slices.
	Merge MergeKind
	// WithLimit returns a step that computes only the first n rows of this step's output. It may be nil.
	WithLimit func(n int64) *plan.Step

	// Row order.

	// KeepsOrder is true if the step emits rows in input order. It is needed only for a step that blocks or has
	// time-based state, because such steps are otherwise assumed to define their own order.
	KeepsOrder bool
	// SetsOrder is true if the order of the output does not depend on the order of the input.
	SetsOrder bool
	// OrderDependence names the feature that makes the output values depend on the input order, for use in a
	// message. It is "" if there is none.
	OrderDependence string
	// OrderedCalls lists the functions whose results depend on the input order if plan.Step.Exprs calls them.
	OrderedCalls []string

	// Unbounded input.

	// UnboundedHint tells the user how to make a blocking step work on an unbounded stream. It may be "".
	UnboundedHint string
	// Incremental is true for a blocking step that becomes incremental (plan.Timed.Incremental) if its input is unbounded.
	Incremental bool
	// AcceptsWithin is true if the step accepts within=.
	AcceptsWithin bool
	// PassesUpdates is true if the step may come between an updating aggregate and the sink that upserts the
	// aggregate's results.
	PassesUpdates bool
	// Late specifies what a step with event time does with late rows.
	Late Late
}

// ExprKind specifies what the entries of plan.Step.Exprs hold.
type ExprKind int

// The kinds of entry.
const (
	ExprsOther        ExprKind = iota // calls that only the step interprets, or nothing
	ExprsComputed                     // expressions on the input row
	ExprsRenamed                      // names of input columns
	ExprsCast                         // conversions of the input column that has the entry's name
	ExprsRightColumns                 // names of columns on the right side of a join
)

// MergeKind specifies how the results of several slices are combined into the result of a blocking step.
type MergeKind int

// The ways to combine results.
const (
	MergeNone   MergeKind = iota // all rows of a group must reach the same slice
	MergeStates                  // each slice sends partial states, and the step combines them
	MergeSorted                  // each slice runs the step, and the step merges their sorted outputs
	MergeRerun                   // each slice runs the step, and the step runs again on their outputs
)

// Late specifies what happens to a row that arrives after the watermark has passed its event time.
type Late int

// The ways to handle a late row.
const (
	LateToPort   Late = iota // the row leaves through the port named late
	LateRejected             // the row is rejected
	LateAccepted             // the row is processed like any other
)
