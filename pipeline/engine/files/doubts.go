package files

import (
	"slices"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format"
)

// checkDoubts returns an error if the results depend on a part of a file that can be read in two ways.
func (in *Input) checkDoubts(doubts []format.Note) error {
	if i := slices.IndexFunc(doubts, in.dependsOn); i >= 0 && in.Slice.Plan.RefusesAmbiguousFiles() {
		return errs.E(errs.Invalid, "read source", "%s", doubts[i].Cause()).WithHint("%s", doubts[i].Remedy)
	}
	return nil
}

func (in *Input) dependsOn(doubt format.Note) bool {
	if doubt.Topic == format.Totals {
		return in.spec.Guesses.NoTotals
	}
	for i, f := range in.Block.Fields {
		if in.Block.Use[i] && plan.NormalizeName(f.Name) == plan.NormalizeName(doubt.Column) {
			return true
		}
	}
	return doubt.Column == ""
}

// newColumnError returns the error for a file with a schema that has a column which the results would lack.
func newColumnError(name string) error {
	return errs.E(errs.Invalid, "read source", "column %q: %w", name, format.ErrNewColumn).
		WithHint("compile the pipeline again, with --drop-state and the source's name if it is a stream; or list the columns that you need in a select step")
}
