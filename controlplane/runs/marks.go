package runs

import (
	"context"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/data/dataset"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/plan"
)

// The catalog's PII marks apply to every run that reads the dataset, in two ways. A submission gets a copy of its bundle
// with the marks, so that its slices see them and its outputs keep them. Marks that the catalog learns later are added
// whenever the outputs are masked or searched.

// Catalog knows which columns of a dataset are personal data.
type Catalog interface {
	// Marks returns the marks for the sources of a run. It uses only the herd, parameters and inputs of s.
	Marks(r barn.Reader, s *model.Spec, p *plan.Plan) (plan.Marks, error)
	// SinkMarks is like Marks for the datasets that a run has written.
	SinkMarks(r barn.Reader, s *model.Spec, p *plan.Plan) (plan.Marks, error)
	// UnresolvedMarks is like Marks for the columns of unknown origin in a database that has marks. They are only suspected,
	// so they apply to viewers and not to the run.
	UnresolvedMarks(r barn.Reader, s *model.Spec, p *plan.Plan) (plan.Marks, error)
	// CatchUp ingests the runs that have just finished, if it can. CatchUpFor skips that if the bundle is that of the
	// pipeline's last run, because it costs a Raft entry.
	CatchUp(ctx context.Context)
	CatchUpFor(ctx context.Context, herd, pipeline, bundle string) error
	// ProgramReadsMarks reports whether a bundle with Go steps has plan.ProgramReadsMarks.
	ProgramReadsMarks(ctx context.Context, bundle string) (bool, error)
	// StoreMarked stores a copy of a bundle with the marks of a plan, and returns its digest.
	StoreMarked(ctx context.Context, herd, bundle string, marked *plan.Plan) (string, error)
}

// UseCatalog sets the catalog. It must be called before the Manager serves requests.
func (m *Manager) UseCatalog(c Catalog) { m.catalog = c }

// runPlan is the plan of a bundle, without and with the catalog's marks. The pointers are equal if it lacks none.
type runPlan struct {
	built, marked *plan.Plan
	usesMarks     bool // one of its datasets has marks, perhaps on columns that the plan lacks
}

func (p runPlan) with(marks plan.Marks) runPlan {
	return runPlan{p.built, p.marked.WithMarks(marks), p.usesMarks || len(marks) > 0}
}

// MarkedPlan returns the plan of a run with the catalog's current marks. The caller must not modify it.
func (m *Manager) MarkedPlan(ctx context.Context, r barn.Reader, s *model.Spec) (*plan.Plan, error) {
	p, err := m.planOfOutputs(ctx, r, s)
	return p.marked, err
}

// planOfOutputs is like planOfRows, but also has the marks of the datasets that the run has written. A run that appends to a marked
// table need not know the marks, and its outputs hold the same rows.
func (m *Manager) planOfOutputs(ctx context.Context, r barn.Reader, s *model.Spec) (runPlan, error) {
	p, err := m.planOfRows(ctx, r, s)
	if err != nil || m.catalog == nil {
		return p, err
	}
	marks, err := m.catalog.SinkMarks(r, s, p.built)
	if err == nil {
		err = addTableMarks(r, s, p.built, plan.KindSink, marks)
	}
	return p.with(marks), err
}

// planOfRows is like planOf, but also marks the unresolved columns.
func (m *Manager) planOfRows(ctx context.Context, r barn.Reader, s *model.Spec) (runPlan, error) {
	p, err := m.planOf(ctx, r, s)
	if err != nil || m.catalog == nil {
		return p, err
	}
	marks, err := m.catalog.UnresolvedMarks(r, s, p.built)
	return p.with(marks), err
}

// warnOfUnresolved names the sources whose columns viewers will not see, although they may not be personal data.
func (m *Manager) warnOfUnresolved(r barn.Reader, s *model.Spec, p *plan.Plan) (warnings []string, _ error) {
	if m.catalog == nil {
		return nil, nil
	}
	marks, err := m.catalog.UnresolvedMarks(r, s, p)
	for block := range mapsx.Sorted(marks) {
		if source := p.Find(block); !dataset.PortOf(p, source, s.Params).IsTraced() {
			warnings = append(warnings, "the database of source "+block+" has PII marks, and the bundle does not say what the source reads, "+
				"so viewers see none of its columns; build it with the source's secret in the environment")
		}
	}
	return warnings, err
}

func (m *Manager) planOf(ctx context.Context, r barn.Reader, s *model.Spec) (runPlan, error) {
	p, err := m.Plan(ctx, s.BundleDigest)
	if err != nil || m.catalog == nil {
		return runPlan{built: p, marked: p}, err
	}
	marks, err := m.catalog.Marks(r, s, p)
	if err == nil {
		err = addTableMarks(r, s, p, plan.KindSource, marks)
	}
	return runPlan{built: p, marked: p}.with(marks), err
}

// planToRun returns the plan for a submission.
func (m *Manager) planToRun(ctx context.Context, req *apiv1.SubmitRunRequest, opts submitOptions) (runPlan, error) {
	p, err := m.plan(ctx, "submit run", req.BundleDigest)
	if err != nil || m.catalog == nil || opts.releaseOnly {
		return runPlan{built: p, marked: p}, err
	}
	if err := m.catalog.CatchUpFor(ctx, req.Herd, p.Name, req.BundleDigest); err != nil {
		return runPlan{}, err
	}
	v, err := m.localView(ctx)
	if err != nil {
		return runPlan{}, err
	}
	s := &model.Spec{Herd: req.Herd, BundleDigest: req.BundleDigest, Params: req.Params}
	for _, in := range req.Inputs {
		s.Inputs = append(s.Inputs, model.Input{Block: in.Block, Digest: in.Digest, URI: in.Uri})
	}
	return m.planOf(ctx, v, s)
}

// effectivePlan returns the plan that the slices of a bundle can be made to obey. If that lacks the marks, they are
// treated like marks that the catalog learns later.
func (m *Manager) effectivePlan(ctx context.Context, bundle string, p runPlan) (*plan.Plan, error) {
	if p.built.Native && p.marked != p.built {
		if ok, err := m.catalog.ProgramReadsMarks(ctx, bundle); !ok {
			return p.built, err
		}
	}
	return p.marked, nil
}
