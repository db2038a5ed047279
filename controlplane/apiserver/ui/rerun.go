package ui

import (
	"crypto/rand"
	"net/http"
	"net/url"
	"slices"
	"strings"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/plan"
)

type rerunForm struct {
	frame
	*v1.Run
	RequestID string // ensures that submitting the form twice starts only one run
	Values    []paramValue
	Resumes   []string // the sources that are read incrementally
	Reread    bool
	// Newer is nil unless the pipeline has changed since the run. KeepsVersion is true if the user has chosen the old one.
	Newer        *pipelineVersion
	KeepsVersion bool
	Err          *problem
}

type paramValue struct{ Name, Value string }

// Long reports whether the value needs a multi-line input.
func (v paramValue) Long() bool { return strings.Contains(v.Value, "\n") || len(v.Value) > 80 }

// showRerunForm shows the form for submitting a run again, with the run's parameters.
func (p *Pages) showRerunForm(w http.ResponseWriter, r *http.Request, s *session) error {
	v, err := p.newRerunForm(r, s)
	if err == nil {
		p.show(w, http.StatusOK, v.frame, v.html())
	}
	return err
}

// newRerunForm returns the form with its initial values. It returns an error if the user may not submit runs.
func (p *Pages) newRerunForm(r *http.Request, s *session) (*rerunForm, error) {
	run, err := p.runOf(r, s)
	if err != nil {
		return nil, err
	}
	can, err := p.identity.CanI(s.ctx, &v1.CanIRequest{Method: "RunService/Submit", Herd: run.GetHerd()})
	if err != nil {
		return nil, err
	}
	if !can.GetAllowed() {
		return nil, errs.E(errs.Denied, "", "%s", can.GetReason()).WithHint("ask an admin of herd %s for the runner role", run.GetHerd())
	}
	v := &rerunForm{frame: s.frame("Run " + run.GetName() + " again"), Run: run, RequestID: "web-page-" + rand.Text()}
	if v.Newer, err = p.newerVersion(s, run); err != nil {
		return nil, err
	}
	params := run.GetParams()
	isPartitioned := !slices.ContainsFunc(plan.PartitionParams, func(name string) bool { return params[name] == "" })
	for name, value := range mapsx.Sorted(params) {
		if followsPartition := isPartitioned && slices.Contains(plan.PartitionParams[1:], name); !followsPartition {
			v.Values = append(v.Values, paramValue{name, value})
		}
	}
	for _, b := range run.GetBlocks() {
		if b.GetResumes() {
			v.Resumes = append(v.Resumes, b.GetName())
		}
	}
	return v, nil
}

// submitRerun submits the chosen version with the parameters from the form. If the submission is rejected, it
// shows the form again with the submitted values.
func (p *Pages) submitRerun(w http.ResponseWriter, r *http.Request, s *session) error {
	v, err := p.newRerunForm(r, s)
	if err != nil {
		return err
	}
	v.Reread, v.KeepsVersion = r.PostForm.Get("reread") != "", r.PostForm.Get("version") == "same"
	req := &v1.SubmitRunRequest{
		RequestId: r.PostForm.Get("request"), Herd: v.GetHerd(), BundleDigest: v.version().bundle, Inputs: v.version().requestInputs(),
		Params: map[string]string{}, Reread: v.Reread,
	}
	for i := range v.Values {
		x := &v.Values[i]
		if sent, ok := r.PostForm["param."+x.Name]; ok && unixLines(sent[0]) != unixLines(x.Value) {
			x.Value = unixLines(sent[0])
		}
		req.Params[x.Name] = x.Value
	}
	run, err := p.runs.Submit(s.ctx, req)
	if err == nil {
		http.Redirect(w, r, "/ui/runs/"+url.PathEscape(run.GetId()), http.StatusSeeOther)
		return nil
	}
	if errs.KindOf(err) == errs.Unauthenticated {
		return err
	}
	// A conflict means that the request ID was already used for another run, so the form gets a new ID. After any
	// other error the form keeps its ID. This matters after a timeout, when the run may have been recorded and
	// submitting again must not start a second run.
	if errs.KindOf(err) != errs.Conflict {
		v.RequestID = req.RequestId
	}
	v.Err = problemOf(err)
	p.show(w, statusOf(err), v.frame, v.html())
	return nil
}

// unixLines undoes the conversion of line breaks to CRLF that browsers apply to form values.
func unixLines(s string) string { return strings.ReplaceAll(s, "\r\n", "\n") }

func (v *rerunForm) html() g.Node {
	return g.Group{
		runBreadcrumbs(v.GetId(), g.Text("Run again")),
		h.H1(g.Text("Run " + v.GetName() + " again")),
		rejectionNote(v.Err),
		h.Form(
			h.Class("fields"), h.Method("post"), h.Action("/ui/runs/"+v.GetId()+"/again"),
			h.P(g.Text("This starts a new run of the same pipeline in herd "+v.GetHerd()+".")),
			v.versionChoice(),
			h.Input(h.Type("hidden"), h.Name("request"), h.Value(v.RequestID)),
			g.Map(v.Values, paramValue.html),
			g.If(len(v.Values) == 0, h.P(h.Class("quiet"), g.Text("The pipeline has no parameters."))),
			g.If(len(v.Resumes) > 0, h.Label(h.Class("choice"), h.Input(h.Type("checkbox"), h.Name("reread"), h.Value("yes"), g.If(v.Reread, h.Checked())),
				g.Text(" Read "+strings.Join(v.Resumes, ", ")+" from the start, including data that earlier runs have read"))),
			h.P(h.Button(h.Class("main"), g.Text("Start the run")), g.Text(" "), buttonLink("/ui/runs/"+v.GetId(), "Back")),
		),
	}
}

func (v paramValue) html() g.Node {
	if v.Long() { // the content gets a leading newline, because browsers drop the first line break in a textarea
		return h.Label(g.Text(v.Name+"\n"), h.Textarea(h.Name("param."+v.Name), h.Rows("5"), h.SpellCheck("false"), g.Text("\n"+v.Value)))
	}
	return h.Label(g.Text(v.Name+"\n"), h.Input(h.Name("param."+v.Name), h.Value(v.Value), h.AutoComplete("off"), h.SpellCheck("false")))
}
