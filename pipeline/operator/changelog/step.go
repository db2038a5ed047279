// Package changelog has what incremental steps share, and the steps at the start and the end of a changelog.
//
// A changelog is a stream in which each batch either adds rows or retracts rows that were added before
// (vector.Origins.Retracts). Stateless steps need not know this, because they pass the origins on.
//
// An incremental step only collects its input until the next barrier. It then applies the net change to its state,
// and emits the net change of its result. This has three consequences:
//
//   - The order of changes between two barriers does not matter. A retraction may overtake its row.
//   - A key that changes many times costs one change.
//   - No step emits a row that belongs to neither the previous result nor the new one.
package changelog

import (
	"errors"
	"slices"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/spill"
	"github.com/runink/runink/pipeline/state"
	"github.com/runink/runink/pipeline/vector"
)

// Step is embedded by incremental steps.
type Step struct {
	*operator.Keyed
	sets []*Rows

	started, flushing bool
	// erased is true if `runink forget` has removed rows from the state. Their retractions are then ignored.
	erased bool

	picked, both vector.Batch
	rows         []int32
	weights      []int64
	distinct     vector.KeyTable
	probe        vector.Probe
}

// NewStep returns a Step that calls flush at each barrier, and then discards the pending changes of all its Rows.
func NewStep(setup *operator.Setup, flush func(operator.Output) error) (*Step, error) {
	k, err := operator.NewKeyed(setup)
	if err != nil {
		return nil, err
	}
	s := &Step{Keyed: k}
	k.Flush = func(out operator.Output) error {
		s.start()
		for _, r := range s.sets {
			r.mergeRecent()
		}
		s.flushing = true
		err := flush(out)
		s.flushing = false
		for _, r := range s.sets {
			if r.Pending.Len() > 0 && !r.keepsPending {
				r.Pending.Clear()
			}
		}
		return err
	}
	k.Fire = k.Flush
	return s, nil
}

func (s *Step) start() {
	if s.started {
		return
	}
	s.started, s.erased = true, s.Tree.Find([]byte{state.ErasedKey}) != nil
	if s.erased {
		s.Ctx.Log().Warn("`runink forget` erased rows that had not been deleted at the source, so results may still count them; run with --reread to recompute the results", "step", s.Block.Name)
	}
}

// Open implements operator.Holder.
func (s *Step) Open(a *spill.Account) {
	s.Keyed.Open(a)
	s.Tree = state.NewTree(a.Disk, s.Memory/4, true).Borrowing(s.Reserve)
	for _, r := range s.sets { // Pending changes arrive in random order, so spilling them costs more.
		share := s.Memory / 4 * 3 / int64(len(s.sets))
		r.Pending = state.NewTree(a.Disk, share/2, false).Borrowing(s.Reserve)
		r.recent, r.maxRecent = state.NewTree(nil, 0, false), max(share/2, minRecentBytes)
	}
}

// Close implements operator.Holder.
func (s *Step) Close() error {
	if s.Tree == nil {
		return nil
	}
	err := errors.Join(s.Keyed.Close(), s.Tree.Close())
	for _, r := range s.sets {
		err = errors.Join(err, r.Pending.Close())
	}
	return err
}

// Use implements operator.Operator. All columns are stored, so that the state does not depend on downstream blocks.
func (s *Step) Use([]bool) (in [][]bool) {
	for i := range s.Block.In {
		in = append(in, operator.AllColumns(s.In(i)))
	}
	return in
}

// CheckCount validates the number of copies of a row after a change, and returns the number to store.
func (s *Step) CheckCount(n int64) (int64, error) {
	if n >= 0 || s.erased {
		return max(n, 0), nil
	}
	return 0, errs.E(errs.Invalid, "", "a change retracts a row that the step has not received").
		WithHint("the source has lost a change, or `runink forget` erased rows that still exist there; run with --reread")
}

// CheckFits returns an error if the rows of one key, which must be in memory together, are too large.
func (s *Step) CheckFits(b *vector.Batch) error {
	if limit := max(s.Account.MaxReserved()/2, 16*batchBytes); b.Size() > limit {
		return errs.E(errs.Exhausted, "", "the rows of one key exceed %d MiB", limit>>20).WithHint("add a column to the key, or raise the memory in @requires")
	}
	return nil
}

const (
	batchRows  = 1024
	batchBytes = 1 << 20

	minRecentBytes = 32 << 10
)

// IsFull reports whether a batch that is being filled should be processed.
func IsFull(b *vector.Batch) bool {
	return b.Len >= batchRows || b.Len%16 == 0 && b.Size() >= batchBytes
}

// Weight returns the number of copies that each row of a batch adds.
func Weight(b *vector.Batch) int64 { return 1 - 2*int64(vector.Bit(b.From.Retracts)) }

// retracting is an Output whose generated rows are retractions.
type retracting struct{ operator.Output }

// SetOrigins implements operator.Output.
func (r retracting) SetOrigins(b *vector.Batch, seq uint64) {
	r.Output.SetOrigins(b, seq)
	b.From.Retracts = true
}

// Pass is the operator.Push that emits its rows unchanged.
func Pass(b *vector.Batch, out operator.Output) error { return out.Emit(b) }

// Emit passes weights[i] copies of row i to emit. A negative weight retracts that many copies.
func (s *Step) Emit(b *vector.Batch, weights []int64, emit operator.Push, out operator.Output) error {
	if err := s.emitCopies(b, weights, -1, emit, retracting{out}); err != nil {
		return err
	}
	return s.emitCopies(b, weights, 1, emit, out)
}

func (s *Step) emitCopies(b *vector.Batch, weights []int64, sign int64, emit operator.Push, out operator.Output) error {
	send := func() error {
		if err := out.Context().Err(); err != nil || len(s.rows) == 0 {
			return err
		}
		s.picked.Pick(b, s.rows, nil)
		s.rows = s.rows[:0]
		out.SetOrigins(&s.picked, out.Position(s.picked.Len))
		return emit(&s.picked, out)
	}
	for row, weight := range weights {
		for range weight * sign {
			if s.rows = append(s.rows, int32(row)); len(s.rows) < 2*batchRows {
				continue
			}
			if err := send(); err != nil {
				return err
			}
		}
	}
	return send()
}

// Collect adds rows with a weight to the next call of EmitCollected. If rows is nil, it adds all rows of b.
func (s *Step) Collect(b *vector.Batch, rows []int32, weight int64) {
	if b.Len == 0 || rows != nil && len(rows) == 0 {
		return
	}
	s.both.Append(b, rows)
	for len(s.weights) < s.both.Len {
		s.weights = append(s.weights, weight)
	}
}

// EmitCollected is like Emit for the collected rows. Equal rows with opposite weights cancel each other.
func (s *Step) EmitCollected(emit operator.Push, out operator.Output) error {
	if slices.Contains(s.weights, -1) {
		s.cancelEqualRows()
	}
	err := s.Emit(&s.both, s.weights, emit, out)
	s.both.Clear()
	s.weights = s.weights[:0]
	return err
}

func (s *Step) cancelEqualRows() {
	columns := slices.Clone(s.both.Cols)
	for i, v := range columns {
		if v.Kind == vector.Float { // As a key, -0 would equal 0.
			columns[i] = &vector.Vector{Kind: vector.Int, N: v.N, Null: v.Null}
		}
	}
	s.distinct.Clear()
	numbers, newRows := s.distinct.Add(&s.probe, columns, s.both.Len)
	for row, number := range numbers {
		if first := int(newRows[number]); first != row {
			s.weights[first], s.weights[row] = s.weights[first]+s.weights[row], 0
		}
	}
}

// Intercept returns an Output that passes the emitted rows to f.
func Intercept(out operator.Output, f func(*vector.Batch) error) operator.Output {
	return intercepted{out, f}
}

type intercepted struct {
	operator.Output
	emit func(*vector.Batch) error
}

// Emit implements operator.Output.
func (i intercepted) Emit(b *vector.Batch) error { return i.emit(b) }
