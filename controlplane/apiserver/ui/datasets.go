package ui

import (
	"cmp"
	"net/http"
	"strings"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
)

func datasetPage(name, column string) string {
	return link("/ui/lineage", "dataset", name, "column", column)
}

// datasetURI removes the herd from the name of a dataset.
func datasetURI(name string) string { return name[strings.IndexByte(name, '/')+1:] }

func (p *Pages) listDatasets(w http.ResponseWriter, r *http.Request, s *session) error {
	at, f := addressOf(r), s.frame("Datasets")
	list, err := p.governance.ListDatasets(s.ctx, &v1.ListDatasetsRequest{
		Search: strings.TrimSpace(at.Get("q")), Herd: at.Get("herd"), After: at.Get("after"), Limit: pageSize + 1,
	})
	if err != nil {
		return err
	}
	page, last := firstPage(list.GetDatasets(), (*v1.LineageNode).GetName)
	p.show(w, http.StatusOK, f, h.H1(g.Text("Datasets")), at.filter(at.field("Name", "q"), f.herdChoice(at.Get("herd"))), datasetTable(page), at.pages(last))
	return nil
}

func datasetTable(list []*v1.LineageNode) g.Node {
	if len(list) == 0 {
		return h.P(g.Text("No dataset was found. A dataset is listed after a successful run has read or written it."))
	}
	return table([]string{"Dataset|rest", "Herd", "Rows|number", "Last run|wide"}, g.Map(list, func(d *v1.LineageNode) g.Node {
		herd, uri, _ := strings.Cut(d.GetName(), "/")
		return h.Tr(cell("text", h.A(h.Href(datasetPage(d.GetName(), "")), g.Text(uri))), cell("", g.Text(herd)), number(d.GetRows()),
			cell("wide", h.A(h.Href(runPage(d.GetRun())), when(d.GetTime()))))
	}))
}

// showDataset shows the lineage of a dataset or of one of its columns.
func (p *Pages) showDataset(w http.ResponseWriter, r *http.Request, s *session) error {
	name, column := r.URL.Query().Get("dataset"), r.URL.Query().Get("column")
	if name == "" {
		return errs.E(errs.Invalid, "", "the address names no dataset").WithHint("choose one at /ui/datasets")
	}
	up, down, err := p.lineage(s, &v1.LineageRequest{Root: &v1.LineageRequest_Dataset{Dataset: name}, Column: column, ListColumns: true})
	if err != nil {
		return err
	}
	herd, title, _ := strings.Cut(name, "/")
	if column != "" {
		title = "Column " + column + " of " + title
	}
	tree := func(l *v1.LineageResponse, down bool, empty string) g.Node {
		t := newLineageTree(l, down)
		root := lineageKey{name: name, column: column}
		if len(t.next[root]) == 0 {
			return quiet(empty)
		}
		return t.list([]lineageKey{root})
	}
	p.show(w, http.StatusOK, s.frame(title),
		h.P(h.Class("path"), h.A(h.Href("/ui/datasets"), g.Text("Datasets")), g.Text(" / "), h.A(h.Href(link("/ui/datasets", "herd", herd)), g.Text(herd))),
		h.H1(g.Text(title)),
		g.If(len(up.GetColumns()) > 0, h.Nav(h.Class("columns"), h.Aria("label", "Columns"), g.Map(append([]string{""}, up.GetColumns()...), func(c string) g.Node {
			return h.A(h.Class("button"), h.Href(datasetPage(name, c)), g.If(c == column, h.Aria("current", "page")), g.Text(cmp.Or(c, "All columns")))
		}))),
		h.Section(h.ID("up"), h.H2(g.Text("Upstream: where it comes from")), tree(up, false, "No run is known to have written it.")),
		h.Section(h.ID("down"), h.H2(g.Text("Downstream: what is made from it")), tree(down, true, "Nothing is known to be made from it.")),
		lineageGaps(up, down))
	return nil
}
