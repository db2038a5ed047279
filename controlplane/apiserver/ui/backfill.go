package ui

import (
	"crypto/rand"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
)

// backfillForm asks which partitions of a pipeline to run.
type backfillForm struct {
	*v1.Schedule
	values url.Values // its "request" ensures that submitting the form twice starts only one backfill
	err    error
}

func (p *Pages) canBackfill(s *session, herd string) (*v1.CanIResponse, error) {
	return p.identity.CanI(s.ctx, &v1.CanIRequest{Method: "ScheduleService/Backfill", Herd: herd})
}

// newBackfillForm returns an empty form, or an error if the user could not submit it.
func (p *Pages) newBackfillForm(r *http.Request, s *session) (*backfillForm, error) {
	x, err := p.scheduleOf(r, s)
	if err != nil {
		return nil, err
	}
	if x.GetPartitionBy() == "" {
		return nil, errs.E(errs.Invalid, "", "pipeline %s has no partitions", x.GetName()).WithHint("run it with `runink run`")
	}
	can, err := p.canBackfill(s, x.GetHerd())
	if err != nil {
		return nil, err
	}
	if !can.GetAllowed() {
		return nil, errs.E(errs.Denied, "", "%s", can.GetReason()).WithHint("ask an admin of herd %s for the runner role", x.GetHerd())
	}
	return &backfillForm{Schedule: x, values: url.Values{"request": {"web-page-" + rand.Text()}, "parallel": {"1"}}}, nil
}

func (p *Pages) showBackfillForm(w http.ResponseWriter, r *http.Request, s *session) error {
	v, err := p.newBackfillForm(r, s)
	if err == nil {
		p.show(w, http.StatusOK, s.frame("Backfill "+v.GetName()), v.html())
	}
	return err
}

// submitBackfill shows the form again, with the submitted values, if the backfill is rejected.
func (p *Pages) submitBackfill(w http.ResponseWriter, r *http.Request, s *session) error {
	v, err := p.newBackfillForm(r, s)
	if err != nil {
		return err
	}
	if v.err = p.backfill(s, v.Schedule, r.PostForm); v.err == nil {
		http.Redirect(w, r, pipelineURL("", v.GetHerd(), v.GetName()), http.StatusSeeOther)
		return nil
	}
	if errs.KindOf(v.err) == errs.Unauthenticated {
		return v.err
	}
	newID := v.values.Get("request")
	v.values = r.PostForm
	if kind := errs.KindOf(v.err); kind != errs.Timeout && kind != errs.Unavailable { // Otherwise the backfill may have been recorded.
		v.values.Set("request", newID)
	}
	p.show(w, statusOf(v.err), s.frame("Backfill "+v.GetName()), v.html())
	return nil
}

func (p *Pages) backfill(s *session, x *v1.Schedule, form url.Values) error {
	parallel, err := strconv.ParseInt(strings.TrimSpace(form.Get("parallel")), 10, 32)
	if err != nil || parallel < 1 {
		return errs.E(errs.Invalid, "", "the number of runs at a time is %.20q", form.Get("parallel")).WithHint("enter a positive integer")
	}
	started, err := p.schedules.Backfill(s.ctx, &v1.BackfillRequest{
		RequestId: form.Get("request"), Herd: x.GetHerd(), Name: x.GetName(), Parallel: int32(parallel), OnlyFailed: form.Get("failed") != "",
		From: strings.TrimSpace(form.Get("from")), To: strings.TrimSpace(form.Get("to")),
	})
	if err == nil && started.GetFirst() == "" {
		return errs.E(errs.Invalid, "", "no partition in the range has failed").WithHint("clear the check box, or choose another range")
	}
	return err
}

func (v *backfillForm) html() g.Node {
	page := pipelineURL("", v.GetHerd(), v.GetName())
	field := func(label, name string) g.Node {
		return h.Label(g.Text(label+"\n"), h.Input(h.Name(name), h.Value(v.values.Get(name)), h.AutoComplete("off"), h.SpellCheck("false")))
	}
	return g.Group{
		h.P(h.Class("path"), h.A(h.Href("/ui/pipelines"), g.Text("Pipelines")), g.Text(" / "), h.A(h.Href(page), g.Text(v.GetName())), g.Text(" / Backfill")),
		h.H1(g.Text("Backfill " + v.GetName())),
		g.Iff(v.err != nil, func() g.Node { return h.Div(h.Class("note failed"), h.Role("alert"), problemDetails(problemOf(v.err))) }),
		h.Form(
			h.Class("fields"), h.Method("post"), h.Action(pipelineURL("/backfill", v.GetHerd(), v.GetName())),
			h.P(g.Textf("This runs each %s in the range, and then the partitions of other pipelines that depend on it. "+
				"Enter the names of partitions, or dates such as 2026-03-10.", v.GetPartitionBy())),
			g.If(v.GetState() != "active", h.P(h.Class("note pending"), g.Textf("The schedule is %s, so the runs wait until it is resumed.", v.GetState()))),
			h.Input(h.Type("hidden"), h.Name("request"), h.Value(v.values.Get("request"))),
			field("First partition", "from"), field("Last partition", "to"), field("Runs at a time", "parallel"),
			h.Label(h.Class("choice"), h.Input(h.Type("checkbox"), h.Name("failed"), h.Value("yes"), g.If(v.values.Get("failed") != "", h.Checked())),
				g.Text(" Only partitions that have failed; the range is then optional")),
			h.P(h.Button(h.Class("main"), g.Text("Start the backfill")), g.Text(" "), h.A(h.Class("button"), h.Href(page), g.Text("Back"))),
		),
	}
}
