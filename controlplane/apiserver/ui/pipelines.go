package ui

import (
	"net/http"
	"slices"
	"strings"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	v1 "github.com/runink/runink/api/runink/v1"
)

// pipelineURL returns the address of a schedule's page, or of a page below it. The name is in the query, where it can
// have any characters.
func pipelineURL(subpath, herd, name string) string {
	return link("/ui/pipeline"+subpath, "herd", herd, "name", name)
}

func pipelineLink(x *v1.Schedule) g.Node {
	return h.A(h.Href(pipelineURL("", x.GetHerd(), x.GetName())), breakableName(x.GetName()))
}

// listPipelines lists the schedules.
func (p *Pages) listPipelines(w http.ResponseWriter, r *http.Request, s *session) error {
	view, f := viewURLOf(r), s.frame("Pipelines")
	offset, err := view.offset()
	if err != nil {
		return err
	}
	list, err := p.schedules.List(s.ctx, &v1.ListSchedulesRequest{Herd: view.Get("herd")})
	if err != nil {
		return err
	}
	search := strings.ToLower(strings.TrimSpace(view.Get("q")))
	matches := slices.DeleteFunc(list.GetSchedules(), func(x *v1.Schedule) bool { return !strings.Contains(x.GetName(), search) })
	offset = clampOffset(offset, len(matches))
	rows := table([]string{"State", "Pipeline|fill", "Herd|wide", "Runs|wide", "Last run", "Next|wide"}, g.Map(pageAt(matches, offset), pipelineRow))
	if len(matches) == 0 {
		rows = h.P(withCode("No pipelines found. A pipeline is listed once `runink schedule add FILE.dsl` has added it."))
	}
	p.show(w, http.StatusOK, f, h.H1(g.Text("Pipelines")), view.filter(view.field("Name", "q"), f.herdFilter(view.Get("herd"))),
		refreshed("pipelines", rows, view.numberedPagination(offset, len(matches))), connectionStatus())
	return nil
}

func pipelineRow(x *v1.Schedule) g.Node {
	return h.Tr(
		cell("", scheduleBadge(x)),
		cell("text", pipelineLink(x), g.If(x.GetReason() != "", subtext(truncate(x.GetReason(), maxReasonLength)))),
		cell("wide", g.Text(x.GetHerd())), cell("text wide", triggers(x)), cell("", lastRunOf(x)), cell("wide", timestamp(x.GetNext())),
	)
}

func scheduleBadge(x *v1.Schedule) g.Node {
	return badge(x.GetState(), map[string]string{"active": "succeeded", "paused": "pending", "stopped": "failed"}[x.GetState()])
}

// triggers renders what starts the runs of a schedule.
func triggers(x *v1.Schedule) g.Node {
	var parts g.Group
	if x.GetTimes() != "" {
		parts = append(parts, h.Div(h.Class("nowrap"), h.Code(g.Text(x.GetTimes())), g.Text(" "+zoneName(x.GetZone()))))
	}
	if len(x.GetOn()) > 0 {
		parts = append(parts, h.Div(g.Text("after "+strings.Join(x.GetOn(), ", "))))
	}
	if len(parts) == 0 {
		return g.Text("on request")
	}
	return parts
}

func zoneName(zone string) string {
	if zone == "" {
		return "UTC"
	}
	return zone
}

func lastRunOf(x *v1.Schedule) g.Node {
	if x.GetLastState() == "" { // It has not run, or the run has been deleted.
		return orDash("")
	}
	return h.A(h.Href(runURL(x.GetLastRun())), stateBadge(x.GetLastState()))
}
