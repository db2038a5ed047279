package ui

import (
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"
)

// pageSize is how many rows a table shows at once.
const pageSize = 50

// address is the URL of a view. It holds the filter, the order and the page.
type address struct {
	url.Values
	path string
}

func addressOf(r *http.Request) address { return address{r.URL.Query(), r.URL.Path} }

// with returns the URL with other parameters, given as name, value, …. An empty value removes the parameter.
func (a address) with(pairs ...string) string {
	q := url.Values{}
	maps.Copy(q, a.Values)
	for pair := range slices.Chunk(pairs, 2) {
		q.Set(pair[0], pair[1])
	}
	maps.DeleteFunc(q, func(name string, _ []string) bool { return q.Get(name) == "" })
	return (&url.URL{Path: a.path, RawQuery: q.Encode()}).String()
}

func link(path string, pairs ...string) string { return address{path: path}.with(pairs...) }

// pages links to the first page, and to the page behind the row last, unless last is empty.
func (a address) pages(last string) g.Node {
	later := a.Get("after") != ""
	return g.If(later || last != "", h.Nav(h.Class("pages"), h.Aria("label", "Pages"),
		g.If(later, h.A(h.Href(a.with("after", "")), g.Text("First page"))),
		g.If(last != "", h.A(h.Href(a.with("after", last)), h.Rel("next"), g.Text("Next page")))))
}

// firstPage cuts a list to one page. If rows remain, last is the key of the page's last row.
func firstPage[T any](rows []T, key func(T) string) (page []T, last string) {
	if len(rows) <= pageSize {
		return rows, ""
	}
	return rows[:pageSize], key(rows[pageSize-1])
}

// filter is a form that changes the address and keeps its order.
func (a address) filter(fields ...g.Node) g.Node {
	return h.Form(h.Class("filter"), h.Method("get"), g.Group(fields),
		g.If(a.Get("sort") != "", h.Input(h.Type("hidden"), h.Name("sort"), h.Value(a.Get("sort")))), h.Button(g.Text("Filter")))
}

func (a address) field(label, name string) g.Node {
	return h.Label(g.Text(label+" "), h.Input(h.Name(name), h.Value(a.Get(name)), g.Attr("size", "14"), h.SpellCheck("false")))
}

func (a address) checkbox(label, name, value string) g.Node {
	return h.Label(h.Input(h.Type("checkbox"), h.Name(name), h.Value(value), g.If(a.Get(name) == value, h.Checked())), g.Text(" "+label))
}

// sortHead is a column header that sorts by key, or reverses the current order.
func (a address) sortHead(title, class, key, current string) g.Node {
	direction := map[string]string{key: "ascending", "-" + key: "descending"}[current]
	if current == key {
		key = "-" + key
	}
	return columnHead(class, g.If(direction != "", h.Aria("sort", direction)), h.A(h.Href(a.with("sort", key, "after", "")), g.Text(title)))
}

func columnHead(class string, content ...g.Node) g.Node {
	return h.Th(h.Scope("col"), g.If(class != "", h.Class(class)), g.Group(content))
}

// table has a header of fixed titles. A title may be followed by a bar and CSS classes.
func table(columns []string, rows ...g.Node) g.Node {
	return grid(g.Map(columns, func(c string) g.Node {
		title, class, _ := strings.Cut(c, "|")
		return columnHead(class, g.Text(title))
	}), rows...)
}

func grid(heads g.Group, rows ...g.Node) g.Node {
	return h.Div(h.Class("scroll"), h.Table(h.THead(h.Tr(heads)), h.TBody(rows...)))
}
