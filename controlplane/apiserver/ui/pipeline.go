package ui

import (
	"net/http"
	"slices"
	"strings"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/plan"
)

// The page of a pipeline shows its recentRuns among the searchedRuns whose names contain its name.
const recentRuns, searchedRuns = 10, 200

// pipelineView is the page of a schedule.
type pipelineView struct {
	*v1.Schedule
	plan        *plan.Plan
	strip       *partitionStrip // nil if the pipeline has no partitions
	runs        []*v1.Run
	canBackfill bool
}

func (p *Pages) scheduleOf(r *http.Request, s *session) (*v1.Schedule, error) {
	query := r.URL.Query()
	return p.schedules.Get(s.ctx, &v1.GetScheduleRequest{Herd: query.Get("herd"), Name: query.Get("name")})
}

func (p *Pages) showPipeline(w http.ResponseWriter, r *http.Request, s *session) (err error) {
	v := &pipelineView{}
	if v.Schedule, err = p.scheduleOf(r, s); err != nil {
		return err
	}
	if v.plan, err = p.planOf(s.ctx, v.Schedule); err != nil {
		return err
	}
	if v.plan.Partitioned != nil {
		if v.strip, err = p.partitionStrip(s, v.Schedule, v.plan.Partitioned, viewURLOf(r)); err != nil {
			return err
		}
		can, err := p.canBackfill(s, v.GetHerd())
		if err != nil {
			return err
		}
		v.canBackfill = can.GetAllowed()
	}
	list, err := p.runs.List(s.ctx, &v1.ListRunsRequest{Herd: v.GetHerd(), Search: v.GetName(), WithoutJobs: true, Limit: searchedRuns})
	if err != nil {
		return err
	}
	v.runs = slices.DeleteFunc(list.GetRuns(), func(run *v1.Run) bool { return run.GetName() != v.GetName() })
	v.runs = v.runs[:min(len(v.runs), recentRuns)]
	p.show(w, http.StatusOK, s.frame(v.GetName()),
		h.P(h.Class("path"), textLink("/ui/pipelines", "Pipelines"), g.Text(" / "+v.GetName())),
		refreshed("pipeline", v.title(), v.reason(), v.facts(), g.Iff(v.strip != nil, v.strip.html), v.recentRuns(), v.source()), connectionStatus())
	return nil
}

func (v *pipelineView) title() g.Node {
	return h.Div(h.Class("title"), h.ID("title"), h.H1(g.Text(v.GetName())), g.Text(" "), scheduleBadge(v.Schedule),
		g.Iff(v.canBackfill, v.backfillButtons))
}

func (v *pipelineView) backfillButtons() g.Node {
	hasPending := slices.ContainsFunc(v.strip.unfinished, func(p *v1.SchedulePartition) bool { return p.GetState() == "pending" && !p.GetIncomplete() })
	return h.Span(h.Class("actions"), buttonLink(pipelineURL("/backfill", v.GetHerd(), v.GetName()), "Backfill…"),
		g.If(hasPending, h.Form(h.Method("post"), h.Action(pipelineURL("/backfill/stop", v.GetHerd(), v.GetName())), h.Button(g.Text("Stop backfills")))))
}

func (v *pipelineView) reason() g.Node {
	class := "note pending"
	if v.GetState() == "stopped" {
		class = "note failed"
	}
	return g.If(v.GetReason() != "", h.Div(h.Class(class), h.ID("reason"), h.P(withCode(v.GetReason()))))
}

func (v *pipelineView) facts() g.Node {
	tables := func(name string, kind plan.BlockKind) g.Node {
		names := v.plan.ManagedTables(kind)
		return g.If(len(names) > 0, fact(name, g.Map(names, func(table string) g.Node {
			return h.Div(textLink(tableGraphURL(v.GetHerd(), table), table))
		})))
	}
	return h.Dl(h.Class("facts"), h.ID("schedule"),
		fact("Runs", triggers(v.Schedule)), g.If(v.GetNext() != nil, fact("Next", timestamp(v.GetNext()))),
		g.Iff(v.plan.Partitioned != nil, func() g.Node {
			by := v.plan.Partitioned
			return fact("Partitions", g.Textf("by %s in %s, since %s", by.By, zoneName(by.Zone), by.Since))
		}),
		tables("Reads", plan.KindSource), tables("Writes", plan.KindSink),
		fact("Herd", g.Text(v.GetHerd())), fact("Owner", g.Text(v.GetOwner())), fact("Added", timestamp(v.GetAdded())),
	)
}

func (v *pipelineView) recentRuns() g.Node {
	if len(v.runs) == 0 {
		return h.Section(h.ID("runs"), h.H2(g.Text("Recent runs")), h.P(g.Text("There are no recent runs.")))
	}
	return h.Section(h.ID("runs"), h.H2(g.Text("Recent runs")),
		table([]string{"State", "Run|fill", "Herd|wide", "Submitted|wide", "Timeline|wide", "Duration|number"}, g.Map(v.runs, timelineOf(v.runs).row)),
		h.P(textLink(link("/ui/", "herd", v.GetHerd(), "q", v.GetName()), "All runs")))
}

func (v *pipelineView) source() g.Node {
	var content g.Node = h.Div(h.Class("scroll"), h.Pre(h.Class("script"), h.Code(g.Text(strings.TrimRight(v.plan.Text, "\n")))))
	if v.plan.Text == "" {
		content = mutedText("The bundle has no copy of the file, because it was built without one or the file is very large.")
	}
	return h.Section(h.ID("source"), h.H2(g.Text("Source "), h.Span(h.Class("id"), g.Text(v.plan.Source))), content)
}
