package ui

import (
	"cmp"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"github.com/runink/runink/internal/errs"
)

// pageSize is the number of rows on one page of a table.
const pageSize = 50

// viewURL is the URL of a view. Its query holds the filter, the sort order and the page.
type viewURL struct {
	url.Values
	path string
}

func viewURLOf(r *http.Request) viewURL { return viewURL{r.URL.Query(), r.URL.Path} }

// withParams returns the URL with the given parameters replaced. pairs alternates names and values. An empty value removes
// the parameter.
func (a viewURL) withParams(pairs ...string) string {
	q := url.Values{}
	maps.Copy(q, a.Values)
	for pair := range slices.Chunk(pairs, 2) {
		q.Set(pair[0], pair[1])
	}
	maps.DeleteFunc(q, func(name string, _ []string) bool { return q.Get(name) == "" })
	return (&url.URL{Path: a.path, RawQuery: q.Encode()}).String()
}

func link(path string, pairs ...string) string { return viewURL{path: path}.withParams(pairs...) }

// pagination renders a link to the first page and a link to the next page. lastKey is the key of the current page's
// last row, or empty if there is no next page.
func (a viewURL) pagination(lastKey string) g.Node {
	pastFirstPage := a.Get("after") != ""
	return g.If(pastFirstPage || lastKey != "", h.Nav(h.Class("pages"), h.Aria("label", "Pages"),
		g.If(pastFirstPage, textLink(a.withParams("after", ""), "First page")),
		g.If(lastKey != "", h.A(h.Href(a.withParams("after", lastKey)), h.Rel("next"), g.Text("Next page")))))
}

// offset returns the number of rows on earlier pages, for a table that is paginated by position.
func (a viewURL) offset() (int, error) {
	n, err := strconv.ParseUint(cmp.Or(a.Get("after"), "0"), 10, 31)
	if err != nil {
		return 0, errs.E(errs.Invalid, "", "invalid row number %q", a.Get("after")).WithHint("open %s", a.path)
	}
	return int(n), nil
}

// state returns the state filter, which is empty or one of known. It also accepts Slurm's spelling, such as NODE_FAIL.
func (a viewURL) state(known []string) (string, error) {
	state := strings.ReplaceAll(strings.ToLower(strings.TrimSpace(a.Get("state"))), "_", " ")
	if state != "" && !slices.Contains(known, state) {
		return "", errs.E(errs.Invalid, "", "unknown state %.80q", a.Get("state")).WithHint("use one of: %s", strings.Join(known, ", "))
	}
	return state, nil
}

// clampOffset returns the offset of the last page if offset is past the end. A list can shrink while its page is open.
func clampOffset(offset, total int) int {
	if offset < total {
		return offset
	}
	return max(total-1, 0) / pageSize * pageSize
}

// numberedPagination is like pagination, for a table whose length is known.
func (a viewURL) numberedPagination(offset, total int) g.Node {
	to := func(text, rel string, offset int) g.Node {
		return h.A(h.Href(a.withParams("after", strconv.Itoa(offset))), h.Rel(rel), g.Text(text))
	}
	end := min(offset+pageSize, total)
	return g.If(offset > 0 || end < total, h.Nav(h.Class("pages"), h.Aria("label", "Pages"),
		g.If(offset < end, h.Span(g.Textf("Rows %s to %s of %s", formatCount(int64(offset+1)), formatCount(int64(end)), formatCount(int64(total))))),
		g.If(offset > 0, g.Group{to("First page", "first", 0), to("Previous page", "prev", max(offset-pageSize, 0))}),
		g.If(end < total, g.Group{to("Next page", "next", end), to("Last page", "last", (total-1)/pageSize*pageSize)})))
}

// firstPage truncates rows to one page. If more rows remain, lastKey is the key of the page's last row.
func firstPage[T any](rows []T, key func(T) string) (page []T, lastKey string) {
	if len(rows) <= pageSize {
		return rows, ""
	}
	return rows[:pageSize], key(rows[pageSize-1])
}

// filter renders a form that changes the URL's filter and preserves its sort order.
func (a viewURL) filter(fields ...g.Node) g.Node {
	return h.Form(h.Class("filter"), h.Method("get"), g.Group(fields),
		g.If(a.Get("sort") != "", h.Input(h.Type("hidden"), h.Name("sort"), h.Value(a.Get("sort")))), h.Button(g.Text("Filter")))
}

func (a viewURL) field(label, name string) g.Node {
	return h.Label(g.Text(label+" "), h.Input(h.Name(name), h.Value(a.Get(name)), g.Attr("size", "14"), h.SpellCheck("false")))
}

func (a viewURL) checkbox(label, name, value string) g.Node {
	return h.Label(h.Input(h.Type("checkbox"), h.Name(name), h.Value(value), g.If(a.Get(name) == value, h.Checked())), g.Text(" "+label))
}

// sortHead renders a column header that sorts by key, or reverses the order if the table is already sorted by key.
func (a viewURL) sortHead(title, class, key, current string) g.Node {
	direction := map[string]string{key: "ascending", "-" + key: "descending"}[current]
	if current == key {
		key = "-" + key
	}
	return columnHead(class, g.If(direction != "", h.Aria("sort", direction)), textLink(a.withParams("sort", key, "after", ""), title))
}

func columnHead(class string, content ...g.Node) g.Node {
	return h.Th(h.Scope("col"), g.If(class != "", h.Class(class)), g.Group(content))
}

// table renders a table with fixed column titles. A title may be followed by "|" and CSS classes.
func table(columns []string, rows ...g.Node) g.Node {
	return grid(g.Map(columns, func(c string) g.Node {
		title, class, _ := strings.Cut(c, "|")
		return columnHead(class, g.Text(title))
	}), rows...)
}

func grid(heads g.Group, rows ...g.Node) g.Node {
	return h.Div(h.Class("scroll"), h.Table(h.THead(h.Tr(heads)), h.TBody(rows...)))
}

// pageAt returns the page of rows that starts at offset.
func pageAt[T any](rows []T, offset int) []T {
	return rows[min(offset, len(rows)):min(offset+pageSize, len(rows))]
}
