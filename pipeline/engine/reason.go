package engine

import (
	"errors"
	"fmt"
	"strings"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/sdk"
)

// maxReasons bounds how many reasons are counted for the blocks of a slice: a step may say
// something else of each row.
const maxReasons = 1000

const noPartner = "the join found no partner"

// reason is why a block rejects rows, in words that quote none of them.
type reason struct {
	block int
	text  string
}

// because says why a row was rejected. Of what quotes a value the cause is taken, which is the
// same for each row. What a Go step says may hold the row, so it stays on this machine.
func (w *worker) because(b *block, r *sdk.Reject) reason {
	text := r.Kind
	switch {
	case r.Kind == sdk.KindUnmatched:
		text = noPartner
	case r.Kind == sdk.KindLate:
		text = "the row came too late for its window"
	case r.Kind == sdk.KindContract && (r.Rule == "missing" || r.Rule == "required"):
		text = r.Field + " is missing"
	case r.Kind == sdk.KindContract:
		text = fmt.Sprintf("%s breaks %s", r.Field, r.Rule)
	case b.Asks() && (r.Rule != "" || w.r.job.Quiet):
		text = unanswered(r)
	case r.Kind == sdk.KindStep && w.r.job.Quiet && (b.Step == nil || b.Step.Func != "" || !speaksFreely(b, r)):
		text = "the step refused the row"
	case r.Err != nil && r.Kind == sdk.KindStep:
		text = fmt.Sprintf("%.200s", r.Err.Error())
	case r.Err != nil && r.Kind != sdk.KindStep:
		err := r.Err
		for next := err; next != nil; next = errors.Unwrap(next) {
			err = next
		}
		if text = err.Error(); r.Field != "" {
			text = r.Field + ": " + text
		}
	}
	return reason{b.Number, text}
}

// judge fails a run whose source rejected too many rows. ended says that it was read whole.
func (r *Run) judge(b *block, ended bool) error {
	if b == nil || b.Kind != plan.KindSource || b.Endless() || b.MaxRejected == "" && !ended {
		return nil
	}
	c := r.counts.of(b)
	c.In, c.Out = c.In-b.before.In, c.Out-b.before.Out
	rejected := c.In - c.Out
	allowed := !ended || c.In == 0 || rejected < c.In
	if b.MaxRejected != "" && allowed {
		share, err := plan.ParseShare(b.MaxRejected)
		if err != nil {
			return errs.E(errs.Invalid, "read max_rejected", "%w", err)
		}
		if share.Part >= 0 && !ended {
			return nil // a part of all rows
		}
		allowed = share.Allows(rejected, c.In)
	}
	if allowed {
		return nil
	}
	what := fmt.Sprintf("%d of %d rows were rejected", rejected, c.In)
	if rejected == c.In {
		what = fmt.Sprintf("all %d rows were rejected", c.In)
	}
	if c.Why != "" {
		what += fmt.Sprintf(", %d because: %s", c.WhyRows, c.Why)
	}
	hint := "look at the file with runink show; nothing was written"
	if strings.Contains(b.Contract, ".") { // else it was made from a file
		hint = fmt.Sprintf("compare the file with the contract %s; nothing was written", b.Contract)
	}
	return errs.E(errs.Invalid, "read source", "%s", what).WithHint("%s", hint)
}

// unanswered says why a row has no answer. It quotes neither row nor answer.
func unanswered(r *sdk.Reject) string {
	switch {
	case r.Field != "" && r.Rule != "":
		return fmt.Sprintf("%s of the model's answer breaks %s", r.Field, r.Rule)
	case r.Rule != "":
		return "the model gave no usable answer (" + r.Rule + ")"
	}
	return "the model gave no usable answer"
}
