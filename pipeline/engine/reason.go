package engine

import (
	"errors"
	"fmt"
	"strings"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/sdk"
)

// maxReasons limits the number of distinct rejection reasons that a slice counts, because a step may return a
// different message for every row.
const maxReasons = 1000

const noJoinMatch = "the join found no matching row"

// rejectReason is a reason why a block rejects rows. Its text does not quote row data.
type rejectReason struct {
	block int
	text  string
}

// reasonFor returns the reason why a row was rejected. If the error quotes a value from the row, the reason is the
// error's root cause, which has no such value and is therefore the same for every row. A Go step's error message may
// contain row data, so it is omitted if Job.RedactErrors is set.
func (w *worker) reasonFor(b *block, r *sdk.Reject) rejectReason {
	text := r.Kind
	switch {
	case r.Kind == sdk.KindUnmatched:
		text = noJoinMatch
	case r.Kind == sdk.KindLate:
		text = "the row arrived too late for its window"
	case r.Kind == sdk.KindContract && (r.Rule == "missing" || r.Rule == "required"):
		text = r.Field + " is missing"
	case r.Kind == sdk.KindContract:
		text = fmt.Sprintf("%s breaks %s", r.Field, r.Rule)
	case b.UsesLLM() && (r.Rule != "" || w.r.job.RedactErrors):
		text = llmRejectReason(r)
	case r.Kind == sdk.KindStep && w.r.job.RedactErrors && (b.Step == nil || b.Step.Func != "" || !w.errorIsSafeToShow(b, r)):
		text = "the step rejected the row"
	case r.Err != nil && r.Kind == sdk.KindStep:
		text = fmt.Sprintf("%.200s", r.Err.Error())
	case r.Err != nil && r.Kind != sdk.KindStep:
		err := r.Err
		for next := err; next != nil; next = errors.Unwrap(next) {
			err = next
		}
		text = err.Error()
		if r.Field != "" {
			text = r.Field + ": " + text
		}
	}
	return rejectReason{b.Number, text}
}

// checkRejectLimit returns an error if a source has rejected too many rows. ended means that the source has been
// read completely.
func (r *Run) checkRejectLimit(b *block, ended bool) error {
	if r.task != nil && r.task.Kind != TaskWhole { // the limit applies to the total of all tasks
		return nil
	}
	if b == nil || b.Kind != plan.KindSource || b.IsStreaming() || b.MaxRejected == "" && !ended {
		return nil
	}
	c := r.counts.get(b)
	c.In, c.Out = c.In-b.earlierCounts.In, c.Out-b.earlierCounts.Out
	rejected := c.In - c.Out
	allowed := !ended || c.In == 0 || rejected < c.In
	if b.MaxRejected != "" && allowed {
		limit, err := plan.ParseRowLimit(b.MaxRejected)
		if err != nil {
			return errs.E(errs.Invalid, "read max_rejected", "%w", err)
		}
		if limit.Fraction >= 0 && !ended {
			return nil // a percentage can be checked only at the end
		}
		allowed = limit.Allows(rejected, c.In)
	}
	if allowed {
		return nil
	}
	msg := fmt.Sprintf("%d of %d rows were rejected", rejected, c.In)
	if rejected == c.In {
		msg = fmt.Sprintf("all %d rows were rejected", c.In)
	}
	if c.Why != "" {
		msg += fmt.Sprintf(", %d because: %s", c.WhyRows, c.Why)
	}
	hint := "inspect the file with runink show; nothing was written"
	if strings.Contains(b.Contract, ".") { // otherwise the contract was inferred from a file
		hint = fmt.Sprintf("compare the file with the contract %s; nothing was written", b.Contract)
	}
	return errs.E(errs.Invalid, "read source", "%s", msg).WithHint("%s", hint)
}

// exceptionCounter is the operator of a Python step.
type exceptionCounter interface{ Exceptions() int64 }

// minExceptions keeps a few bad rows from failing a run that has no others.
const minExceptions = 100

// checkExceptions returns an error if a Python step, which has received all its rows, appears to be broken. An earlier
// check would depend on the order of the rows, and on their division into tasks.
func (r *Run) checkExceptions(b *block, exceptions int64) error {
	c := r.counts.get(b)
	accepted := c.In
	for _, rows := range c.Rejected {
		accepted -= rows
	}
	if exceptions < minExceptions || accepted > 0 {
		return nil
	}
	err := errs.E(errs.Invalid, "", "all %d rows were rejected, %d because: %s", c.In, c.WhyRows, c.Why)
	return r.blockError(b, err.WithHint("see the exception in the log; to reject rows on purpose, return a column %q", plan.AnswerError))
}

// llmRejectReason describes why the model gave no usable answer for a row. It quotes neither the row nor the answer.
func llmRejectReason(r *sdk.Reject) string {
	switch {
	case r.Field != "" && r.Rule != "":
		return fmt.Sprintf("%s of the model's answer breaks %s", r.Field, r.Rule)
	case r.Rule != "":
		return "the model gave no usable answer (" + r.Rule + ")"
	}
	return "the model gave no usable answer"
}
