package ui

import (
	"fmt"
	"net/http"
	"slices"
	"strings"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicesx"
)

// tableGraphURL returns the address of the graph of a table, of what it is made from, and of what is made from it.
func tableGraphURL(herd, name string) string { return link("/ui/tables", "herd", herd, "table", name) }

// showTables shows the managed tables as a graph and as a list. The filter by state applies only to the list.
func (p *Pages) showTables(w http.ResponseWriter, r *http.Request, s *session) error {
	view, f := viewURLOf(r), s.frame("Tables")
	offset, err := view.offset()
	if err != nil {
		return err
	}
	state, err := view.state(tableStates())
	if err != nil {
		return err
	}
	tables, err := p.loadTables(s, view.Get("herd"))
	if err != nil {
		return err
	}
	if focus := strings.TrimSpace(view.Get("table")); focus != "" {
		name, err := plan.ParseTableName(focus)
		if err != nil {
			return errs.E(errs.Invalid, "", "%w", err).WithHint(plan.TableNameHint)
		}
		tables = relatives(tables, name)
	}
	listed := slicesx.Without(tables, func(t *tableNode) bool { return state != "" && t.state != state })
	offset = clampOffset(offset, len(listed))
	content := g.Group{tableSummary(tables, view), tableGraph(tables), tableList(pageAt(listed, offset)), view.numberedPagination(offset, len(listed))}
	if len(tables) == 0 {
		content = g.Group{h.P(withCode("No tables found. A pipeline writes one with `@sink(\"table://NAME\")`."))}
	}
	p.show(w, http.StatusOK, f, h.H1(g.Text("Tables")),
		view.filter(view.field("Around table", "table"), selectFilter("State", "state", state, tableStates()), f.herdFilter(view.Get("herd"))),
		refreshed("tables", content), connectionStatus())
	return nil
}

// relatives returns the tables that have the name, and those upstream and downstream of them. all is in the order of
// assessTables, which the result keeps.
func relatives(all []*tableNode, name string) []*tableNode {
	upstream, downstream := map[*tableNode]bool{}, map[*tableNode]bool{}
	for _, t := range all {
		downstream[t] = t.name == name || slices.ContainsFunc(t.inputs, func(input *tableNode) bool { return downstream[input] })
	}
	for _, t := range slices.Backward(all) {
		if t.name == name || upstream[t] {
			for _, input := range t.inputs {
				upstream[input] = true
			}
		}
	}
	return slices.DeleteFunc(all, func(t *tableNode) bool { return !upstream[t] && !downstream[t] })
}

// tableClass returns the CSS class that colours a state.
func tableClass(state string) string {
	return map[string]string{tableCurrent: "succeeded", tableStale: "pending", tableMissing: "pending", tableRunning: "running", tableFailed: "failed"}[state]
}

func tableSummary(tables []*tableNode, view viewURL) g.Node {
	counts := map[string]int{}
	for _, t := range tables {
		counts[t.state]++
	}
	states := tableStates()
	slices.Reverse(states)
	return h.P(h.Class("badges"), h.ID("summary"), g.Map(states, func(state string) g.Node {
		text := fmt.Sprint(counts[state], " ", state)
		return g.If(counts[state] > 0, h.A(h.Class("state "+tableClass(state)), h.Href(view.withParams("state", state, "after", "")), g.Text(text)))
	}))
}

func tableGraph(tables []*tableNode) g.Node {
	var blocks []blockRow
	byKey := map[string]*tableNode{}
	for _, t := range tables {
		b := blockRow{Name: t.key()}
		for _, input := range t.inputs {
			b.Reads = append(b.Reads, input.key())
		}
		blocks, byKey[t.key()] = append(blocks, b), t
	}
	layout := graphOf(blocks)
	if layout == nil {
		return mutedText(fmt.Sprintf("The graph is drawn for at most %d tables. Choose a table below to see those around it.", maxGraphBlocks))
	}
	return h.Div(h.Class("scroll wide tables"), h.ID("graph"), layout.drawing("group", "Graph of the tables. The list below has the same facts.",
		func(b graphBox) g.Node { return byKey[b.Name].box() }))
}

// box renders a table in the graph. It links to the pipeline that writes the table, or else to the catalog.
func (t *tableNode) box() g.Node {
	target, writer := datasetURL(t.herd+"/"+plan.TableScheme+t.name, ""), ""
	if len(t.writers) > 0 {
		name := t.writers[0].GetName()
		target, writer = pipelineURL("", t.herd, name), "by "+truncateStart(name, 19)
	}
	size := ""
	if d := t.stored.GetDefinition(); d.GetUri() != "" {
		size = "external"
	} else if d != nil {
		size = "view"
	} else if t.stored != nil {
		size = fmt.Sprintf("v%d, %s", t.stored.GetVersion(), compactRowCount(t.stored.GetRows()))
	}
	const stateHeight, radius = 22, 5
	band := fmt.Sprintf("M1.5 %dH%d.5v%dq0 %d -%[4]d %[4]dH%[5]d.5q-%[4]d 0 -%[4]d -%[4]dz", boxHeight-stateHeight-1, boxWidth-2, stateHeight-radius, radius, radius+1)
	content := g.Group{
		g.El("title", g.Text(strings.TrimSpace(t.key()+"\n"+t.reason))), boxFrame(), g.El("path", h.Class("band"), g.Attr("d", band)),
		svgText("name", 9, 20, truncate(t.name, 18)), svgText("", 9, 36, writer), svgText("", 9, 52, size), svgText("status", 9, 74, t.state),
	}
	if t.stored == nil && writer == "" { // No page knows it.
		return g.El("g", h.Class(tableClass(t.state)), content)
	}
	return g.El("a", h.Class(tableClass(t.state)), h.Href(target), h.Aria("label", t.name+": "+t.state), content)
}

func compactRowCount(n int64) string {
	if n == 1 {
		return rowCount(n)
	}
	return formatCompact(n) + " rows"
}

func tableList(tables []*tableNode) g.Node {
	columns := []string{"State", "Table|fill", "Herd|wide", "Written by|wide", "Reads|wide", "Rows|number", "Updated|wide"}
	return h.Div(h.ID("list"), table(columns, g.Map(tables, func(t *tableNode) g.Node {
		rows := cell("number", orDash(""))
		if t.stored != nil && t.stored.GetDefinition() == nil {
			rows = number(t.stored.GetRows())
		}
		return h.Tr(h.ID("table-"+t.key()),
			cell("", badge(t.state, tableClass(t.state))),
			cell("text", h.A(h.Href(tableGraphURL(t.herd, t.name)), breakableName(t.name)),
				g.If(t.reason != "", subtext(truncate(t.reason, maxReasonLength)))),
			cell("wide", g.Text(t.herd)),
			cell("text wide", g.Map(t.writers, func(w *tableWriter) g.Node { return h.Div(pipelineLink(w.Schedule)) })),
			cell("text wide", g.Map(t.inputs, func(input *tableNode) g.Node { return h.Div(breakableName(input.name)) })),
			rows, cell("wide", timestamp(t.stored.GetUpdated())))
	})))
}
