package catalog

import (
	"context"
	"slices"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/governance"
	"github.com/runink/runink/controlplane/runs"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/data/dataset"
)

// pipelineUse is a pipeline's use of a dataset.
type pipelineUse struct {
	governance.DatasetUsage
	dataset string // the URI in the catalog
	written bool
}

// mainPipeline returns the pipeline that reported the dataset's columns. If no pipeline did, it returns the most
// recent pipeline that writes the dataset, or else the most recent pipeline that reads it, or nil.
func (e *entry) mainPipeline(v barn.View) (*pipelineUse, error) {
	for _, written := range []bool{true, false} {
		users, err := governance.DatasetUsages(v, e.name(), written)
		if err != nil {
			return nil, err
		}
		users = slices.DeleteFunc(users, func(u governance.DatasetUsage) bool { return u.Kind != governance.KindPipeline })
		if len(users) > 0 {
			reporter := slices.IndexFunc(users, func(u governance.DatasetUsage) bool { return u.Kind+" "+u.Name == e.Reporter })
			return &pipelineUse{users[max(0, reporter)], e.URI, written}, nil
		}
	}
	return nil, nil
}

// snapshot is like runs.Manager.Snapshot, but takes the counts and quality results of a streaming run from its last
// checkpoint.
func (s *Server) snapshot(ctx context.Context, v barn.View, run string) (a runs.Snapshot, live bool, err error) {
	if a, err = s.runs.Snapshot(ctx, v, run); err != nil || a.State.Stream == nil {
		return a, false, err
	}
	stream, _, err := barn.Get[model.Stream](v, model.StreamKey(model.StreamPrefix, a.Spec.Herd, a.Spec.Name))
	progress := a.State.Stream
	if stream.Run == run || stream.ID == progress.ID { // Include the stream's other runs, because each rescaling starts a new one.
		progress = &model.Progress{Counts: stream.Counts}
	}
	a.Counts, live = progress.Totals(), stream.Live && stream.Run == run
	if live {
		a.State.Quality = stream.Quality
	}
	return a, live, err
}

// lastRunTimeout limits how long a response waits for bundles, whose control nodes may be unavailable.
const lastRunTimeout = 3 * time.Second

// addLastRuns sets LastRun in each dataset. It is best effort, so that the catalog stays readable without bundles.
func (s *Server) addLastRuns(ctx context.Context, v barn.View, datasets ...*v1.CatalogDataset) {
	ctx, cancel := context.WithTimeout(ctx, lastRunTimeout)
	defer cancel()
	for _, d := range datasets {
		var err error
		if d.LastRun, err = s.lastRun(ctx, v, d.Name); err != nil && !IsBundleLost(err) {
			s.host.Log.Warn("cannot read the last run of a dataset", "err", err)
			return
		}
	}
}

func (s *Server) lastRun(ctx context.Context, v barn.View, name string) (*v1.CatalogLastRun, error) {
	e, err := mustFind(v, opGet, name)
	if err != nil {
		return nil, err
	}
	u, err := e.mainPipeline(v)
	if u == nil {
		return nil, err
	}
	a, live, err := s.snapshot(ctx, v, u.Run)
	if err != nil {
		return nil, err
	}
	block := blockOf(&a, u)
	if block == "" {
		return nil, nil
	}
	rows := a.Counts[block].In
	if u.written {
		rows = a.Counts[block].Out
	}
	results := qualityRun(usageToProto(&u.DatasetUsage), dataset.Assertions(a.Plan, block, a.State.Quality))
	return &v1.CatalogLastRun{By: results.By, Written: u.written, Live: live, Rows: rows, Assertions: results.Assertions}, nil
}
