// Package execstep runs Python steps and exec steps. Such a step is a child process that answers each Arrow batch with
// one Arrow batch. docs/pipelines/exec-steps.md defines the protocol.
//
// A worker waits for its answer, so no row is in flight at a checkpoint. An answer is never converted or padded to fit:
// wrong columns, types or row counts fail the run.
package execstep

import (
	"cmp"
	"errors"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/runink/runink/internal/data/member"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/expr/stored"
	"github.com/runink/runink/pipeline/format/arrow"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/vector"
	"github.com/runink/runink/sdk"
)

type step struct {
	*operator.Setup
	*plan.External
	sent, added  []plan.Field
	sentColumns  []int // in the input
	keyColumns   []int // in the input; see plan.Block.ShuffleKey
	addedColumns []int // in the output
	members      []*member.Spec
	infinities   stored.InfinityFinder
	passed       *operator.Projection
	pool         *pool
	exceptions   atomic.Int64
}

// exceptionPrefix starts the error of a row for which runner.py has caught an exception.
const exceptionPrefix = "\x00exception\x00"

// Bind implements operator.Bind. It starts no process.
func Bind(setup *operator.Setup) (_ operator.Operator, err error) {
	s := &step{Setup: setup, External: setup.Block.Step.External, passed: operator.Project(setup.In(0), setup.Out())}
	if s.sentColumns, err = operator.Columns(s.In(0), s.Input...); err != nil {
		return nil, err
	}
	for _, column := range s.sentColumns {
		s.sent = append(s.sent, s.In(0)[column])
	}
	s.sent = arrow.StepFields(s.sent, s.LogicalTypes)
	s.infinities = stored.NewInfinityFinder(s.sent, func(plan.Field) bool { return true })
	if s.keyColumns, err = operator.Columns(s.In(0), s.Block.ShuffleKey()...); err != nil {
		return nil, err
	}
	var names []string
	for _, f := range arrow.AnswerFields(s.Plan.Schemas[s.Answer].Fields, s.LogicalTypes) {
		f.Optional = false
		s.added, names = append(s.added, f), append(names, f.Name)
	}
	if s.addedColumns, err = operator.Columns(s.Out(), names...); err != nil {
		return nil, err
	}
	for i, column := range s.addedColumns {
		s.added[i].NullElements = s.Out()[column].NullElements
	}
	if s.members, err = memberSpecs(s.added); err != nil {
		return nil, err
	}
	s.pool = operator.Shared(s.Host, s.Block.Name, s.newPool)
	return s, nil
}

// Use implements operator.Operator.
func (s *step) Use(out []bool) [][]bool {
	out = slices.Clone(out)
	for _, column := range s.addedColumns {
		out[column] = false
	}
	return [][]bool{operator.WithColumns(s.passed.Reads(out), slices.Concat(s.sentColumns, s.keyColumns)...)}
}

// Connect implements operator.Opener. It starts a process, so that a broken step fails before any row is read.
func (s *step) Connect() error {
	return s.pool.use(s.Ctx, func(*process) error { return nil })
}

// Exceptions returns the number of rows that have raised a Python exception. The engine uses it to detect a broken step.
func (s *step) Exceptions() int64 { return s.exceptions.Load() }

// Worker implements operator.Operator.
func (s *step) Worker(int, int) operator.Push { return (&worker{step: s}).push }

type worker struct {
	*step
	answer                              answer
	finite, valid                       vector.Batch
	part, request, picked, kept, result vector.Batch
	order, origins                      []int32
}

func (w *worker) push(in *vector.Batch, out operator.Output) error {
	in, err := operator.KeepValid(out, in, w.infinities.Find(w.requestOf(in)), &w.finite)
	if err != nil {
		return err
	}
	unfit, err := arrow.CheckBatch(w.sent, w.requestOf(in))
	if err != nil {
		return err
	}
	in, err = operator.KeepValid(out, in, unfit, &w.valid)
	if err != nil {
		return err
	}
	for rows := range slices.Chunk(vector.Rows(in.Len), cmp.Or(w.BatchSize, in.Len, 1)) {
		part := w.part.Keep(in, rows, nil)
		if err := w.pool.use(out.Context(), func(p *process) error { return p.exchange(out.Context(), w.requestOf(part), &w.answer) }); err != nil {
			return err
		}
		if err := w.emit(part, out); err != nil {
			return err
		}
	}
	return nil
}

func (w *worker) requestOf(in *vector.Batch) *vector.Batch {
	w.request.Cols, w.request.Len = in.Columns(w.request.Cols[:0], w.sentColumns), in.Len
	return &w.request
}

// emit joins the answer to its input rows. The output is in input order, so it does not depend on where batches end.
func (w *worker) emit(in *vector.Batch, out operator.Output) error {
	a := &w.answer
	failures, exceptions := a.failures(in.Len, w.members)
	w.exceptions.Add(exceptions)
	if err := operator.RejectEach(out, in, failures); err != nil {
		return err
	}
	added := &a.Batch
	if failures != nil || !slices.Equal(a.origins, vector.Rows(in.Len)) {
		w.order = append(w.order[:0], vector.Rows(a.Len)...)
		w.order = slices.DeleteFunc(w.order, func(row int32) bool { return failures != nil && failures[a.origins[row]] != nil })
		if len(w.order) == 0 {
			return nil
		}
		slices.SortStableFunc(w.order, func(i, j int32) int { return cmp.Compare(a.origins[i], a.origins[j]) })
		w.origins = vector.Gather(w.origins, a.origins, w.order)
		w.picked.Pick(in, w.origins, nil)
		w.kept.Pick(added, w.order, nil)
		in, added = &w.picked, &w.kept
	}
	w.passed.Apply(&w.result, in)
	for i, column := range w.addedColumns {
		w.result.Cols[column] = added.Cols[i]
	}
	return out.Emit(&w.result)
}

// answerFields returns the columns of an answer.
func answerFields(added []plan.Field) []plan.Field {
	return append(slices.Clip(added),
		plan.Field{Name: plan.AnswerRow, Type: "int64", Nullable: true, Optional: true},
		plan.Field{Name: plan.AnswerError, Type: "string", Nullable: true, Optional: true})
}

// answer is a batch with answerFields.
type answer struct {
	vector.Batch
	invalid []sdk.Reject
	origins []int32 // the input row of each row
}

// findOrigins sets origins, for a request with the given number of rows.
func (a *answer) findOrigins(requested int, hasRowColumn bool) error {
	rows, messages := a.Cols[len(a.Cols)-2], a.Cols[len(a.Cols)-1]
	a.origins = append(a.origins[:0], vector.Rows(a.Len)...)
	if !hasRowColumn && a.Len != requested {
		return errs.E(errs.Invalid, "", "the step returned %d rows for %d input rows", a.Len, requested).
			WithHint("to drop or multiply rows, return a column %q with the index of each input row", plan.AnswerRow)
	}
	for i := 0; hasRowColumn && i < a.Len; i++ {
		switch row := rows.N[i]; {
		case rows.IsNull(i) && !messages.IsNull(i):
			return errs.E(errs.Invalid, "", "%.4000s", messages.String(i))
		case rows.IsNull(i) || row < 0 || row >= int64(requested):
			return errs.E(errs.Invalid, "", "column %q has a value that is not the index of one of the %d input rows", plan.AnswerRow, requested)
		default:
			a.origins[i] = int32(row)
		}
	}
	return nil
}

var errNull = errors.New("the step returned null")

// failures returns the first error of each input row, or nil if no row has one, and the number of exceptions.
func (a *answer) failures(requested int, members []*member.Spec) (all []error, exceptions int64) {
	fail := func(row int, err error) {
		all = vector.Grown(all, requested)
		all[a.origins[row]] = cmp.Or(all[a.origins[row]], err)
	}
	messages := a.Cols[len(a.Cols)-1]
	for row := range a.Len {
		if !messages.IsNull(row) {
			message, raised := strings.CutPrefix(messages.String(row), exceptionPrefix)
			if raised {
				exceptions++
			}
			fail(row, errors.New(strings.Clone(message)))
		}
	}
	for _, r := range a.invalid {
		fail(int(r.Origin.Offset), &sdk.RowError{Rule: r.Rule, Field: r.Field, Err: cmp.Or(r.Err, errNull)})
	}
	a.checkMembers(members, fail)
	return all, exceptions
}
