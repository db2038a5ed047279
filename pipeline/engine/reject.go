package engine

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/runink/runink/internal/data/deadletter"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/trust/seal"
	"github.com/runink/runink/pipeline/engine/exchange"
	"github.com/runink/runink/pipeline/expr/ops"
	"github.com/runink/runink/pipeline/vector"
	"github.com/runink/runink/sdk"
)

// Reject implements operator.Output.
func (in *blockInstance) Reject(b *vector.Batch, row int, err error) error {
	return in.reject(b.From, new(sdk.RejectOf(b.Origin(row), err)))
}

func (in *blockInstance) rejectAll(from *vector.Origins, rejects []sdk.Reject) error {
	for i := range rejects {
		if err := in.reject(from, &rejects[i]); err != nil {
			return err
		}
	}
	return nil
}

// isRetraction reports whether rows retract earlier ones. Counts and quality rules have seen those, and skip these.
func isRetraction(from *vector.Origins) bool { return from != nil && from.Retracts }

// reject handles a rejected row according to the block's on_error setting, unless the row is a misfit.
func (in *blockInstance) reject(from *vector.Origins, r *sdk.Reject) error {
	w, b := in.w, in.b
	var failure error
	if b.OnError != "skip" && (b.OnError == "fail" || len(b.rejected) == 0) || misfitOf(b.Block.Block, r) != nil {
		if failure = w.failOn(b, from, r); failure == nil { // A held row is not counted, because no row is lost.
			return nil
		}
	}
	if isRetraction(from) { // The row was rejected when it arrived, so there is nothing to retract.
		return failure
	}
	w.countRejected(b, r, 1)
	if failure != nil || b.OnError == "skip" {
		return failure
	}
	return w.deadLetter(b, b.rejected, from, r)
}

// failOn returns the error for a row that must not be left out, unless a later change may still delete the row.
func (w *worker) failOn(b *block, from *vector.Origins, r *sdk.Reject) (err error) {
	failure := w.r.blockError(b, w.r.rejectError(b, from, r, !w.r.job.RedactErrors || w.errorIsSafeToShow(b, r)))
	if w.r.stream == nil {
		return failure
	}
	if w.original, err = from.AppendOriginal(w.original[:0], r.Origin); err != nil {
		return errors.Join(failure, err)
	}
	if w.r.stream.HoldFailure(b.Name, from.Source, w.original, isRetraction(from), failure) || isRetraction(from) {
		return nil
	}
	return failure
}

// Unmatched implements operator.Output. The rows go to the readers of the unmatched port, or are rejected if it has
// none.
func (in *blockInstance) Unmatched(rows *vector.Batch, unmatched []int32) error {
	if in.DropUnmatched(len(unmatched)) {
		return nil
	}
	return in.divert(in.b.unmatched, sdk.KindUnmatched, rows, unmatched)
}

// Late implements operator.Output.
func (in *blockInstance) Late(rows *vector.Batch, late []int32) error {
	return in.divert(in.b.late, sdk.KindLate, rows, late)
}

// divert sends the selected rows to the edges of a port. If the port has no edges, it rejects them.
func (in *blockInstance) divert(port []*edge, kind string, rows *vector.Batch, selected []int32) error {
	w, b := in.w, in.b
	r := sdk.Reject{Kind: kind}
	if len(port) > 0 {
		w.countRejected(b, &r, len(selected))
	}
	if i := slices.IndexFunc(port, func(e *edge) bool { return !e.CarriesDeadLetters() }); i >= 0 {
		in.selection.Pick(rows, selected, nil)
		if err := w.push(port[i], &in.selection); err != nil || len(port) == 1 {
			return err
		}
	}
	for _, row := range selected {
		var err error
		r.Origin = rows.Origin(int(row))
		if len(port) == 0 {
			err = in.reject(rows.From, &r)
		} else {
			err = w.deadLetter(b, port, rows.From, &r)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// DropUnmatched implements operator.Output.
func (in *blockInstance) DropUnmatched(n int) bool {
	if len(in.b.unmatched) > 0 || in.b.OnError != "skip" {
		return false
	}
	in.w.countRejected(in.b, &sdk.Reject{Kind: sdk.KindUnmatched}, n)
	return true
}

// countRejected counts a number of rows that were rejected for the same reason.
func (w *worker) countRejected(b *block, r *sdk.Reject, rows int) {
	w.delta(b).rejected[kindIndex(r.Kind)] += int64(rows)
	if w.res.reasons == nil {
		w.res.reasons = map[rejectReason]int64{}
	}
	if reason := w.reasonFor(b, r); len(w.res.reasons) < maxReasons || w.res.reasons[reason] > 0 {
		w.res.reasons[reason] += int64(rows)
	}
}

func (w *worker) deadLetter(b *block, to []*edge, from *vector.Origins, r *sdk.Reject) (err error) {
	if slices.ContainsFunc(to, func(e *edge) bool { return e.to == nil || e.to.Kind != plan.KindDiscard }) {
		if w.original, err = from.AppendOriginal(w.original[:0], r.Origin); err != nil {
			return err
		}
	}
	row := w.r.newDeadLetter(b.Name, positionOf(from, r.Origin.Offset), r, w.original)
	var sealer *seal.RowSealer
	if w.r.job.Seal != nil {
		if sealer, err = w.r.job.Seal(); err != nil {
			return err
		}
	}
	for _, e := range to {
		if !e.CarriesDeadLetters() {
			continue
		}
		if e.to == nil {
			w.slot(e.exit).(*exchange.Frames).AddDeadLetter(row.Append(nil, sealer))
			continue
		}
		w.delta(e.to).in++
		if e.to.Kind == plan.KindDiscard {
			continue
		}
		if e.to.Kind != plan.KindDLQ {
			return errs.E(errs.Unimplemented, "reject row", "%s reads rejected rows of %s", e.to.Name, b.Name).
				WithHint("send rejected rows to a @dlq or @discard")
		}
		s := w.slot(e.to.exit).(*byteSlot)
		at := len(s.buf)
		s.buf = row.Append(s.buf, sealer)
		s.rows++
		w.delta(e.to).out++
		w.delta(e.to).bytes += int64(len(s.buf) - at)
		if err := w.limiter.add(w.res, len(s.buf)-at); err != nil {
			return err
		}
	}
	// This must come last, because the port's readers may reject rows themselves, which overwrites w.original.
	if i := slices.IndexFunc(to, func(e *edge) bool { return e.Port == "rejected" && !e.CarriesDeadLetters() }); i >= 0 {
		return w.toPort(to[i], &row)
	}
	return nil
}

// errorIsSafeToShow reports whether the error for a rejected row may be shown unencrypted. Messages that contain no
// row data are safe. A message from a Go step also counts as safe, because the step's author chose what it contains.
// Errors from decoding or encoding a field, and conversion errors in expressions, are not safe, because they quote
// the cell's value. Many functions quote an argument too, so beside personal data only the errors with a fixed text are safe.
func (w *worker) errorIsSafeToShow(b *block, r *sdk.Reject) bool {
	if b.UsesLLM() || b.IsExternal() {
		return false // a model's answer or a library's exception may quote the row
	}
	switch {
	case r.Kind != sdk.KindStep:
		return r.Kind == sdk.KindDecode && r.Field == ""
	case b.Step != nil && b.Step.Func != "":
		return true
	case w.r.hasPII:
		return slices.Contains([]error{ops.ErrOverflow, ops.ErrDivide, ops.ErrNull, ops.ErrPad}, r.Err)
	}
	return !errors.Is(r.Err, ops.ErrConvert)
}

// rejectError returns the error that fails a run when a block with on_error=fail rejects a row. Unless showDetails
// is set, the error contains no row data, because everyone who can view the run can read its failure reason.
func (r *Run) rejectError(by *block, from *vector.Origins, rej *sdk.Reject, showDetails bool) error {
	reason := rej.Kind
	for _, s := range []string{rej.Rule, rej.Field} {
		if s != "" {
			reason += " " + s
		}
	}
	remedy := "send bad rows to a @dlq with on_error=dlq, or set on_error=skip to count and drop them"
	if r.job.Plan.Stream != nil { // For rows that go to a table replica, adding a @dlq is not enough to divert them.
		remedy = "change the pipeline to accept the row; to continue without it, give this block on_error=dlq and a @dlq, or on_error=skip"
	}
	if slices.ContainsFunc(r.job.Plan.Blocks, func(b plan.Block) bool { return b.Kind == plan.KindDLQ }) && r.job.Plan.Stream == nil {
		remedy += "; a standalone @dlq takes no rows of a block that has on_error=fail, or whose rows exclude others, as in NOT IN"
	}
	op, m := "reject row", misfitOf(by.Block.Block, rej)
	if m != nil {
		op, reason, remedy = "", m.cause, m.remedy
	}
	err := errs.E(errs.Invalid, op, "%s", reason)
	if rej.Err != nil && showDetails {
		err = errs.E(errs.Invalid, op, "%s: %w", reason, rej.Err)
	} else if failure := r.conversionFailure(by, rej); failure != "" {
		err = errs.E(errs.Invalid, op, "%s: %s", reason, failure)
	}
	if rej.Origin.Offset >= 0 {
		err = err.At(r.placeOf(positionOf(from, rej.Origin.Offset)))
	}
	if rej.Err != nil && !showDetails && m == nil {
		return err.WithHint("the details quote the row, so they are not shown here, but a dead letter would store them sealed with the row: %s", remedy)
	}
	return err.WithHint("%s", remedy)
}

// placeOf describes the position of a row for a message.
func (r *Run) placeOf(p rowPosition) string {
	file, offset := r.names.Find(p.source, p.offset)
	name := cmp.Or(file, p.source)
	switch b := r.job.Plan.Find(p.source); {
	case b != nil && r.job.Program.columnar(b.Format) != nil:
		return fmt.Sprintf("%s at row %d", name, offset)
	case p.line == 0:
		return fmt.Sprintf("%s at byte %d", name, offset)
	case b != nil && b.FileOptions().SourceFormat == "xlsx":
		return fmt.Sprintf("%s at row %d", name, p.line)
	}
	return fmt.Sprintf("%s at line %d (byte %d)", name, p.line, offset)
}

// newDeadLetter returns the dead letter record for a rejected row.
func (r *Run) newDeadLetter(block string, p rowPosition, rej *sdk.Reject, original []byte) deadletter.Row {
	file, offset := r.names.Find(p.source, p.offset)
	fileLayout, _ := r.layouts.Find(p.source, p.offset)
	return deadletter.Row{
		Kind: rej.Kind, Rule: rej.Rule, Field: rej.Field, Step: block, Source: p.source, File: file, Offset: max(offset, -1), Line: p.line,
		Err: rej.Err, Original: original, Layout: fileLayout.Layout,
	}
}
