package ui

import (
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/overview"
)

// maxResults is the number of results of each kind that a search shows before it links to the full list.
const maxResults = 10

// search finds runs and herds by a substring of their name, and searches the catalog for datasets. An exact run ID
// redirects to that run.
func (p *Pages) search(w http.ResponseWriter, r *http.Request, s *session) error {
	text := strings.TrimSpace(r.URL.Query().Get("q"))
	list, err := p.foldedRuns(s, &v1.ListRunsRequest{Search: text, Limit: maxResults + 1})
	if err != nil {
		return err
	}
	if found := list.GetRuns(); len(found) == 1 && found[0].GetId() == text {
		http.Redirect(w, r, runURL(text), http.StatusSeeOther)
		return nil
	}
	datasets, err := p.catalog.Search(s.ctx, &v1.SearchCatalogRequest{Query: text, Limit: maxResults + 1})
	if err != nil {
		return err
	}
	all, err := p.herds.List(s.ctx, &v1.ListHerdsRequest{})
	if err != nil {
		return err
	}
	herds := slices.DeleteFunc(all.GetHerds(), func(x *v1.Herd) bool { return !strings.Contains(x.GetName(), strings.ToLower(text)) })
	view, f := viewURL{url.Values{"q": {text}}, "/ui/"}, s.frame("Search")
	f.Search = text
	_, idErr := strconv.ParseUint(text, 10, 64)
	_, isElement := overview.ParseElement(text)
	p.show(w, http.StatusOK, f, h.H1(g.Text("Results for “"+text+"”")),
		results("Runs", view.withParams(), list.GetRuns(), func(l []*v1.Run) g.Node { return runTable(view, l) }),
		h.P(textLink(link("/ui/queue", "q", text), "Search the queue for jobs"), g.If(idErr == nil || isElement, g.Group{g.Text(" · "), textLink("/ui/jobs/"+text, "Open job "+text)})),
		results("Datasets", link("/ui/datasets", "q", text), datasets.GetDatasets(), datasetTable),
		results("Herds", link("/ui/herds", "q", text), herds, func(l []*v1.Herd) g.Node { return herdTable(l).html() }))
	return nil
}

func results[T any](title, allResultsURL string, found []T, show func([]T) g.Node) g.Node {
	kind := strings.ToLower(title)
	content := mutedText("No " + kind + " match.")
	if len(found) > 0 {
		content = show(found[:min(len(found), maxResults)])
	}
	return h.Section(h.ID(kind), h.H2(g.Text(title)), content, g.If(len(found) > maxResults, h.P(textLink(allResultsURL, "All matching "+kind))))
}
