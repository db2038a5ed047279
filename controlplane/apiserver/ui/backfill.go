package ui

import (
	"crypto/rand"
	"fmt"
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
	// unconfirmed is the backfill that the submitted values would start.
	unconfirmed *v1.BackfillResponse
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

// submitBackfill shows the form again, with the submitted values, if the backfill is rejected or needs a confirmation.
func (p *Pages) submitBackfill(w http.ResponseWriter, r *http.Request, s *session) error {
	v, err := p.newBackfillForm(r, s)
	if err != nil {
		return err
	}
	if v.unconfirmed, v.err = p.backfill(s, v.Schedule, r.PostForm); v.err == nil && v.unconfirmed == nil {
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
	status := http.StatusOK
	if v.err != nil {
		status = statusOf(v.err)
	}
	p.show(w, status, s.frame("Backfill "+v.GetName()), v.html())
	return nil
}

// backfill starts the backfill if the form confirms its size. Otherwise it returns what the user must confirm.
func (p *Pages) backfill(s *session, x *v1.Schedule, form url.Values) (unconfirmed *v1.BackfillResponse, _ error) {
	parallel, err := strconv.ParseInt(strings.TrimSpace(form.Get("parallel")), 10, 32)
	if err != nil || parallel < 1 || parallel > maxParallel {
		return nil, errs.E(errs.Invalid, "", "the number of runs at a time is %.20q", form.Get("parallel")).WithHint("enter an integer from 1 to %d", maxParallel)
	}
	req := &v1.BackfillRequest{
		RequestId: form.Get("request"), Herd: x.GetHerd(), Name: x.GetName(), Parallel: int32(parallel),
		OnlyFailed: form.Get("failed") != "", OnlyStale: form.Get("stale") != "",
		From: strings.TrimSpace(form.Get("from")), To: strings.TrimSpace(form.Get("to")),
	}
	preview, err := p.schedules.PreviewBackfill(s.ctx, req)
	switch {
	case err != nil:
		return nil, err
	case preview.GetPartitions() == 0:
		return nil, errs.E(errs.Invalid, "", "no partition in the range has failed or is stale").WithHint("clear the check boxes, or choose another range")
	case preview.GetPartitions() > 1 && form.Get("confirmed") != sizeOf(preview):
		return preview, nil
	}
	_, err = p.schedules.Backfill(s.ctx, req)
	return nil, err
}

// maxParallel is the limit of v1.BackfillRequest.Parallel.
const maxParallel = 256

func sizeOf(r *v1.BackfillResponse) string {
	return fmt.Sprintf("%d partitions, from %s to %s", r.GetPartitions(), r.GetFirst(), r.GetLast())
}

func (p *Pages) stopBackfill(w http.ResponseWriter, r *http.Request, s *session) error {
	x, err := p.scheduleOf(r, s)
	if err != nil {
		return err
	}
	_, err = p.schedules.StopBackfill(s.ctx, &v1.StopBackfillRequest{RequestId: "web-page-" + rand.Text(), Herd: x.GetHerd(), Name: x.GetName()})
	if err == nil {
		http.Redirect(w, r, pipelineURL("", x.GetHerd(), x.GetName()), http.StatusSeeOther)
	}
	return err
}

// startButton asks for the size to be confirmed, once that is known.
func (v *backfillForm) startButton() g.Node {
	if v.unconfirmed == nil {
		return h.Button(h.Class("main"), g.Text("Continue"))
	}
	return h.Button(h.Class("main"), h.Name("confirmed"), h.Value(sizeOf(v.unconfirmed)), g.Text("Start "+sizeOf(v.unconfirmed)))
}

func (v *backfillForm) html() g.Node {
	page := pipelineURL("", v.GetHerd(), v.GetName())
	field := func(label, name string) g.Node {
		return h.Label(g.Text(label+"\n"), h.Input(h.Name(name), h.Value(v.values.Get(name)), h.AutoComplete("off"), h.SpellCheck("false")))
	}
	choice := func(label, name string) g.Node {
		return h.Label(h.Class("choice"), h.Input(h.Type("checkbox"), h.Name(name), h.Value("yes"), g.If(v.values.Get(name) != "", h.Checked())), g.Text(" "+label))
	}
	return g.Group{
		h.P(h.Class("path"), textLink("/ui/pipelines", "Pipelines"), g.Text(" / "), textLink(page, v.GetName()), g.Text(" / Backfill")),
		h.H1(g.Text("Backfill " + v.GetName())),
		g.Iff(v.err != nil, func() g.Node { return h.Div(h.Class("note failed"), h.Role("alert"), problemDetails(problemOf(v.err))) }),
		h.Form(
			h.Class("fields"), h.Method("post"), h.Action(pipelineURL("/backfill", v.GetHerd(), v.GetName())),
			h.P(g.Textf("This runs each %s in the range, and then the partitions of other pipelines that depend on it. "+
				"Enter the names of partitions, or dates such as 2026-03-10.", v.GetPartitionBy())),
			g.If(v.GetState() != "active", h.P(h.Class("note pending"), g.Textf("The schedule is %s, so the runs wait until it is resumed.", v.GetState()))),
			h.Input(h.Type("hidden"), h.Name("request"), h.Value(v.values.Get("request"))),
			field("First partition", "from"), field("Last partition", "to"), field("Runs at a time", "parallel"),
			choice("Only partitions that have failed; the range is then optional", "failed"),
			choice("Only partitions that are stale; the range is then optional", "stale"),
			h.P(v.startButton(), g.Text(" "), buttonLink(page, "Back")),
		),
	}
}
