package ui

import (
	"cmp"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/overview"
	"github.com/runink/runink/internal/units"
)

// page renders the content of a run's page.
func (v *runView) page() g.Node {
	return g.Group{
		runBreadcrumbs(v.GetId()),
		h.Div(h.ID("live"), g.If(!v.Finished, h.Data("live", "/ui/runs/"+v.GetId()+"/live")), v.live()),
		connectionStatus(),
	}
}

// live renders the part of the page that page.js replaces when the run changes.
func (v *runView) live() g.Node {
	streaming := v.GetStream() != nil && !v.Finished
	return g.Group{
		v.title(),
		g.Iff(v.Explanation != "", v.reason),
		g.Iff(len(v.PlacementReasons) > 0, v.missing),
		h.Dl(h.Class("facts"), h.ID("facts"), g.If(v.GetJobId() != 0, fact("Job", jobLink(v.GetJobId()))),
			g.If(v.Schedule != nil, fact("Pipeline", pipelineLink(v.Schedule))),
			fact("Herd", g.Text(v.GetHerd())), fact("Submitted by", g.Text(v.GetOwner())), fact("Submitted", timestamp(v.GetSubmitted())),
			fact("Started", timestamp(v.GetStarted())), fact("Duration", elapsed(v.GetStarted(), v.GetEnded())), g.Iff(v.GetTraceId() != "", v.trace)),
		g.Iff(streaming, v.stream),
		g.Iff(v.GetScaling() != nil, v.scaling),
		g.Iff(v.Graph != nil && !streaming, v.pipeline),
		g.Iff(len(v.Blocks) > 0, v.rows),
		g.Iff(slices.ContainsFunc(v.Blocks, blockRow.isQuery), v.queries),
		g.Iff(slices.ContainsFunc(v.Blocks, blockRow.measured), v.usage),
		g.Iff(len(v.GetQuality()) > 0, v.quality),
		g.Iff(len(v.GetOutputs()) > 0, v.outputs),
		section("slices", "Slices", []string{"Slice", "State", "Node", "Region|number wide", "Attempt|number", "Message|wide fill"}, g.Map(v.Slices, sliceRow.html)),
		g.Iff(len(v.GetInputs()) > 0, v.inputs),
		g.Iff(len(v.GetParams()) > 0, v.params),
		g.Iff(len(v.GetNotEnforced()) > 0, func() g.Node {
			return h.Details(h.Class("more"), h.ID("more"), h.Summary(g.Textf("Not enforced for this run (%d)", len(v.GetNotEnforced()))),
				h.Ul(g.Map(v.GetNotEnforced(), func(s string) g.Node { return h.Li(g.Text(s)) })))
		}),
		g.If(v.GetBundleDigest() != "", h.P(h.Class("quiet"), h.ID("bundle"), g.Text("Bundle "), h.Code(g.Text(v.GetBundleDigest())))),
	}
}

func (v *runView) pipeline() g.Node {
	return h.Section(h.Class("wide"), h.ID("graph"), h.H2(g.Text("Pipeline")), h.Div(h.Class("scroll"), v.Graph.svg()))
}

// section renders a table with a heading.
func section(id, title string, columns []string, rows ...g.Node) g.Node {
	return h.Section(h.ID(id), h.H2(g.Text(title)), table(columns, rows...))
}

func (v *runView) title() g.Node {
	baseURL := "/ui/runs/" + v.GetId()
	button := func(subpath, text string) g.Node {
		return g.Group{buttonLink(baseURL+subpath, text), g.Text(" ")}
	}
	consequence := "Its outputs are not kept."
	if v.GetStream() != nil {
		consequence = "Its last checkpoint is kept, and the next run resumes from there."
	}
	hasLineage := len(v.GetOutputs()) > 0 && (v.GetState() != "failed" || v.GetStream() != nil) // A failed batch has only dead letters.
	return h.Div(
		h.Class("title"), h.ID("title"), h.H1(g.Text(v.GetName())), g.Text(" "), h.Span(h.Role("status"), stateBadge(v.GetState())), g.Text(" "),
		h.Span(
			h.Class("actions"), button("/logs", "Logs"),
			g.If(hasLineage, button("/lineage", "Lineage")),
			g.If(hasLineage, g.Group{buttonLink(link("/ui/annotations", "herd", v.GetHerd(), "run", v.GetId()), "Annotations"), g.Text(" ")}),
			g.If(v.Permissions.Submit && v.GetBundleDigest() != "", button("/again", "Run again…")), // a batch job has no bundle
			g.If(v.Permissions.Cancel, h.Details(h.Class("confirm"), h.Summary(h.Class("button"), g.Text("Cancel…")), h.Form(h.Method("post"), h.Action(baseURL+"/cancel"),
				h.P(g.Text("This stops every slice of the run. "+consequence)), h.Button(h.Class("danger"), g.Text("Cancel the run"))))),
		),
	)
}

func (v *runView) reason() g.Node {
	return h.Section(h.Class("note "+v.GetState()), h.ID("reason"), h.H2(g.Text(v.ReasonTitle())), h.P(g.Text(v.Explanation)), nextStep(v.NextStep))
}

func (v *runView) missing() g.Node {
	return h.Section(
		h.ID("missing"), h.H2(g.Text("What is missing")),
		table([]string{"Slice", "Node", "What", "Wanted", "Available"}, g.Map(v.PlacementReasons, func(r *v1.PlacementReason) g.Node {
			return h.Tr(cell("", g.Text(r.GetSlice())), cell("", nodeLink(r.GetNode())), cell("", g.Text(r.GetDimension())), cell("", orDash(r.GetWanted())), cell("", orDash(r.GetAvailable())))
		})),
		g.If(v.OmittedReasons > 0, h.P(h.Class("quiet"), g.Textf("%d more; ", v.OmittedReasons), h.Code(g.Text("runink explain "+v.GetId())), g.Text(" lists all of them."))),
	)
}

func (v *runView) rows() g.Node {
	columns := []string{"Block", "Rows in|number", "Rows out|number", "Mean rows/s|number wide", "Rejected|number", "Most frequent reason|wide fill"}
	hasEdges := len(v.Run.GetBlocks()) > 0 // whether the pipeline's edges are known
	if hasEdges {
		columns = slices.Insert(columns, 1, "Reads from|wide")
	}
	return section("rows", "Rows", columns, g.Map(v.Blocks, func(b blockRow) g.Node {
		reads := strings.Join(b.Reads, ", ")
		return h.Tr(
			rowHead(g.Text(b.Name), g.If(reads != "", h.Div(h.Class("narrow"), g.Text("from "+reads))), g.If(b.RejectReason != "", h.Div(h.Class("narrow"), g.Text(b.RejectReason)))),
			g.If(hasEdges, cell("text wide", g.Text(reads))), number(b.In), number(b.Out), cell("number wide", orDash(v.rate(b))),
			cell(alertClass("number", b.Rejected > 0), g.Text(formatCount(b.Rejected))), cell("text wide", g.Text(b.RejectReason)),
		)
	}))
}

func (b blockRow) isQuery() bool { return b.SQL != "" }

// queries renders the text of each query, and the steps that it was compiled into.
func (v *runView) queries() g.Node {
	parts := map[string]g.Group{}
	for _, b := range v.GetBlocks() {
		if query := b.GetPartOf(); query != "" {
			c := v.GetCounts()[b.GetName()]
			parts[query] = append(parts[query], h.Tr(rowHead(g.Text(b.GetName())), number(c.GetOut()), cell("number", g.Text(overview.Busy(c.GetBusyMicros()))),
				cell("text", g.Text(cmp.Or(b.GetOperation(), b.GetKind())+" "), h.Code(g.Text(b.GetSql())))))
		}
	}
	return h.Section(h.ID("queries"), h.H2(g.Text("Queries")), g.Map(v.Blocks, func(b blockRow) g.Node {
		return g.If(b.isQuery(), h.Details(h.ID("query-"+b.Name), h.Summary(g.Text(b.Name)), h.Pre(h.Class("sql"), g.Text(b.SQL)),
			g.If(len(parts[b.Name]) > 0, table([]string{"Step", "Rows out|number", "Time|number", "Operation|fill"}, parts[b.Name]))))
	}))
}

func (b blockRow) measured() bool { return b.BusyMicros > 0 }

func (v *runView) usage() g.Node {
	size := func(n int64) g.Node { return cell("number", sizeOrDash(n)) }
	columns := []string{"Block", "Time|number", "Memory|number", "Spilled|number", "Share of the time|wide fill"}
	var totalMicros int64
	for _, b := range v.Blocks {
		totalMicros += b.BusyMicros
	}
	return section("usage", "Time and memory", columns, g.Map(v.Blocks, func(b blockRow) g.Node {
		return g.If(b.measured(), h.Tr(rowHead(g.Text(b.Name)), cell("number", g.Text(overview.Busy(b.BusyMicros))), size(b.Memory), size(b.Spilled),
			cell("wide", g.Textf("%.0f %%", 100*float64(b.BusyMicros)/float64(totalMicros)))))
	}))
}

func (v *runView) outputs() g.Node {
	return section("outputs", "Outputs", []string{"Output", "Address|wide fill", "Rows|number", "Size|number"}, g.Map(v.GetOutputs(), func(o *v1.RunOutput) g.Node {
		return h.Tr(rowHead(textLink("/ui/runs/"+v.GetId()+"/outputs/"+url.PathEscape(o.GetBlock()), o.GetBlock()), h.Div(h.Class("narrow"), g.Text(o.GetUri()))),
			cell("text wide", textLink(datasetURL(v.GetHerd()+"/"+o.GetUri(), ""), o.GetUri())), number(o.GetRows()), cell("number", g.Text(units.HumanSize(o.GetBytes()))))
	}))
}

func (s sliceRow) html() g.Node {
	return g.Group{h.Tr(
		rowHead(g.Text(s.Name)), cell("", badge(s.State, s.Class)), cell("", nodeLink(s.Node)),
		cell("number wide", g.Text(strconv.Itoa(int(s.Region)))), cell("number", g.Text(strconv.FormatUint(s.Attempt, 10))), cell("text wide", g.Text(s.Message)),
	), g.If(s.Message != "", h.Tr(h.Class("notes"), h.Td(h.ColSpan("6"), h.Div(h.Class("narrow"), g.Text(s.Message)))))}
}

func (v *runView) inputs() g.Node {
	return section("inputs", "Inputs", []string{"Source", "File|fill", "Size|number"}, g.Map(v.GetInputs(), func(in *v1.RunInput) g.Node {
		file := in.GetFile()
		if file == "" {
			file = in.GetUri()
		}
		return h.Tr(rowHead(g.Text(in.GetBlock())), cell("text", g.Text(file)), cell("number", g.Text(units.HumanSize(in.GetSize()))))
	}))
}

func (v *runView) params() g.Node {
	return section("parameters", "Parameters", []string{"Name", "Value|fill"}, g.Map(slices.Sorted(maps.Keys(v.GetParams())), func(name string) g.Node {
		return h.Tr(rowHead(g.Text(name)), cell("text", g.Text(v.GetParams()[name])))
	}))
}

// svg renders the graph of a run.
func (d *graph) svg() g.Node { return d.drawing("img", d.Text, blockBox) }

func blockBox(b graphBox) g.Node {
	kind := cmp.Or(b.Operation, b.Kind)
	if kind == "dlq" {
		kind = "dead letters"
	}
	if b.isQuery() {
		kind = truncate(strings.Join(strings.Fields(b.SQL), " "), 20)
	}
	return g.Group{
		g.El("title", g.Text(b.Name), g.If(b.isQuery(), g.Text("\n"+b.SQL))), boxFrame(),
		svgText("name", 9, 21, truncate(b.Name, 18)), svgText("", 9, 37, kind),
		svgText("", 9, 56, "in"), svgText("", 60, 56, "out"), svgText("", 111, 56, "rejected"),
		svgText("rows", 9, 71, formatCompact(b.In)), svgText("rows", 60, 71, formatCompact(b.Out)),
		svgText(alertClass("rows", b.Rejected > 0), 111, 71, formatCompact(b.Rejected)),
	}
}

// trace renders the run's trace ID, as a link if an operator has configured a URL pattern.
func (v *runView) trace() g.Node {
	id := h.Code(g.Text(v.GetTraceId()))
	if v.GetTraceUrl() == "" {
		return fact("Trace", id)
	}
	return fact("Trace", h.A(h.Href(v.GetTraceUrl()), id))
}
