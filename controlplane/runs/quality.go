package runs

import (
	"context"
	"time"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/lifecycle"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/data/quality"
)

// evaluateQuality returns the results of a run's quality rules. An error of kind Invalid means that the run must not
// be committed; the results are returned in that case too.
func (m *Manager) evaluateQuality(ctx context.Context, r barn.Reader, spec *model.Spec) ([]quality.Result, error) {
	if !spec.Quality || spec.Stream != nil { // A streaming run is evaluated at each checkpoint instead.
		return nil, nil
	}
	p, err := m.plan(ctx, "evaluate quality rules", spec.BundleDigest)
	if err != nil {
		return nil, err
	}
	all, err := m.tables.AllSlices(r, spec.ID)
	if err != nil {
		return nil, err
	}
	counts := map[string][]quality.Count{}
	for _, s := range all {
		for block, c := range s.Counts {
			if c.Snapshot != "" {
				continue // A listing measures no rows.
			}
			counts[block] = append(counts[block], quality.Count{In: c.In, Out: c.Out, Measures: c.Measures, FirstRows: c.FirstRows})
		}
	}
	history, err := lifecycle.HistoryOf(r, spec)
	if err != nil {
		return nil, err
	}
	results, err := quality.Evaluate(p, counts, history, time.Now())
	if err != nil {
		return nil, err
	}
	return results, quality.CheckResults(results)
}

// QualityOf converts quality results to their API form.
func QualityOf(results []quality.Result) []*apiv1.QualityResult {
	var out []*apiv1.QualityResult
	for _, r := range results {
		out = append(out, &apiv1.QualityResult{
			Block: r.Block, Name: r.Name, Metric: r.Metric, Columns: r.Columns, Severity: r.Severity, Passed: r.Passed,
			Value: r.Value, Unit: r.Unit, Operator: r.Operator, Limits: r.Limits, Rows: r.Rows, Place: r.Place, FirstRows: r.FirstRows,
		})
	}
	return out
}
