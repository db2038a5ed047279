package runs

import (
	"context"
	"slices"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/data/quality"
)

// Exposure tells what a run or a schedule has to do with personal data, according to the current marks.
type Exposure struct {
	spec *model.Spec
	plan runPlan // has no plans for a batch job
}

// ExposureOf uses only the herd, bundle, parameters, inputs and sinks of s.
//
// Errors: those of Plan.
func (m *Manager) ExposureOf(ctx context.Context, r barn.Reader, s *model.Spec) (_ *Exposure, err error) {
	e := &Exposure{spec: s}
	if s.BundleDigest != "" {
		e.plan, err = m.planOfOutputs(ctx, r, s)
	}
	return e, err
}

// Spec returns the spec of a run. The caller must not modify it.
//
// Errors: NotFound if the run does not exist.
func (m *Manager) Spec(r barn.Reader, id string) (*model.Spec, error) {
	s, ok, err := m.tables.Specs.Get(r, model.SpecPrefix+id)
	if err == nil && !ok {
		err = model.RunNotFound("read run", id)
	}
	return s, err
}

// IsPersonal reports whether the pipeline has a PII column, or uses a dataset that has one. Its parameters, code and messages
// may then hold personal values.
func (e *Exposure) IsPersonal() bool {
	return e.plan.usesMarks || e.plan.marked != nil && e.plan.marked.HasPII()
}

// HasPublicOutput reports whether viewers may read what a block has written, without masks.
func (e *Exposure) HasPublicOutput(block string) bool {
	if !e.IsPersonal() {
		return true
	}
	b := e.plan.built.Find(block)
	return b != nil && len(personalOf(e.plan.marked, e.spec, b, e.plan.built.MaskedColumns(b, e.spec.Mask)).Columns) == 0
}

// findPublicOutputs sets IsPublic. If the marks cannot be read, no output is public.
func (m *Manager) findPublicOutputs(ctx context.Context, r barn.Reader, run *v1.Run) {
	spec, err := m.Spec(r, run.Id)
	var e *Exposure
	if err == nil {
		e, err = m.ExposureOf(ctx, r, spec)
	}
	if err != nil {
		m.log.Warn("cannot read the marks of a run; showing its outputs as personal", "run", run.Id, "err", err)
		return
	}
	for _, o := range run.Outputs {
		o.IsPublic = e.HasPublicOutput(o.Block)
	}
}

// HasPersonalColumn reports whether any block has a PII column with the name.
func (e *Exposure) HasPersonalColumn(name string) bool {
	if !e.IsPersonal() {
		return false
	}
	for _, s := range e.plan.marked.Schemas {
		if slices.Contains(piiColumns(s), name) {
			return true
		}
	}
	return false
}

// HasPersonalMeasure reports whether a quality rule measures one person's value.
func (e *Exposure) HasPersonalMeasure(block, rule string) bool {
	return e.IsPersonal() && quality.RevealsPII(e.plan.marked, block, rule)
}

// LateAnnotationMarks returns the PII columns that a step did not know to mask in its annotations.
func (e *Exposure) LateAnnotationMarks(step string) []string {
	if !e.IsPersonal() {
		return nil
	}
	b := e.plan.built.Find(step)
	if b == nil || b.Annotates == nil {
		return nil
	}
	return e.plan.marked.AddedMarks(e.plan.built, b.Annotates.Reads)
}

// ShowsDigest reports whether a run that refers to a blob tells viewers the blob's real digest.
func (m *Manager) ShowsDigest(ctx context.Context, r barn.Reader, run, digest string) (bool, error) {
	spec, st, err := m.tables.Run(r, "read run", run)
	if err != nil {
		return false, err
	}
	e, err := m.ExposureOf(ctx, r, spec)
	if err != nil || !e.IsPersonal() {
		return err == nil, err
	}
	uses, err := m.usesOf(ctx, r, spec, st, digest)
	return slices.ContainsFunc(uses, func(u blobUse) bool { return !u.input && len(u.Columns) == 0 }), err
}
