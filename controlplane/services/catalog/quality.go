package catalog

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/governance"
	"github.com/runink/runink/controlplane/runs"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/data/dataset"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
)

const (
	opQuality   = "read quality results"
	defaultRuns = 20
	// A request examines at most maxPipelines pipelines. In each pipeline, it examines at most runsPerResult runs
	// for every requested result.
	maxPipelines  = 10
	runsPerResult = 5
)

// Quality implements CatalogService.
func (s *Server) Quality(ctx context.Context, req *v1.CatalogQualityRequest) (*v1.CatalogQualityResponse, error) {
	v, err := s.viewFor(ctx, opQuality, req.GetName())
	if err != nil {
		return nil, err
	}
	e, err := mustFind(v, opQuality, req.GetName())
	if err != nil {
		return nil, err
	}
	limit := cmp.Or(int(req.GetLimit()), defaultRuns)
	var results []*v1.CatalogQualityRun
	err = checks.Each(v, e.key()+"/", func(c check) bool {
		results = append(results, qualityRun(&v1.CatalogUser{Kind: governance.KindJob, Name: c.Job, Run: c.Run, Time: timestamppb.New(c.Time)}, c.Assertions))
		return len(results) < limit
	})
	if err != nil {
		return nil, err
	}
	fromPipelines, err := s.pipelineResults(ctx, v, &e, limit)
	results = append(results, fromPipelines...)
	slices.SortStableFunc(results, func(a, b *v1.CatalogQualityRun) int { return b.By.Time.AsTime().Compare(a.By.Time.AsTime()) })
	return &v1.CatalogQualityResponse{Runs: results[:min(limit, len(results))]}, err
}

// pipelineResults reads the quality results from the most recent runs of the pipelines that use a dataset. It reads
// the runs directly, because a run has no lineage record if a quality rule stopped it.
func (s *Server) pipelineResults(ctx context.Context, v barn.View, e *entry, limit int) (results []*v1.CatalogQualityRun, err error) {
	seen := map[string]bool{}
	for _, written := range []bool{true, false} {
		users, err := governance.DatasetUsages(v, e.name(), written)
		if err != nil {
			return nil, err
		}
		for _, u := range users {
			if u.Kind != governance.KindPipeline || seen[u.Name] || len(seen) == maxPipelines {
				continue
			}
			seen[u.Name] = true
			list, err := s.runs.List(ctx, v, &v1.ListRunsRequest{Search: u.Name, Limit: int32(runsPerResult * limit)}, e.Herd, runs.NoJobs)
			if err != nil {
				return nil, err
			}
			for _, run := range list.GetRuns() {
				if run.GetName() != u.Name || len(run.GetQuality()) == 0 {
					continue
				}
				assertions, err := s.assertionsOf(ctx, v, run.GetId(), &pipelineUse{u, e.URI, written})
				if err != nil && !errors.Is(err, errs.NotFound) { // the list may be newer than the view
					return nil, err
				}
				if len(assertions) > 0 {
					results = append(results, qualityRun(&v1.CatalogUser{Kind: u.Kind, Name: u.Name, Run: run.GetId(), Time: cmp.Or(run.GetEnded(), run.GetStream().GetCommitted(), run.GetSubmitted())}, assertions))
				}
			}
		}
	}
	return results, nil
}

// assertionsOf returns a run's quality results for the dataset that u reads or writes.
func (s *Server) assertionsOf(ctx context.Context, v barn.View, run string, u *pipelineUse) ([]dataset.Assertion, error) {
	a, _, err := s.snapshot(ctx, v, run)
	if err != nil {
		return nil, err
	}
	if block := blockOf(&a, u); block != "" {
		return dataset.Assertions(a.Plan, block, a.State.Quality), nil
	}
	return nil, nil
}

// blockOf returns the name of the run's source or sink for the dataset that u reads or writes, or "" if there is
// none. A parameterized URI matches regardless of the parameter values, so that the daily files of one sink share
// one history.
func blockOf(a *runs.Snapshot, u *pipelineUse) string {
	for i := range a.Plan.Blocks { // The tables of a database have the same URI in a pipeline, but not in the catalog.
		if b := &a.Plan.Blocks[i]; b.Connector != nil {
			if port := dataset.PortOf(a.Plan, b, a.Spec.Params); port.URI == u.dataset && port.Written == u.written {
				return b.Name
			}
		}
	}
	ports := a.Spec.Sinks
	if !u.written {
		ports = slices.Clone(a.Spec.ConnectorSources)
		for _, in := range a.Spec.TableReads {
			ports = append(ports, model.Sink{Block: in.Block, URI: in.URI()})
		}
		for _, in := range a.Spec.Inputs {
			ports = append(ports, model.Sink{Block: in.Block, URI: in.URI})
		}
	}
	for _, port := range ports {
		if b := a.Plan.Find(port.Block); b != nil && (port.URI == u.URI || b.URI == u.Template && strings.Contains(b.URI, "${")) {
			return port.Block
		}
	}
	return ""
}

// rulesOf returns the quality rules of the dataset's main pipeline.
func (s *Server) rulesOf(ctx context.Context, v barn.View, e *entry) (*v1.CatalogQualityRules, error) {
	u, err := e.mainPipeline(v)
	if u == nil {
		return nil, err
	}
	out := &v1.CatalogQualityRules{By: usageToProto(&u.DatasetUsage)}
	a, err := s.runs.Snapshot(ctx, v, u.Run)
	out.Unknown = IsBundleLost(err)
	if out.Unknown {
		return out, nil
	}
	if err != nil {
		return nil, err
	}
	out.Rules = dataset.QualityRules(dataset.Rules(a.Plan, blockOf(&a, u), a.Spec.Params))
	for _, r := range out.Rules { // masking changes the values after the rule has checked them
		r.Upstream = r.Upstream || u.written && e.Masked && slices.ContainsFunc(e.Current.Fields, func(f plan.Field) bool {
			return f.PII != "" && slices.Contains(r.Columns, f.Name)
		})
	}
	return out, nil
}

func qualityRun(run *v1.CatalogUser, assertions []dataset.Assertion) *v1.CatalogQualityRun {
	out := &v1.CatalogQualityRun{By: run}
	for _, a := range assertions {
		out.Assertions = append(out.Assertions, &v1.CatalogAssertion{
			Rule: a.Rule, Column: a.Column, Passed: a.Passed, Blocking: a.Blocking, Expected: a.Expected, Actual: a.Actual, Value: a.Value,
		})
	}
	return out
}
