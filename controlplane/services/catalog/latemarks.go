package catalog

import (
	"context"
	"slices"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/metastore"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/errs"
)

// markCopies passes new marks on to the datasets that the last runs of a herd's pipelines have already written, and to its tables.
func (s *Server) markCopies(ctx context.Context, herd string) error {
	const op = "mark the copies of the dataset"
	select {
	case s.ingestLock <- struct{}{}:
		defer func() { <-s.ingestLock }()
	case <-ctx.Done():
		return ctx.Err()
	}
	v, err := s.host.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return errs.Wrap(op, err)
	}
	lastRuns, err := pipelines.List(v, herd+"/")
	if err != nil {
		return errs.Wrap(op, err)
	}
	slices.SortFunc(lastRuns, func(a, b pipeline) int { return a.Time.Compare(b.Time) })
	runs, err := writersOfTables(v, herd)
	if err != nil {
		return errs.Wrap(op, err)
	}
	for _, p := range lastRuns {
		runs = append(runs, p.Run)
	}
	var copies []datasetUse
	for known := -1; known < len(copies); { // A pipeline may have run again after the reader of its output.
		known = len(copies)
		for _, run := range runs {
			if copies, err = s.appendCopies(ctx, v, run, copies); err != nil {
				return errs.Wrap(op, err)
			}
		}
	}
	if len(copies) == 0 {
		return nil
	}
	return errs.Wrap(op, s.propose(ctx, ingestBatch{Uses: copies}))
}

// writersOfTables returns runs whose rows the tables of a herd hold. They need not be the last of their pipelines, because all
// queries count as one pipeline.
func writersOfTables(r barn.Reader, herd string) (runs []string, _ error) {
	all, err := metastore.List(r, herd)
	if err != nil {
		return nil, err
	}
	for _, t := range all {
		writers, err := metastore.Writers(r, &model.Spec{Herd: herd}, model.TableRead{Table: t.Table, Version: t.Latest})
		if err != nil {
			return nil, err
		}
		runs = append(runs, writers...)
	}
	return runs, nil
}

// appendCopies appends the writes of a run that have a late mark which their dataset lacks.
func (s *Server) appendCopies(ctx context.Context, v barn.View, run string, copies []datasetUse) ([]datasetUse, error) {
	b := ingestBatch{Uses: slices.Clip(copies), Pipelines: map[string]pipeline{}}
	if err := s.collectRun(ctx, v, run, &b); err != nil {
		return nil, err
	}
	for _, u := range b.Uses[len(copies):] {
		if !u.Written || len(u.lateMarks) == 0 {
			continue
		}
		_, marks, err := earlierRows(v, u.Herd, u.URI, copies)
		if err != nil {
			return nil, err
		}
		if slices.ContainsFunc(u.lateMarks, func(column string) bool { return markOf(marks, column) == nil }) {
			u.replaces = false // Marks must only grow, or markCopies might not end.
			copies = append(copies, u)
		}
	}
	return copies, nil
}
