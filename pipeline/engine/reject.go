package engine

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/runink/runink/internal/deadletter"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/seal"
	"github.com/runink/runink/pipeline/expr/ops"
	"github.com/runink/runink/pipeline/vector"
	"github.com/runink/runink/sdk"
)

// Reject implements operator.Output.
func (in *inst) Reject(b *vector.Batch, row int, err error) error {
	return in.reject(b.From, new(sdk.RejectOf(b.Origin(row), err)))
}

func (in *inst) rejectAll(from *vector.Origins, rejects []sdk.Reject) error {
	for i := range rejects {
		if err := in.reject(from, &rejects[i]); err != nil {
			return err
		}
	}
	return nil
}

// reject does with a row what the block's on_error says.
func (in *inst) reject(from *vector.Origins, r *sdk.Reject) error {
	w, b := in.w, in.b
	switch w.count(b, r, 1); {
	case b.OnError == "skip":
		return nil
	case b.OnError == "fail" || len(b.rejected) == 0:
		return w.r.blockError(b, w.r.rejectError(from.Source, r, !w.r.job.Quiet || speaksFreely(b, r)))
	}
	return w.deadLetter(b, b.rejected, from, r)
}

// Unmatched implements operator.Output. The rows go to the readers of that port, or else they are rejected.
func (in *inst) Unmatched(rows *vector.Batch, missed []int32) error {
	if in.Drops(len(missed)) {
		return nil
	}
	return in.divert(in.b.unmatched, sdk.KindUnmatched, rows, missed)
}

// Late implements operator.Output.
func (in *inst) Late(rows *vector.Batch, late []int32) error {
	return in.divert(in.b.late, sdk.KindLate, rows, late)
}

// divert hands some rows to the edges of a port. Without any, they are rejected.
func (in *inst) divert(port []*edge, kind string, rows *vector.Batch, some []int32) error {
	w, b := in.w, in.b
	r := sdk.Reject{Kind: kind}
	if len(port) > 0 {
		w.count(b, &r, len(some))
	}
	if i := slices.IndexFunc(port, func(e *edge) bool { return !e.Letters() }); i >= 0 {
		in.kept.Pick(rows, some, nil)
		if err := w.push(port[i], &in.kept); err != nil || len(port) == 1 {
			return err
		}
	}
	for _, row := range some {
		var err error
		if r.Origin = rows.Origin(int(row)); len(port) == 0 {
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

// Drops implements operator.Output.
func (in *inst) Drops(n int) bool {
	if len(in.b.unmatched) > 0 || in.b.OnError != "skip" {
		return false
	}
	in.w.count(in.b, &sdk.Reject{Kind: sdk.KindUnmatched}, n)
	return true
}

// count counts rows that are rejected alike.
func (w *worker) count(b *block, r *sdk.Reject, rows int) {
	w.delta(b).rejected[kindIndex(r.Kind)] += int64(rows)
	if w.res.why == nil {
		w.res.why = map[reason]int64{}
	}
	if why := w.because(b, r); len(w.res.why) < maxReasons || w.res.why[why] > 0 {
		w.res.why[why] += int64(rows)
	}
}

func (w *worker) deadLetter(b *block, to []*edge, from *vector.Origins, r *sdk.Reject) (err error) {
	if slices.ContainsFunc(to, func(e *edge) bool { return e.to == nil || e.to.Kind != plan.KindDiscard }) {
		if w.original, err = from.AppendOriginal(w.original[:0], r.Origin); err != nil {
			return err
		}
	}
	row := w.r.letter(b.Name, from.Source, r, w.original)
	var sealer *seal.RowSealer
	if w.r.job.Seal != nil {
		if sealer, err = w.r.job.Seal(); err != nil {
			return err
		}
	}
	for _, e := range to {
		if !e.Letters() {
			continue
		}
		if e.to == nil {
			s := w.slot(e.exit).(*frameSlot)
			s.lines = append(s.lines, row.Append(nil, sealer))
			s.rows++
			continue
		}
		w.delta(e.to).in++
		if e.to.Kind == plan.KindDiscard {
			continue
		}
		if e.to.Kind != plan.KindDLQ {
			return errs.E(errs.Unimplemented, "reject row", "%s reads rejected rows of %s", e.to.Name, b.Name).
				WithHint("rejected rows go to a @dlq or @discard")
		}
		s := w.slot(e.to.exit).(*byteSlot)
		at := len(s.buf)
		s.buf = row.Append(s.buf, sealer)
		s.rows++
		w.delta(e.to).out++
		w.delta(e.to).bytes += int64(len(s.buf) - at)
		if err := w.held.add(w.res, len(s.buf)-at); err != nil {
			return err
		}
	}
	// This comes last, because the readers of the port may reject rows, which overwrites w.original.
	if i := slices.IndexFunc(to, func(e *edge) bool { return e.Port == "rejected" && !e.Letters() }); i >= 0 {
		return w.toPort(to[i], &row)
	}
	return nil
}

// speaksFreely says whether what was said of a row can be shown unsealed: a Go step's own
// words, which its author chose, and what quotes nothing of the row. What is said of a field
// that cannot be read or written, and a conversion of an expression, quote the cell.
func speaksFreely(b *block, r *sdk.Reject) bool {
	if b.Asks() {
		return false // it may quote the answer, and that the row
	}
	if r.Kind == sdk.KindStep {
		return b.Step != nil && b.Step.Func != "" || !errors.Is(r.Err, ops.ErrConvert)
	}
	return r.Kind == sdk.KindDecode && r.Field == ""
}

// rejectError is the failure of a run whose block has on_error=fail. Unless words, it holds
// nothing of the row: everybody who may see the run reads its reason.
func (r *Run) rejectError(source string, rej *sdk.Reject, words bool) error {
	why := rej.Kind
	for _, s := range []string{rej.Rule, rej.Field} {
		if s != "" {
			why += " " + s
		}
	}
	exits := "send bad rows to a @dlq, or on_error=skip to count and drop them"
	if r.job.Plan.Stream != nil { // On the way to a copy of a table, a @dlq alone takes no rows.
		exits = "change the pipeline so that it takes the row; to go on without it, give this block on_error=dlq and a @dlq, or on_error=skip"
	}
	err := errs.E(errs.Invalid, "reject row", "%s", why)
	if rej.Err != nil && words {
		err = errs.E(errs.Invalid, "reject row", "%s: %w", why, rej.Err)
	}
	if rej.Origin.Offset >= 0 {
		unit := "byte"
		if b := r.job.Plan.Find(source); b != nil && r.job.Program.columnar(b.Format) != nil {
			unit = "row"
		}
		file, at := r.files.find(source, rej.Origin.Offset)
		err = err.At(fmt.Sprintf("%s at %s %d", cmp.Or(file, source), unit, at))
	}
	if rej.Err != nil && !words {
		return err.WithHint("what was wrong quotes the row and is not shown here, but sealed beside it in a dead letter: %s", exits)
	}
	return err.WithHint("%s", exits)
}

// letter returns what is kept of a rejected row.
func (r *Run) letter(block, source string, rej *sdk.Reject, original []byte) deadletter.Row {
	file, at := r.files.find(source, rej.Origin.Offset)
	from, _ := r.layouts.find(source, rej.Origin.Offset)
	return deadletter.Row{
		Kind: rej.Kind, Rule: rej.Rule, Field: rej.Field, Step: block, Source: source, File: file, Offset: max(at, -1),
		Err: rej.Err, Original: original, Layout: from.layout,
	}
}

// appendString appends s as a JSON string.
func appendString(dst []byte, s string) []byte {
	b, err := json.Marshal(s)
	if err != nil { // a string always marshals
		return append(dst, `""`...)
	}
	return append(dst, b...)
}
