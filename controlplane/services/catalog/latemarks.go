package catalog

import (
	"context"
	"errors"
	"slices"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/governance"
	"github.com/runink/runink/controlplane/runs/metastore"
	"github.com/runink/runink/internal/errs"
)

// markCopies passes new marks on to the datasets and tables that the runs of a herd have already written.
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
	writers, err := writersOfDatasets(v, herd)
	if err != nil {
		return errs.Wrap(op, err)
	}
	runs = append(runs, writers...)
	for _, p := range lastRuns {
		runs = append(runs, p.Run)
	}
	runs = lastOccurrences(runs)
	var copies []datasetUse
	for known := -1; known < len(copies); { // A pipeline may have run again after the reader of its output.
		known = len(copies)
		for _, run := range runs {
			if copies, err = s.appendCopies(ctx, v, run, copies); err != nil {
				return errs.Wrap(op, err)
			}
		}
	}
	b := ingestBatch{Uses: copies}
	if b.Spread, _, err = markedHerds.Get(v, herd); err != nil || len(copies) == 0 && b.Spread == "" {
		return errs.Wrap(op, err)
	}
	return errs.Wrap(op, s.propose(ctx, b))
}

// herdsWithNewMarks returns the herds in which a use marks a column of a dataset that other runs may have copied.
func herdsWithNewMarks(v barn.View, uses []datasetUse) (herds []string, _ error) {
	for i := range uses {
		u := &uses[i]
		marks := addMarks(nil, u.Fields)
		if len(marks) == 0 || u.Masked || slices.Contains(herds, u.Herd) {
			continue
		}
		e, exists, err := entries.Get(v, governance.DatasetKey(governance.DatasetID(u.Herd, u.URI)))
		if err != nil {
			return nil, err
		}
		known, err := e.reportedColumns(v)
		if err != nil {
			return nil, err
		}
		if exists && e.acceptsReport(&u.Report) && len(addMarks(slices.Clip(known), marks)) > len(known) {
			herds = append(herds, u.Herd)
		}
	}
	return herds, nil
}

// spreadNewMarks calls markCopies for the herds that herdsWithNewMarks has found, also on an earlier leader.
func (s *Server) spreadNewMarks(ctx context.Context) error {
	v, err := s.host.Barn.View(ctx, barn.Stale)
	if err != nil {
		return err
	}
	herds, err := markedHerds.List(v, "")
	for _, herd := range herds {
		err = errors.Join(err, s.markCopies(ctx, herd))
	}
	return err
}

// writersOfTables returns runs whose rows the tables of a herd hold, in any version. They need not be the last of their
// pipelines, because all queries count as one pipeline.
func writersOfTables(r barn.Reader, herd string) (runs []string, _ error) {
	all, err := metastore.List(r, herd)
	if err != nil {
		return nil, err
	}
	for _, t := range all {
		writers, err := t.Writers(r)
		if err != nil {
			return nil, err
		}
		earlier, err := writersOfOldVersions(r, &t)
		if err != nil {
			return nil, err
		}
		runs = append(append(runs, earlier...), writers...)
	}
	return runs, nil
}

// writersOfDatasets returns, for each dataset of a herd, the last run of each pipeline that has written it.
func writersOfDatasets(r barn.Reader, herd string) (runs []string, _ error) {
	all, err := entries.List(r, governance.DatasetKey(governance.DatasetID(herd, "")))
	if err != nil {
		return nil, err
	}
	for i := range all {
		writers, err := governance.DatasetUsages(r, all[i].name(), true)
		if err != nil {
			return nil, err
		}
		for _, u := range writers {
			if u.Kind == governance.KindPipeline {
				runs = append(runs, u.Run)
			}
		}
	}
	return runs, nil
}

// lastOccurrences removes repetitions. It modifies runs.
func lastOccurrences(runs []string) []string {
	remaining := map[string]int{}
	for _, run := range runs {
		remaining[run]++
	}
	return slices.DeleteFunc(runs, func(run string) bool {
		remaining[run]--
		return remaining[run] > 0
	})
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
