package ui

import (
	"errors"
	"maps"
	"slices"
	"strings"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
)

// pipelineVersion is the code and the input files of a run. An old version would put back what a newer one has corrected, so
// the form for running again prefers the newest.
type pipelineVersion struct {
	bundle string
	inputs []*v1.RunInput
	origin string // completes "the version of"
}

func versionOfRun(run *v1.Run) *pipelineVersion {
	return &pipelineVersion{run.GetBundleDigest(), run.GetInputs(), "run " + run.GetId()}
}

func (v *pipelineVersion) equals(other *pipelineVersion) bool {
	return v.bundle == other.bundle && slices.EqualFunc(v.inputs, other.inputs, func(a, b *v1.RunInput) bool { return a.GetDigest() == b.GetDigest() })
}

// newerVersion returns the version that has replaced that of a run, in the pipeline's schedule or in a later run with the same
// parameters. It returns nil if there is none.
func (p *Pages) newerVersion(s *session, run *v1.Run) (*pipelineVersion, error) {
	newest, since := versionOfRun(run), run.GetSubmitted().AsTime()
	schedule, err := p.schedules.Get(s.ctx, &v1.GetScheduleRequest{Herd: run.GetHerd(), Name: run.GetName()})
	if err != nil && !errors.Is(err, errs.NotFound) {
		return nil, err
	}
	if added := schedule.GetAdded().AsTime(); added.After(since) {
		newest, since = &pipelineVersion{schedule.GetBundleDigest(), schedule.GetInputs(), "the schedule"}, added
	}
	list, err := p.runs.List(s.ctx, &v1.ListRunsRequest{Herd: run.GetHerd(), Search: run.GetName(), State: "succeeded", WithoutJobs: true, Limit: searchedRuns})
	if err != nil {
		return nil, err
	}
	later := slices.IndexFunc(list.GetRuns(), func(x *v1.Run) bool {
		return x.GetName() == run.GetName() && x.GetSubmitted().AsTime().After(since) && maps.Equal(x.GetParams(), run.GetParams())
	})
	if later >= 0 {
		full, err := p.runs.Get(s.ctx, &v1.GetRunRequest{Id: list.GetRuns()[later].GetId()})
		if err != nil {
			return nil, err
		}
		newest = versionOfRun(full)
	}
	if newest.equals(versionOfRun(run)) {
		return nil, nil
	}
	return newest, nil
}

// requestInputs returns the inputs as a submission names them.
func (v *pipelineVersion) requestInputs() (inputs []*v1.RunInput) {
	for _, in := range v.inputs {
		input := &v1.RunInput{Block: in.GetBlock(), Digest: in.GetDigest(), Size: in.GetSize(), File: in.GetFile()}
		if strings.HasPrefix(in.GetUri(), "file://") { // other URIs come from the pipeline itself
			input.Uri = in.GetUri()
		}
		inputs = append(inputs, input)
	}
	return inputs
}

func (v *rerunForm) version() *pipelineVersion {
	if v.Newer != nil && !v.KeepsVersion {
		return v.Newer
	}
	return versionOfRun(v.Run)
}

func (v *rerunForm) versionChoice() g.Node {
	if v.Newer == nil {
		return g.If(len(v.GetInputs()) > 0, h.P(g.Text("It reads the copies of the input files that were uploaded for this run. "),
			withCode("If you have corrected a file, upload it with `runink apply`, `runink schedule add` or `runink run` instead.")))
	}
	choice := func(value, label string, isChecked bool) g.Node {
		return h.Label(h.Class("choice"), h.Input(h.Type("radio"), h.Name("version"), h.Value(value), g.If(isChecked, h.Checked())), g.Text(" "+label))
	}
	return g.Group{
		h.P(h.Class("note pending"), h.ID("newer"), g.Text("The pipeline or its input files have changed since this run.")),
		choice("newest", "Use the newer version of "+v.Newer.origin, !v.KeepsVersion),
		choice("same", "Use the old code and files, which replaces the newer results", v.KeepsVersion),
	}
}
