package lifecycle

import (
	"errors"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/data/quality"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/feature"
)

func historyKey(s *model.Spec) string { return model.RowCountPrefix + s.Herd + "/" + s.Name }

// HistoryOf returns the row counts of the pipeline's most recent committed runs.
func HistoryOf(r barn.Reader, s *model.Spec) (quality.History, error) {
	switch warnings, err := rowCountState(s).check(r, s, s.Identity); {
	case errors.Is(err, errs.Invalid), s.Reread && len(warnings) > 0: // The counts are those of another pipeline.
		return nil, nil
	case err != nil:
		return nil, err
	}
	h, _, err := barn.Get[quality.History](r, historyKey(s))
	return h, err
}

// recordRowCounts adds the results of a committed run to its pipeline's history.
func recordRowCounts(tx *barn.Tx, s *model.Spec, results []quality.Result) error {
	if len(results) == 0 {
		return nil
	}
	h, err := HistoryOf(tx, s)
	if err != nil {
		return err
	}
	if h = h.With(results); len(h) == 0 {
		if !tx.Has(feature.StateIdentity) { // The history may belong to another pipeline with this name.
			tx.Delete(historyKey(s))
		}
		return nil
	}
	if err := rowCountState(s).claim(tx, s); err != nil {
		return err
	}
	return barn.Put(tx, historyKey(s), h)
}
