package ui

import (
	"net/http"
	"slices"
	"strings"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/overview"
)

// lineage fetches the lineage graph in both directions.
func (p *Pages) lineage(s *session, req *v1.LineageRequest) (up, down *v1.LineageResponse, err error) {
	req.Direction = "up"
	if up, err = p.governance.Lineage(s.ctx, req); err != nil {
		return nil, nil, err
	}
	req.Direction = "down"
	down, err = p.governance.Lineage(s.ctx, req)
	return up, down, err
}

// showLineage shows where a run's outputs come from, and what is derived from its inputs.
func (p *Pages) showLineage(w http.ResponseWriter, r *http.Request, s *session) error {
	run, err := p.runOf(r, s)
	if err != nil {
		return err
	}
	up, down, err := p.lineage(s, &v1.LineageRequest{Root: &v1.LineageRequest_Run{Run: run.GetId()}})
	if err != nil {
		return err
	}
	p.show(w, http.StatusOK, s.frame("Lineage of "+run.GetName()+" "+run.GetId()),
		runBreadcrumbs(run.GetId(), g.Text("Lineage")), h.H1(g.Text("Lineage of "+run.GetName())), mutedText("Open a dataset to trace its columns."),
		h.H2(g.Text("Upstream: where the outputs come from")), newLineageTree(up, false).all(),
		h.H2(g.Text("Downstream: what is derived from the inputs")), newLineageTree(down, true).all(),
		lineageGaps(up, down))
	return nil
}

func lineageGaps(up, down *v1.LineageResponse) g.Node {
	return g.Group{
		g.If(up.GetTruncated() || down.GetTruncated(), mutedText("Older and more distant runs are omitted. Open a dataset to continue from there.")),
		g.If(len(up.GetRunsWithoutColumns())+len(down.GetRunsWithoutColumns()) > 0, mutedText("The columns of some runs are unknown, because their bundles were deleted or are unavailable.")),
	}
}

// lineageKey identifies an item in the displayed lineage tree. All versions of a dataset have the same key, and so
// does a step in all runs of the same code. A pipeline that runs every hour is therefore shown only once.
type lineageKey struct{ name, code, column string }

// lineageTree renders a graph as nested lists, and expands each node only once.
type lineageTree struct {
	order       []lineageKey
	nodes       map[lineageKey]*v1.LineageNode // the first node for each key, which is the one nearest to the root
	children    map[lineageKey][]lineageKey
	hasIncoming map[lineageKey]bool
	shown       map[lineageKey]bool
}

func newLineageTree(l *v1.LineageResponse, down bool) *lineageTree {
	l = overview.CollapseLineage(l)
	t := &lineageTree{nodes: map[lineageKey]*v1.LineageNode{}, children: map[lineageKey][]lineageKey{}, hasIncoming: map[lineageKey]bool{}, shown: map[lineageKey]bool{}}
	keys := map[string]lineageKey{}
	for _, n := range l.GetNodes() {
		k := lineageKey{n.GetName(), n.GetCodeDigest(), n.GetColumn()}
		keys[n.GetId()] = k
		if t.nodes[k] == nil {
			t.nodes[k], t.order = n, append(t.order, k)
		}
	}
	for _, e := range l.GetEdges() {
		from, to := keys[e.GetTo()], keys[e.GetFrom()]
		if down {
			from, to = to, from
		}
		if from != to && !slices.Contains(t.children[from], to) {
			t.children[from], t.hasIncoming[to] = append(t.children[from], to), true
		}
	}
	return t
}

// all renders the entire graph. It starts with the nodes that have no incoming edge, and then renders the remaining
// cycles. A cycle occurs when a pipeline reads and writes the same dataset.
func (t *lineageTree) all() (lists g.Group) {
	for _, cycles := range []bool{false, true} {
		for _, k := range t.order {
			if !t.shown[k] && (cycles || !t.hasIncoming[k]) {
				lists = append(lists, t.list([]lineageKey{k}))
			}
		}
	}
	return lists
}

func (t *lineageTree) list(keys []lineageKey) g.Node {
	return h.Ul(h.Class("tree"), g.Map(keys, func(k lineageKey) g.Node {
		item, alreadyShown := lineageItem(t.nodes[k]), t.shown[k]
		t.shown[k] = true
		switch {
		case len(t.children[k]) == 0:
			return h.Li(item)
		case alreadyShown:
			return h.Li(item, h.Span(h.Class("quiet"), g.Text(", as above")))
		}
		return h.Li(item, t.list(t.children[k]))
	}))
}

func lineageItem(n *v1.LineageNode) g.Node {
	name, details := textLink(datasetURL(n.GetName(), n.GetColumn()), datasetURI(n.GetName())), g.Group{g.Text("· " + rowCount(n.GetRows()))}
	if n.GetRows() == 0 && (n.GetRun() == "" || n.GetKind() == "job") { // other tools may not report row counts
		details = nil
	}
	switch n.GetKind() {
	case "job":
		name = g.Text(strings.TrimSpace(n.GetTool() + " job " + n.GetName()))
		details = append(details, g.If(n.GetState() != "", g.Group{g.Text(" "), stateBadge(n.GetState())}), g.Text(" "), timestamp(n.GetTime()))
	case "step":
		name = g.Text("step " + n.GetName())
		details = append(details, g.Text(", run "), h.A(h.Class("id"), h.Href(runURL(n.GetRun())), g.Text(n.GetRun())))
	}
	return g.Group{
		g.If(n.GetColumn() != "", g.Group{h.Strong(g.Text(n.GetColumn())), g.Text(" of ")}), name, g.Text(" "), h.Span(h.Class("quiet"), details),
		g.If(n.GetExpression() != "", h.Div(h.Code(g.Text(n.GetExpression())))),
		g.If(n.GetOriginUnknown(), g.Group{g.Text(" "), badge("may use any input column", "pending")}),
	}
}
