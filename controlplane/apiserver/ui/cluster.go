package ui

import (
	"net/http"
	"slices"
	"strings"
	"time"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/overview"
)

// showTable shows a page with a single table that the user can filter and sort.
func (p *Pages) showTable(w http.ResponseWriter, r *http.Request, s *session, title string, summary g.Node, t overviewTable, filters ...g.Node) error {
	view := viewURLOf(r)
	rows, err := t.browse(view)
	if err != nil {
		return err
	}
	p.show(w, http.StatusOK, s.frame(title), h.H1(g.Text(title)), refreshed("summary", summary), view.filter(view.field("Contains", "q"), g.Group(filters)), refreshed("table", rows), connectionStatus())
	return nil
}

func (p *Pages) clusterSummary(s *session, c *v1.ClusterStatusResponse) g.Node {
	return g.Group{
		h.Dl(h.Class("facts"), g.Map(overview.Summary(c), func(f overview.Fact) g.Node { return fact(f.Name, g.Text(f.Value)) })),
		p.healthSummary(s, ""),
	}
}

func (p *Pages) listNodes(w http.ResponseWriter, r *http.Request, s *session) error {
	cluster, err := p.cluster.Status(s.ctx, &v1.ClusterStatusRequest{})
	if err != nil {
		return err
	}
	list, err := p.nodes.List(s.ctx, &v1.ListNodesRequest{})
	if err != nil {
		return err
	}
	view := viewURLOf(r)
	state, err := view.state(nodeStates())
	if err != nil {
		return err
	}
	label := strings.TrimSpace(view.Get("label"))
	nodes := slices.DeleteFunc(list.GetNodes(), func(n *v1.Node) bool {
		return state != "" && overview.StateOf(n) != state || label != "" && !hasLabel(n, label)
	})
	t := overviewTable{overview.Nodes(nodes), "node", nodeURL}
	if label != "" {
		t.Empty = "No matching nodes."
	} else if state != "" {
		t.Empty = "No node is in this state."
	}
	return p.showTable(w, r, s, "Nodes", p.clusterSummary(s, cluster), t, view.field("Label", "label"), selectFilter("State", "state", state, nodeStates()))
}

// hasLabel reports whether a node has a label, which is given as KEY or KEY=VALUE.
func hasLabel(n *v1.Node, label string) bool {
	key, want, hasValue := strings.Cut(label, "=")
	value, ok := n.GetLabels()[key]
	return ok && (!hasValue || value == want)
}

func (p *Pages) listControl(w http.ResponseWriter, r *http.Request, s *session) error {
	list, err := p.cluster.ListMembers(s.ctx, &v1.ListMembersRequest{Health: true})
	if err != nil {
		return err
	}
	cluster, err := p.cluster.Status(s.ctx, &v1.ClusterStatusRequest{})
	if err != nil {
		return err
	}
	return p.showTable(w, r, s, "Control nodes", p.clusterSummary(s, cluster), overviewTable{Table: overview.Members(list.GetMembers(), time.Now()), kind: "member"})
}

func (p *Pages) listCertificates(w http.ResponseWriter, r *http.Request, s *session) error {
	cluster, err := p.cluster.Status(s.ctx, &v1.ClusterStatusRequest{})
	if err != nil {
		return err
	}
	all, err := overview.ReadCertificates(s.ctx, apiConn{p.o.API, p.o.Call}, cluster, time.Now())
	if err != nil {
		return err
	}
	summary := g.Group{p.healthSummary(s, ""), mutedText("Nodes renew their own certificates, which are not listed here.")}
	return p.showTable(w, r, s, "Certificates", summary, overviewTable{Table: overview.Certificates(all)})
}

func (p *Pages) listHerds(w http.ResponseWriter, r *http.Request, s *session) error {
	list, err := p.herds.List(s.ctx, &v1.ListHerdsRequest{})
	if err != nil {
		return err
	}
	return p.showTable(w, r, s, "Herds", mutedText("The table compares what each herd's slices have reserved with the herd's quota."), herdTable(list.GetHerds()))
}

func herdTable(herds []*v1.Herd) overviewTable {
	return overviewTable{overview.Herds(herds), "herd", func(name string) string { return link("/ui/", "herd", name) }}
}
