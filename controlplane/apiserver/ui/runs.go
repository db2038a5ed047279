package ui

import (
	"cmp"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"
	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/plan"
)

func runURL(id string) string { return "/ui/runs/" + url.PathEscape(id) }

func runStates() []string {
	return []string{"pending", "running", "committing", "publishing", "succeeded", "failed", "cancelled"}
}

// foldedRuns lists runs with one row for each array.
func (p *Pages) foldedRuns(s *session, req *v1.ListRunsRequest) (*v1.ListRunsResponse, error) {
	req.FoldArrays = true
	return p.runs.List(s.ctx, req)
}

func (p *Pages) listRuns(w http.ResponseWriter, r *http.Request, s *session) error {
	view, f := viewURLOf(r), s.frame("Runs")
	list, err := p.foldedRuns(s, &v1.ListRunsRequest{
		Search: strings.TrimSpace(view.Get("q")), State: view.Get("state"), Herd: view.Get("herd"), Owner: view.Get("owner"),
		Order: view.Get("sort"), Before: view.Get("after"), Limit: pageSize + 1, WithoutJobs: view.Get("jobs") == "no",
	})
	if err != nil {
		return err
	}
	page, lastKey := firstPage(list.GetRuns(), (*v1.Run).GetId)
	rows := runTable(view, page)
	switch {
	case len(page) > 0:
	case view.withParams() == view.path:
		rows = h.P(withCode("There are no runs yet. Start the first one with `runink run FILE.dsl`."))
	default:
		rows = h.P(g.Text("No matching runs. "), textLink("/ui/", "Show all runs"))
	}
	owner := view.checkbox("My runs", "owner", s.who.GetPrincipal())
	if filteredOwner := view.Get("owner"); filteredOwner != "" && filteredOwner != s.who.GetPrincipal() {
		// The URL filters by another user, for example because that user shared the link.
		owner = view.checkbox("Runs of "+filteredOwner, "owner", filteredOwner)
	}
	p.show(w, http.StatusOK, f, h.H1(g.Text("Runs")),
		view.filter(view.field("Name or ID", "q"), selectFilter("State", "state", view.Get("state"), runStates()), f.herdFilter(view.Get("herd")), owner,
			view.checkbox("Hide jobs", "jobs", "no")),
		refreshed("runs", rows, view.pagination(lastKey)), connectionStatus())
	return nil
}

func runTable(view viewURL, list []*v1.Run) g.Node {
	order := cmp.Or(view.Get("sort"), "-submitted")
	return grid(g.Group{
		view.sortHead("State", "", "state", order), view.sortHead("Run", "fill", "name", order), view.sortHead("Herd", "wide", "herd", order),
		view.sortHead("Submitted", "wide", "submitted", order), columnHead("wide", g.Text("Timeline")), view.sortHead("Duration", "number", "duration", order),
	}, g.Map(list, timelineOf(list).row))
}

// maxReasonLength is the length at which reasons are truncated, so that long reasons cannot bloat the list. A run's
// own page shows the full reason.
const maxReasonLength = 200

// timeline is the period that a list of runs covers.
type timeline struct{ from, to time.Time }

func timeOr(t *timestamppb.Timestamp, fallback time.Time) time.Time {
	if t == nil {
		return fallback
	}
	return t.AsTime()
}

func timelineOf(list []*v1.Run) timeline {
	now := time.Now()
	t := timeline{from: now}
	for _, r := range list {
		if submitted := r.GetSubmitted().AsTime(); submitted.Before(t.from) {
			t.from = submitted
		}
		if end := timeOr(r.GetEnded(), now); end.After(t.to) {
			t.to = end
		}
	}
	return t
}

// bar draws when a run was running or, if it has not started, when it was waiting.
func (t timeline) bar(r *v1.Run) g.Node {
	percent := func(at time.Time) float64 { return 100 * float64(at.Sub(t.from)) / float64(max(t.to.Sub(t.from), 1)) }
	return span(r.GetState(), r.GetState(), percent(timeOr(r.GetStarted(), r.GetSubmitted().AsTime())), percent(timeOr(r.GetEnded(), t.to)))
}

func (t timeline) row(r *v1.Run) g.Node {
	if len(r.GetArrayRuns()) > 0 {
		return arrayRow(r)
	}
	return h.Tr(
		h.ID("run-"+r.GetId()),
		cell("", stateBadge(r.GetState())),
		cell("text", textLink(runURL(r.GetId()), r.GetName()), g.Text(" "), runKind(r), g.Text(" "), h.Span(h.Class("id"), g.Text(r.GetId())),
			h.Div(h.Class("narrow"), timestamp(r.GetSubmitted())),
			g.If(r.GetReason() != "" && r.GetState() != "succeeded", subtext(truncate(r.GetReason(), maxReasonLength)))),
		cell("wide", g.Text(r.GetHerd())), cell("wide", timestamp(r.GetSubmitted())), cell("wide", t.bar(r)), cell("number", elapsed(r.GetStarted(), r.GetEnded())),
	)
}

// runKind renders what kind of run r is or, for a partitioned pipeline, its partition.
func runKind(r *v1.Run) g.Node {
	kind := "pipeline"
	switch {
	case r.GetJobId() != 0:
		return h.A(h.Class("label"), h.Href(jobURL(r.GetJobId())), g.Textf("job\u00a0%d", r.GetJobId()))
	case r.GetStream() != nil:
		kind = "stream"
	case r.GetParams()[plan.ParamPartition] != "" && r.GetParams()[plan.ParamLocalStart] != "":
		kind = r.GetParams()[plan.ParamPartition]
	}
	return h.Span(h.Class("label"), g.Text(kind))
}

// arrayRow renders all runs of a job array, given the newest one.
func arrayRow(r *v1.Run) g.Node {
	var counts []string
	for _, state := range runStates() {
		if n := r.GetArrayRuns()[state]; n > 0 {
			counts = append(counts, formatCount(int64(n))+" "+state)
		}
	}
	return h.Tr(h.ID(fmt.Sprint("array-", r.GetArrayId())), cell("", badge("array", "")),
		cell("text", textLink(jobURL(r.GetArrayId()), r.GetName()), g.Text(" "), h.Span(h.Class("label"), g.Textf("array\u00a0%d", r.GetArrayId())),
			detail("Elements that have a run: %s", strings.Join(counts, ", "))),
		cell("wide", g.Text(r.GetHerd())), cell("wide", timestamp(r.GetSubmitted())), cell("wide"), cell("number", orDash("")))
}
