// Package recursive implements the steps at the boundary of a recursive SQL query. The steps between them are ordinary
// blocks of the plan, which the engine runs once for each iteration:
//
//	first rows  → recursive-start → … joins, filters, … → recursive → all rows
//	other table → recursive-input ↗
//
// Each of the three names the start in plan.Step.With. The rows that reach the end are the next output of the start.
// That path is not an edge, so a plan has no cycles.
package recursive

import (
	"context"
	"errors"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/spill"
	"github.com/runink/runink/pipeline/vector"
)

// Only the compiler can add these steps.
var (
	// Start emits the working table, which is the rows that the previous iteration added. If Step.Key is set, a row with
	// the key of an earlier row is dropped. If Step.N is set, the recursion ends once it has that many rows.
	Start = operator.Def{Name: "recursive-start", Bind: bindStart}
	// Input emits the same rows in each iteration.
	Input = operator.Def{Name: "recursive-input", Bind: bindInput}
	// End receives the rows of each iteration. After the last one, it emits the whole result.
	End = operator.Def{Name: "recursive", Bind: bindEnd}
)

// Step returns one of the steps of the recursion that begins at the block called start.
func Step(def *operator.Def, start string) *plan.Step {
	return &plan.Step{Kind: plan.StepKind(def.Name), With: start, Blocking: true, SQL: true}
}

// These limits stop a recursion that does not end.
const (
	// MaxIterations is the number of iterations that may add rows.
	MaxIterations = 1_000_000
	// A result on disk may be resultFactor times the slice's memory budget, and always minResultBytes.
	resultFactor   = 8
	minResultBytes = 1 << 30
	// One row may take 1/rowShare of that budget, and always minRowBytes.
	rowShare    = 32
	minRowBytes = 1 << 20
)

const (
	op          = "run a recursive query"
	runawayHint = "add a condition that ends the recursion; if the data has cycles, use UNION without a depth or a path, or skip the nodes that the path contains"
)

// input implements Input.
type input struct {
	drainer
	rows *rowList
}

func bindInput(*operator.Setup) (operator.Operator, error) { return &input{}, nil }

func (*input) Use(out []bool) [][]bool    { return [][]bool{out} }
func (i *input) Open(a *spill.Account)    { i.rows = newRowList(a) }
func (*input) Seal(context.Context) error { return nil }
func (i *input) Close() error             { return i.rows.clear() }

func (i *input) Drain(context.Context, bool) (operator.Results, error) { return i.drain(i.rows), nil }

func (i *input) Worker(int, int) operator.Push {
	return inOrder(func(b *vector.Batch) error { return i.rows.add(b, vector.Rows(b.Len)) })
}

// inOrder passes the batches of all workers to add, one at a time and in stream order.
func inOrder(add operator.Sink) operator.Push {
	return func(in *vector.Batch, out operator.Output) error {
		if err := out.InOrder(); err != nil {
			return err
		}
		return add(in)
	}
}

// start implements Start, and holds the state of the recursion.
type start struct {
	drainer
	*operator.Setup
	account                *spill.Account
	working, added, result *rowList
	iterations             int

	keys     []int
	seen     vector.KeyTable
	probe    vector.Probe
	reserved int64 // for seen
}

func bindStart(s *operator.Setup) (operator.Operator, error) {
	keys, err := operator.Columns(s.In(0), s.Block.Step.Key...)
	return &start{Setup: s, keys: keys}, err
}

func (s *start) Use([]bool) [][]bool           { return [][]bool{operator.AllColumns(s.In(0))} }
func (s *start) Worker(int, int) operator.Push { return inOrder(s.add) }
func (s *start) Seal(context.Context) error    { return s.advance() }

func (s *start) Open(a *spill.Account) {
	s.account = a
	s.working, s.added, s.result = newRowList(a), newRowList(a), newRowList(a)
}

func (s *start) Drain(context.Context, bool) (operator.Results, error) {
	return s.drain(s.working), nil
}

func (s *start) add(b *vector.Batch) error {
	rows := vector.Rows(b.Len)
	// A single row cannot spill, and a value that doubles in each iteration would exhaust the memory long before the disk.
	if size := int64(textPerRow(b, rows)); size > max(s.account.Memory/rowShare, minRowBytes) {
		return errs.E(errs.Exhausted, op, "a row has grown to %d bytes after %d iterations", size, s.iterations).
			WithHint("raise memory in @requires, or %s", runawayHint)
	}
	if len(s.keys) > 0 {
		_, rows = s.seen.Add(&s.probe, b.Columns(nil, s.keys), b.Len)
	}
	if err := s.checkSize(); err != nil {
		return err
	}
	if err := s.added.add(b, rows); err != nil {
		return err
	}
	return s.result.add(b, rows)
}

func (s *start) checkSize() error {
	a := s.account
	// The keys cannot spill. They may use half of the working memory too, because rows may have taken all the rest.
	if growth := s.seen.Size() - s.reserved; a.Reserve(growth) {
		s.reserved += growth
	} else if growth > a.MaxReserved()/2 {
		return errs.E(errs.Exhausted, op, "the %d distinct rows of its UNION do not fit in memory", s.seen.Len()).
			WithHint("raise memory in @requires, or use UNION ALL, which can spill to disk")
	}
	limit := max(resultFactor*a.Memory, minResultBytes)
	if a.Disk == nil && a.Memory > 0 {
		limit = a.Memory / 2
	}
	if s.result.storedBytes+s.seen.Size() > limit {
		return errs.E(errs.Exhausted, op, "its rows need more than %d bytes after %d iterations", limit, s.iterations).
			WithHint("raise memory in @requires, or %s", runawayHint)
	}
	return nil
}

// advance makes the added rows the working table.
func (s *start) advance() error {
	s.working, s.added = s.added, s.working
	if n := s.Block.Step.N; n > 0 && s.result.rows >= n {
		return s.Close()
	}
	return s.added.clear()
}

// Close releases all but the result, which the end has yet to emit.
func (s *start) Close() error {
	s.account.Release(s.reserved)
	s.seen, s.reserved = vector.KeyTable{}, 0
	return errors.Join(s.working.clear(), s.added.clear())
}

// end implements End and operator.LoopEnd.
type end struct {
	drainer
	fields []plan.Field
	start  *start
}

func bindEnd(s *operator.Setup) (operator.Operator, error) { return &end{fields: s.In(0)}, nil }

func (e *end) Use([]bool) [][]bool           { return [][]bool{operator.AllColumns(e.fields)} }
func (e *end) Worker(int, int) operator.Push { return inOrder(e.start.add) }
func (*end) Open(*spill.Account)             {}
func (*end) Seal(context.Context) error      { return nil }
func (e *end) Close() error                  { return e.start.result.clear() }

func (e *end) Drain(context.Context, bool) (operator.Results, error) {
	return e.drain(e.start.result), nil
}

func (e *end) Attach(first operator.Operator) error {
	s, ok := first.(*start)
	if !ok || len(s.In(0)) != len(e.fields) {
		return errs.E(errs.Invalid, op, "its start does not match its end")
	}
	e.start = s
	return nil
}

func (e *end) Advance() (bool, error) {
	s := e.start
	if err := s.advance(); err != nil || s.working.rows == 0 {
		return false, err
	}
	s.iterations++
	if s.iterations > MaxIterations {
		return false, errs.E(errs.Exhausted, op, "it has not ended after %d iterations", MaxIterations).WithHint(runawayHint)
	}
	return true, nil
}
