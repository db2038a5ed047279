package ui

import (
	"strconv"
	"strings"

	"google.golang.org/protobuf/types/known/timestamppb"
	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"
)

// Parts that several pages have. Pages are made of functions and not of templates, because html/template finds methods by
// name: the linker then keeps every exported method of every type, which makes the program of a node a seventh larger.

// page is a whole page around its content.
func (v *views) page(f frame, content ...g.Node) g.Node {
	return h.Doctype(h.HTML(
		h.Lang("en"),
		h.Head(
			h.Meta(h.Charset("utf-8")),
			h.Meta(h.Name("viewport"), h.Content("width=device-width, initial-scale=1")),
			h.Meta(h.Name("color-scheme"), h.Content("light dark")),
			h.TitleEl(g.Text(f.Title+" – Runink")),
			h.Link(h.Rel("icon"), h.Href(v.address("icon.svg")), h.Type("image/svg+xml")),
			h.Link(h.Rel("stylesheet"), h.Href(v.address("page.css"))),
			h.Script(h.Src(v.address("page.js")), h.Defer()),
		),
		h.Body(
			h.A(h.Class("skip"), h.Href("#main"), g.Text("Skip to content")),
			h.Header(h.Class("top"), h.A(h.Class("home"), h.Href("/ui/"), g.Text("Runink")), g.Iff(f.Who != nil, f.person)),
			h.Main(h.ID("main"), g.Group(content)),
		),
	))
}

// person is who has logged in, and where they can go.
func (f frame) person() g.Node {
	who := strings.TrimPrefix(f.Who.GetPrincipal(), "user:")
	if !strings.HasPrefix(who, "operator:") {
		who += " · " + f.Who.GetRole()
	}
	if f.Who.GetHerd() != "" {
		who += " in " + f.Who.GetHerd()
	}
	return g.Group{
		h.Form(h.Role("search"), h.Action("/ui/search"), h.Input(h.ID("search"), h.Type("search"), h.Name("q"), h.Value(f.Search), h.Required(),
			h.Aria("label", "Search"), h.Placeholder("Search runs, datasets, herds"), h.SpellCheck("false"))),
		h.Form(h.Class("who"), h.Method("post"), h.Action("/ui/logout"),
			h.Span(g.Text(who)), g.Text(" "), h.Button(g.Text("Log out"))),
		h.Nav(h.Aria("label", "Main"), g.Map(f.places(), func(d destination) g.Node {
			return g.Group{h.A(h.Href(d.Href), g.If(d.Title == f.Title, h.Aria("current", "page")), g.Text(d.Title)), g.Text(" ")}
		})),
	}
}

// reason is an error, with the next step.
func reason(p *problem) g.Node {
	return g.Group{h.P(g.Text(p.Why)), nextStep(p.Hint)}
}

func nextStep(hint string) g.Node {
	return g.If(hint != "", h.P(h.Strong(g.Text("Next step:")), withCode(" "+hint)))
}

// above leads back to the pages above one of a run.
func above(run string, here ...g.Node) g.Node {
	return h.P(h.Class("path"), h.A(h.Href("/ui/"), g.Text("Runs")), g.Text(" / "),
		g.If(len(here) > 0, g.Group{h.A(h.Href("/ui/runs/"+run), g.Text(run)), g.Text(" / "), g.Group(here)}), g.If(len(here) == 0, g.Text(run)))
}

// connection is where page.js says that it is lost.
func connection() g.Node { return h.Div(h.ID("connection"), h.Role("status")) }

func state(s string) g.Node { return stateAs(s, s) }

// stateAs is a state in the colour of another.
func stateAs(s, class string) g.Node { return h.Span(h.Class("state "+class), g.Text(s)) }

// when is a time, which page.js writes in the reader's zone.
func when(t *timestamppb.Timestamp) g.Node {
	m := moment(t)
	if m == nil {
		return g.Text("–")
	}
	return h.Time(h.DateTime(m.Machine), g.Text(m.Text))
}

// lasted is how long something took. While it goes on, page.js counts on.
func lasted(from, to *timestamppb.Timestamp) g.Node {
	s := took(from, to)
	if s == nil {
		return g.Text("–")
	}
	return h.Span(g.If(s.Grows, h.Data("seconds", strconv.FormatInt(s.Seconds, 10))), g.Text(s.Text))
}

// fact is a name with its value.
func fact(name string, value ...g.Node) g.Node { return h.Div(h.Dt(g.Text(name)), h.Dd(value...)) }

// rowHead is the cell that names a row.
func rowHead(content ...g.Node) g.Node { return h.Th(h.Scope("row"), g.Group(content)) }

func cell(class string, content ...g.Node) g.Node {
	return h.Td(g.If(class != "", h.Class(class)), g.Group(content))
}

func number(n int64) g.Node { return cell("number", g.Text(count(n))) }

// alarming is a number that should be 0.
func alarming(class string, is bool) string {
	if is {
		return class + " some"
	}
	return class
}

// choice lets the reader choose one value, or all.
func choice(label, name, chosen string, values []string) g.Node {
	return h.Label(g.Text(label+" "), h.Select(h.Name(name), h.Option(h.Value(""), g.Text("all")), g.Map(values, func(v string) g.Node {
		return h.Option(g.If(v == chosen, h.Selected()), g.Text(v))
	})))
}

// herdChoice is for those who see more than one herd.
func (f frame) herdChoice(chosen string) g.Node {
	return g.If(f.Who.GetHerd() == "", h.Label(g.Text("Herd "), h.Input(h.Name("herd"), h.Value(chosen), g.Attr("size", "12"), h.SpellCheck("false"))))
}

// refreshed is a part of a page that page.js loads again every few seconds.
func refreshed(id string, content ...g.Node) g.Node {
	return h.Div(h.ID(id), g.Attr("data-refresh"), g.Group(content))
}

func quiet(text string) g.Node { return h.P(h.Class("quiet"), withCode(text)) }

// withCode shows the parts of a text that stand in backquotes as code.
func withCode(text string) (out g.Group) {
	for {
		before, rest, _ := strings.Cut(text, "`")
		code, after, closed := strings.Cut(rest, "`")
		if !closed {
			return append(out, g.Text(text))
		}
		out, text = append(out, g.Text(before), h.Code(g.Text(code))), after
	}
}

// orDash is a text, or a dash for none.
func orDash(s string) g.Node {
	if s == "" {
		s = "–"
	}
	return g.Text(s)
}
