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

func datasetPage(name, column string) string {
	return link("/ui/lineage", "dataset", name, "column", column)
}

// datasetURI removes the herd from the name of a dataset.
func datasetURI(name string) string { return name[strings.IndexByte(name, '/')+1:] }

// listDatasets searches the catalog. The parameter after counts the matches on earlier pages.
func (p *Pages) listDatasets(w http.ResponseWriter, r *http.Request, s *session) error {
	at, f := addressOf(r), s.frame("Datasets")
	after, err := strconv.ParseUint("0"+at.Get("after"), 10, 31)
	if err != nil {
		return errs.E(errs.Invalid, "", "%q is not a number of datasets", at.Get("after")).WithHint("open /ui/datasets")
	}
	found, err := p.catalog.Search(s.ctx, &v1.SearchCatalogRequest{
		Query: at.Get("q"), Herd: at.Get("herd"), Tag: at.Get("tag"), Term: at.Get("term"), Owner: at.Get("owner"), Pii: at.Get("pii") != "",
		Offset: int32(after), Limit: pageSize,
	})
	if err != nil {
		return err
	}
	next := ""
	if end := int(after) + pageSize; end < int(found.GetTotal()) {
		next = strconv.Itoa(end)
	}
	p.show(w, http.StatusOK, f, h.H1(g.Text("Datasets")),
		at.filter(at.field("Words", "q"), at.field("Tag", "tag"), at.field("Term", "term"), at.field("Owner", "owner"), f.herdChoice(at.Get("herd")),
			at.checkbox("Personal data", "pii", "yes")),
		datasetTable(found.GetDatasets()), g.If(found.GetTotal() > pageSize, quiet(count(int64(found.GetTotal()))+" datasets match.")), at.pages(next))
	return nil
}

func datasetTable(list []*v1.CatalogDataset) g.Node {
	if len(list) == 0 {
		return h.P(g.Text("No dataset was found. A dataset is listed after a successful run has read or written it, or another tool has reported it."))
	}
	return table([]string{"Dataset|rest", "Herd", "Owner|wide", "Tags|wide", "Last seen|wide"}, g.Map(list, func(d *v1.CatalogDataset) g.Node {
		herd, uri, _ := strings.Cut(d.GetName(), "/")
		columns := d.GetMatchedColumns()
		return h.Tr(
			cell("text", h.A(h.Href(datasetPage(d.GetName(), "")), g.Text(uri)), marks(d),
				g.If(d.GetDescription() != "", h.Div(h.Class("why"), g.Text(short(d.GetDescription(), 200)))),
				g.If(len(columns) > 0, h.Div(h.Class("why"), g.Text("Matching columns: "+short(strings.Join(columns, ", "), 200))))),
			cell("", g.Text(herd)), cell("text wide", orDash(d.GetOwner())), cell("text wide", labels("tag", d.GetTags()[:min(len(d.GetTags()), 5)])), cell("wide", when(d.GetSeen())))
	}))
}

// marks are what somebody must know before using a dataset.
func marks(d *v1.CatalogDataset) g.Node {
	return g.Group{
		g.If(d.GetDeprecated() != "", g.Group{g.Text(" "), stateAs("deprecated", "failed")}),
		g.If(d.GetPii(), g.Group{g.Text(" "), stateAs("personal data", "pending")}),
		g.If(d.GetMasked(), g.Group{g.Text(" "), stateAs("masked", "succeeded")}),
	}
}

// labels are tags or terms. Each leads to the datasets that have it.
func labels(kind string, names []string) g.Node {
	return g.Map(names, func(name string) g.Node {
		return g.Group{h.A(h.Class("label "+kind), h.Href(link("/ui/datasets", kind, name)), g.Text(name)), g.Text(" ")}
	})
}
