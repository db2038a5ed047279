package ui

import (
	"net/http"
	"strconv"
	"strings"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
)

func datasetURL(name, column string) string {
	return link("/ui/lineage", "dataset", name, "column", column)
}

// datasetURI strips the herd from a dataset's name.
func datasetURI(name string) string { return name[strings.IndexByte(name, '/')+1:] }

// listDatasets searches the catalog. The "after" query parameter is the number of matches on earlier pages.
func (p *Pages) listDatasets(w http.ResponseWriter, r *http.Request, s *session) error {
	view, f := viewURLOf(r), s.frame("Datasets")
	offset, err := strconv.ParseUint("0"+view.Get("after"), 10, 31)
	if err != nil {
		return errs.E(errs.Invalid, "", "invalid dataset offset %q", view.Get("after")).WithHint("open /ui/datasets")
	}
	matches, err := p.catalog.Search(s.ctx, &v1.SearchCatalogRequest{
		Query: view.Get("q"), Herd: view.Get("herd"), Tag: view.Get("tag"), Term: view.Get("term"), Owner: view.Get("owner"), Pii: view.Get("pii") != "",
		Offset: int32(offset), Limit: pageSize, LastRun: true,
	})
	if err != nil {
		return err
	}
	nextOffset := ""
	if end := int(offset) + pageSize; end < int(matches.GetTotal()) {
		nextOffset = strconv.Itoa(end)
	}
	p.show(w, http.StatusOK, f, h.H1(g.Text("Datasets")),
		view.filter(view.field("Keywords", "q"), view.field("Tag", "tag"), view.field("Term", "term"), view.field("Owner", "owner"), f.herdFilter(view.Get("herd")),
			view.checkbox("Personal data", "pii", "yes")),
		datasetTable(matches.GetDatasets()), g.If(matches.GetTotal() > pageSize, mutedText(formatCount(int64(matches.GetTotal()))+" datasets match.")), view.pagination(nextOffset))
	return nil
}

func datasetTable(list []*v1.CatalogDataset) g.Node {
	if len(list) == 0 {
		return h.P(g.Text("No datasets found. A dataset is listed after a successful run has read or written it, or after another tool has reported it."))
	}
	return table([]string{"Dataset|fill", "Herd", "Rows|number wide", "Quality|wide", "Owner|wide", "Tags|wide", "Last seen|wide"}, g.Map(list, func(d *v1.CatalogDataset) g.Node {
		herd, uri, _ := strings.Cut(d.GetName(), "/")
		columns := d.GetMatchedColumns()
		return h.Tr(
			cell("text", h.A(h.Href(datasetURL(d.GetName(), "")), breakable(uri)), datasetBadges(d),
				g.If(d.GetDescription() != "", subtext(truncate(d.GetDescription(), 200))),
				g.If(len(columns) > 0, subtext("Matching columns: "+truncate(strings.Join(columns, ", "), 200)))),
			cell("", g.Text(herd)), cell("number wide", lastRows(d.GetLastRun())), cell("wide", qualitySummary(d.GetLastRun().GetAssertions())),
			cell("text wide", orDash(d.GetOwner())), cell("text wide", labels("tag", d.GetTags()[:min(len(d.GetTags()), 5)])), cell("wide", timestamp(d.GetSeen())))
	}))
}

// lastRows renders the number of rows that a dataset's last run has written or read.
func lastRows(run *v1.CatalogLastRun) g.Node {
	if run == nil {
		return orDash("")
	}
	note := "read"
	if run.GetWritten() {
		note = "written"
	}
	if run.GetLive() {
		note += " so far"
	}
	return g.Group{g.Text(formatCount(run.GetRows()) + " "), h.Span(h.Class("quiet"), g.Text(note))}
}

// datasetBadges renders the warnings that a user should see before using a dataset.
func datasetBadges(d *v1.CatalogDataset) g.Node {
	return g.Group{
		g.If(d.GetDeprecated() != "", g.Group{g.Text(" "), badge("deprecated", "failed")}),
		g.If(d.GetPii(), g.Group{g.Text(" "), badge("personal data", "pending")}),
		g.If(d.GetMasked(), g.Group{g.Text(" "), badge("masked", "succeeded")}),
	}
}

// labels renders tags or glossary terms. Each one links to the datasets that have it.
func labels(kind string, names []string) g.Node {
	return g.Map(names, func(name string) g.Node {
		return g.Group{h.A(h.Class("label "+kind), h.Href(link("/ui/datasets", kind, name)), g.Text(name)), g.Text(" ")}
	})
}
