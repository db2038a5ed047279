package viewerfilter

import (
	"cmp"
	"errors"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/governance"
	"github.com/runink/runink/controlplane/runs"
	"github.com/runink/runink/controlplane/runs/metastore"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/services/catalog"
	"github.com/runink/runink/controlplane/services/schedules"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
)

type subjectKind uint8

const (
	unknown subjectKind = iota // counts as personal, so that a derived field without a subject is hidden
	nothing                    // has no data
	ofRun
	ofSchedule
	ofStream
	ofDataset
	ofAnnotations // those that a step of a run has made on a dataset
)

// subjectKey names what a message is about. Its herd may be empty for a run.
type subjectKey struct {
	kind            subjectKind
	herd, name      string
	step, stepsData string // for ofAnnotations: the step, and the URI of the dataset
}

func runKey(herd, id string) subjectKey { return subjectKey{kind: ofRun, herd: herd, name: id} }

// datasetKey takes a name of the form HERD/URI.
func datasetKey(name string) subjectKey {
	herd, uri, _ := strings.Cut(name, "/")
	return subjectKey{kind: ofDataset, herd: herd, name: uri}
}

// subjectOfRequest returns the subject of the responses that do not name theirs.
func subjectOfRequest(req proto.Message) subjectKey {
	switch req := req.(type) {
	case *v1.ExplainRunRequest:
		return runKey("", req.Id)
	case *v1.RunLogsRequest:
		return runKey("", req.Id)
	case *v1.OpenLineageRequest:
		return runKey("", req.Run)
	case *v1.ListSchedulePartitionsRequest:
		return subjectKey{kind: ofSchedule, herd: req.Herd, name: req.Name}
	case *v1.CompareStreamRequest:
		return subjectKey{kind: ofStream, herd: req.Herd, name: req.Name}
	case *v1.CatalogQualityRequest:
		return datasetKey(req.Name)
	case interface{ GetHerd() string }:
		return subjectKey{herd: req.GetHerd()}
	}
	return subjectKey{}
}

// subjectOfMessage returns the subject that a message names, or else that of the enclosing message.
func subjectOfMessage(m proto.Message, outer subjectKey) subjectKey {
	switch m := m.(type) {
	case *v1.Run:
		return runKey(m.Herd, m.Id)
	case *v1.PipelineStream:
		return runKey(m.Herd, m.Run)
	case *v1.Schedule:
		return subjectKey{kind: ofSchedule, herd: m.Herd, name: m.Name}
	case *v1.ProjectChange:
		return subjectKey{kind: ofSchedule, herd: outer.herd, name: m.Pipeline}
	case *v1.Job:
		if m.Slice == "" {
			return subjectKey{kind: nothing}
		}
		return runKey(m.GetSpec().GetHerd(), m.Run)
	case *v1.Event:
		if m.Kind != "run" && m.Kind != "slice" {
			return subjectKey{kind: nothing}
		}
		id, _, _ := strings.Cut(m.Name, "/")
		return runKey(m.Herd, id)
	case *v1.LineageNode:
		if m.Kind != governance.KindDataset {
			return runKey("", m.Run)
		}
		return runKey(datasetKey(m.Name).herd, m.Run)
	case *v1.CatalogDataset:
		return datasetKey(m.Name)
	case *v1.CatalogImpact:
		return datasetKey(m.Dataset)
	case interface{ GetBy() *v1.CatalogUser }:
		if by := m.GetBy(); by.GetKind() == governance.KindPipeline {
			return runKey(outer.herd, by.Run)
		}
	case *v1.ManagedTable:
		return datasetKey(m.Herd + "/" + plan.TableScheme + m.Name)
	case *v1.QueryTable:
		return datasetKey(outer.herd + "/" + plan.TableScheme + m.Name)
	case *v1.Annotation:
		uri := m.GetAnnotatedDataRef().GetDataset()
		if m.Step == "" {
			return datasetKey(m.Herd + "/" + uri)
		}
		return subjectKey{kind: ofAnnotations, herd: m.Herd, name: m.Run, step: m.Step, stepsData: uri}
	}
	return outer
}

// subject says what the caller must not see of something. The zero value hides nothing.
type subject struct {
	herd       string
	isPersonal bool
	allColumns bool           // any column may be personal
	columns    []string       // the personal columns of a dataset
	run        *runs.Exposure // nil unless the subject is a run whose plan is known
}

func (s *subject) hidesColumn(name string) bool {
	return s.allColumns || slices.ContainsFunc(s.columns, func(c string) bool { return plan.NormalizeName(c) == plan.NormalizeName(name) })
}

func hideAll(herd string) *subject { return &subject{herd: herd, isPersonal: true, allColumns: true} }

func hideColumns(herd string, columns []string) *subject {
	return &subject{herd: herd, isPersonal: len(columns) > 0, columns: columns}
}

func (p *pass) subject(key subjectKey) (s *subject, err error) {
	if s = p.subjects[key]; s != nil {
		return s, nil
	}
	switch {
	case key.kind == nothing || !p.isViewerOf(key.herd):
		s = &subject{}
	case key.kind == ofRun:
		s, err = p.runSubject(key)
	case key.kind == ofSchedule:
		s, err = p.scheduleSubject(key)
	case key.kind == ofStream:
		s, err = p.streamSubject(key)
	case key.kind == ofDataset:
		s, err = p.datasetSubject(key)
	case key.kind == ofAnnotations:
		s, err = p.annotationsSubject(key)
	default:
		s = hideAll(key.herd)
	}
	p.subjects[key] = s
	return s, err
}

func (p *pass) runSubject(key subjectKey) (*subject, error) {
	spec, err := p.runs.Spec(p.view, key.name)
	if errors.Is(err, errs.NotFound) {
		return hideAll(key.herd), nil
	} else if err != nil {
		return nil, err
	}
	return p.specSubject(spec), nil
}

func (p *pass) specSubject(spec *model.Spec) *subject {
	if !p.isViewerOf(spec.Herd) {
		return &subject{}
	}
	e, err := p.runs.ExposureOf(p.ctx, p.view, spec)
	if err != nil { // Runs must stay visible while the control nodes that have their bundles are down.
		p.host.Log.Debug("cannot read the marks of a pipeline, so viewers do not see its details", "bundle", spec.BundleDigest, "err", err)
		return hideAll(spec.Herd)
	}
	return &subject{herd: spec.Herd, isPersonal: e.IsPersonal(), run: e}
}

func (p *pass) scheduleSubject(key subjectKey) (*subject, error) {
	x, err := schedules.Read(p.view, "filter response", key.herd, key.name)
	if errors.Is(err, errs.NotFound) {
		return hideAll(key.herd), nil
	} else if err != nil {
		return nil, err
	}
	spec := &model.Spec{Herd: x.Herd, BundleDigest: x.Bundle, Params: x.Params}
	for _, in := range x.Inputs {
		spec.Inputs = append(spec.Inputs, model.Input{Block: in.Block, Digest: in.Digest, URI: in.URI})
	}
	s := p.specSubject(spec)
	// Only a run has the parameters that complete the URIs of a partitioned pipeline.
	last, err := p.runs.Spec(p.view, x.Run)
	if s.isPersonal || errors.Is(err, errs.NotFound) {
		return s, nil
	} else if err != nil {
		return nil, err
	}
	return p.specSubject(last), nil
}

func (p *pass) streamSubject(key subjectKey) (*subject, error) {
	stream, exists, err := barn.Get[model.Stream](p.view, model.StreamKey(model.StreamPrefix, key.herd, key.name))
	if err != nil || !exists {
		return &subject{}, err
	}
	return p.subject(runKey(key.herd, stream.Run))
}

// annotationsSubject leaves out the columns that the step has masked itself, so that their hashes and tokens stay.
func (p *pass) annotationsSubject(key subjectKey) (*subject, error) {
	s, err := p.subject(runKey(key.herd, key.name))
	if err != nil {
		return nil, err
	}
	if s.run == nil {
		return p.subject(datasetKey(key.herd + "/" + key.stepsData))
	}
	return hideColumns(key.herd, s.run.LateAnnotationMarks(key.step)), nil
}

// datasetSubject has the personal columns of all versions.
func (p *pass) datasetSubject(key subjectKey) (*subject, error) {
	name, err := governance.Resolve(p.view, governance.DatasetID(key.herd, key.name))
	if err != nil {
		return nil, err
	}
	marks, err := catalog.PersonalColumns(p.view, key.herd, datasetKey(name).name)
	if err != nil {
		return nil, err
	}
	if table, isTable := strings.CutPrefix(key.name, plan.TableScheme); isTable {
		return p.tableSubject(key, metastore.NameIn(key.herd, table), marks)
	}
	return hideColumns(key.herd, namesOf(marks)), nil
}

func (p *pass) tableSubject(key subjectKey, n metastore.Name, marks []plan.Field) (*subject, error) {
	t, _, err := metastore.Find(p.view, n)
	earlier, earlierErr := catalog.EarlierColumns(p.view, n)
	s := hideColumns(key.herd, namesOf(slices.Concat(marks, earlier, t.Schema.Marks())))
	if err := cmp.Or(err, earlierErr); err != nil || t.Definition == nil {
		return s, err
	}
	// The columns of a view or an external table have no lineage, and no mark that was added after the definition.
	behind := []string{t.Definition.Dataset}
	for _, table := range t.Definition.Reads {
		behind = append(behind, plan.TableScheme+table)
	}
	p.subjects[key] = s // Views may form a cycle.
	for _, uri := range slices.DeleteFunc(behind, func(uri string) bool { return uri == "" }) {
		if inner, err := p.subject(datasetKey(n.Herd + "/" + uri)); err != nil || inner.isPersonal {
			return hideAll(key.herd), err
		}
	}
	return s, nil
}

// isPersonalColumn also asks the readers of a dataset. A user may have marked only the table that a file was loaded into.
func (p *pass) isPersonalColumn(dataset subjectKey, column string) (bool, error) {
	if s, err := p.subject(dataset); err != nil || s.hidesColumn(column) {
		return true, err
	}
	readers, err := governance.DatasetUsages(p.view, governance.DatasetID(dataset.herd, dataset.name), false)
	if err != nil {
		return true, err
	}
	for _, reader := range readers {
		if s, err := p.subject(runKey(dataset.herd, reader.Run)); err != nil || s.run != nil && s.run.HasPersonalColumn(column) {
			return true, err
		}
	}
	return false, nil
}

func namesOf(fields []plan.Field) (names []string) {
	for _, f := range fields {
		names = append(names, f.Name)
	}
	return names
}
