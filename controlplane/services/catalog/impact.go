package catalog

import (
	"context"
	"slices"
	"strings"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/governance"
	"github.com/runink/runink/internal/data/dataset"
	"github.com/runink/runink/internal/plan"
)

// Check implements CatalogService.
func (s *Server) Check(ctx context.Context, req *v1.CheckCatalogRequest) (*v1.CheckCatalogResponse, error) {
	v, err := s.FreshView(ctx)
	if err != nil {
		return nil, err
	}
	impacts, err := impactsOf(v, req)
	return &v1.CheckCatalogResponse{Impacts: impacts}, err
}

// warnings returns the breaking changes that a newly submitted run will cause, and the deprecated or stale
// sources that it reads.
func (s *Server) warnings(ctx context.Context, run *v1.Run) ([]string, error) {
	p, err := s.runs.Plan(ctx, run.GetBundleDigest())
	if err != nil {
		return nil, err
	}
	v, err := s.host.Barn.View(ctx, barn.Stale)
	if err != nil {
		return nil, err
	}
	stale, err := staleInputs(v, run)
	if err != nil {
		return nil, err
	}
	req := dataset.CheckRequest(run.GetHerd(), p, run.GetParams())
	req.Ports = slices.DeleteFunc(req.Ports, func(port *v1.CatalogPort) bool {
		return plan.IsQueryResult(port.GetUri())
	})
	impacts, err := impactsOf(v, req)
	return append(stale, dataset.Warnings(impacts)...), err
}

func impactsOf(r barn.Reader, req *v1.CheckCatalogRequest) (impacts []*v1.CatalogImpact, err error) {
	lastRun, _, err := pipelines.Get(r, pipelineKey(req.GetHerd(), req.GetPipeline()))
	if err != nil {
		return nil, err
	}
	for _, port := range req.GetPorts() {
		e, ok, err := find(r, governance.DatasetID(req.GetHerd(), port.GetUri()))
		// Without a parameter, an equal template means another table of the same database.
		if uri := lastRun.datasets(port.GetWritten())[port.GetTemplate()]; err == nil && !ok && uri != "" && strings.Contains(port.GetTemplate(), "${") {
			e, ok, err = find(r, governance.DatasetID(req.GetHerd(), uri))
		}
		if err != nil {
			return nil, err
		}
		if !ok {
			continue
		}
		im, err := e.impactOf(r, req.GetPipeline(), port)
		if err != nil {
			return nil, err
		}
		im.Block, im.Written, im.Dataset, im.Deprecated = port.GetBlock(), port.GetWritten(), e.name(), e.Metadata.Deprecated
		impacts = append(impacts, im)
	}
	return impacts, nil
}

func (e *entry) impactOf(r barn.Reader, pipeline string, port *v1.CatalogPort) (*v1.CatalogImpact, error) {
	fields, _ := dataset.Fields(port.GetColumns())
	before, _ := dataset.Fields(port.GetBefore())
	switch {
	case port.GetWritten() && len(before) > 0:
		return e.writeImpact(r, pipeline, before, fields)
	case port.GetWritten() && len(e.Current.Fields) > 0:
		return e.writeImpact(r, pipeline, e.Current.Fields, fields)
	case !port.GetWritten() && e.HasWriter:
		return dataset.Impact(e.missingColumns(fields)), nil
	}
	return dataset.Impact(nil), nil
}

// missingColumns returns the columns that a source expects but the dataset does not have. Types and rules are not
// compared, because a source is meant to convert values and to reject the rows that violate its rules.
func (e *entry) missingColumns(expected []plan.Field) (changes []dataset.Change) {
	for _, f := range expected {
		if !f.Optional && !slices.ContainsFunc(e.Current.Fields, func(actual plan.Field) bool { return strings.EqualFold(actual.Name, f.Name) }) {
			changes = append(changes, dataset.Change{Column: f.Name, Verdict: dataset.Breaking, Text: "column " + f.Name + " is missing"})
		}
	}
	return changes
}

// writeImpact compares two versions of the dataset's columns and finds the readers that the change would break. The
// writer itself is excluded.
func (e *entry) writeImpact(r barn.Reader, writer string, before, after []plan.Field) (*v1.CatalogImpact, error) {
	changes := dataset.Diff(before, after)
	im := dataset.Impact(changes)
	im.Written, im.Dataset = true, e.name()
	breakingCols := breakingColumns(changes)
	if len(breakingCols) == 0 {
		return im, nil
	}
	readers, err := governance.DatasetUsages(r, e.name(), false)
	if err != nil {
		return nil, err
	}
	for _, u := range readers {
		columns, breaks := affectedColumns(&u, breakingCols, after)
		if !breaks || len(im.Broken) == maxReadersOrWriters {
			continue
		}
		if u.Kind == governance.KindPipeline {
			lastRun, _, err := pipelines.Get(r, pipelineKey(e.Herd, u.Name))
			if err != nil {
				return nil, err
			}
			if u.Name == writer || lastRun.Read[u.Template] == "" { // the pipeline no longer has that source
				continue
			}
		}
		reader := usageToProto(&u)
		reader.Columns = columns
		im.Broken = append(im.Broken, reader)
	}
	return im, nil
}

// breakingColumns returns the columns that have a breaking change.
func breakingColumns(changes []dataset.Change) (columns []string) {
	for _, c := range changes {
		if c.Verdict == dataset.Breaking && !slices.Contains(columns, c.Column) {
			columns = append(columns, c.Column)
		}
	}
	return columns
}

// affectedColumns returns the columns in breakingCols that a reader uses, and whether the reader breaks. A pipeline
// does not break if its contract accepts the changed column. A reader whose columns are unknown is assumed to break.
func affectedColumns(u *governance.DatasetUsage, breakingCols []string, after []plan.Field) (columns []string, breaks bool) {
	atRisk := u.Columns
	if len(u.Fields) > 0 {
		atRisk = breakingColumns(dataset.Diff(u.Fields, after))
	} else if len(atRisk) == 0 {
		return nil, true
	}
	for _, name := range breakingCols {
		if slices.ContainsFunc(atRisk, func(r string) bool { return strings.EqualFold(r, name) }) {
			columns = append(columns, name)
		}
	}
	return columns, len(columns) > 0
}
