package markers

import (
	"html"
	"maps"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
)

// pagesPerRoute limits the pages that differ only in their run, dataset or column.
const pagesPerRoute = 3

var (
	linkPattern  = regexp.MustCompile(`href="(/ui/[^"#]*)`)
	runIDPattern = regexp.MustCompile(`/[0-9a-z]{16}\b`)
)

// crawl follows the links of the web UI in random order. It also returns a page of each route.
func (h *history) crawl(c *caller) (found findings, sample []string) {
	queue := []string{"/ui/", "/ui/audit", "/ui/annotations", "/ui/search?q=people", "/ui/datasets/edit?dataset=" + url.QueryEscape(h.datasets[0])}
	for _, run := range h.runs { // A viewer has no link to some of these.
		queue = append(queue, "/ui/runs/"+run+"/again", "/ui/runs/"+run+"/logs/text")
	}
	found = findings{}
	visited := map[string][]string{} // by route
	for len(queue) > 0 {
		i := h.random.IntN(len(queue))
		page := queue[i]
		queue = slices.Delete(queue, i, i+1)
		route := h.routeOf(page)
		if len(visited[route]) == pagesPerRoute || slices.Contains(visited[route], page) || strings.HasPrefix(page, "/ui/static/") {
			continue
		}
		if visited[route] = append(visited[route], page); len(visited[route]) == 1 {
			sample = append(sample, page)
		}
		for _, link := range linkPattern.FindAllStringSubmatch(h.open(c, page, found), -1) {
			queue = append(queue, html.UnescapeString(link[1]))
		}
	}
	return found, sample
}

func (h *history) routeOf(page string) string {
	u, err := url.Parse(page)
	h.must(err)
	return runIDPattern.ReplaceAllString(u.Path, "/RUN") + "?" + strings.Join(slices.Sorted(maps.Keys(u.Query())), "&")
}

func (h *history) visit(c *caller, pages []string) findings {
	found := findings{}
	for _, page := range pages {
		h.open(c, page, found)
	}
	return found
}

func (h *history) open(c *caller, page string, found findings) (body string) {
	resp, body := c.browser.Do(http.MethodGet, page, nil)
	if resp.StatusCode >= http.StatusInternalServerError {
		_, problem, _ := strings.Cut(body, "<h1")
		h.T.Fatalf("%s%s gets %s for %s: %s", h, c.name, resp.Status, page, problem)
	}
	h.examine(found, h.routeOf(page), page, h.decode([]byte(body))+resp.Header.Get("Content-Disposition"))
	return body
}
