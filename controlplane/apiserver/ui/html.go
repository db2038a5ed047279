package ui

import (
	"strconv"
	"strings"

	"google.golang.org/protobuf/types/known/timestamppb"
	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"
)

// This file contains components that several pages share. Pages are built from functions instead of templates,
// because html/template looks up methods by name. Using it would force the linker to keep every exported method of
// every type, which would make the node binary a seventh larger.

// page renders a complete HTML document around content.
func (v *assets) page(f frame, content ...g.Node) g.Node {
	return h.Doctype(h.HTML(
		h.Lang("en"),
		h.Head(
			h.Meta(h.Charset("utf-8")),
			h.Meta(h.Name("viewport"), h.Content("width=device-width, initial-scale=1")),
			h.Meta(h.Name("color-scheme"), h.Content("light dark")),
			h.TitleEl(g.Text(f.Title+" – Runink")),
			h.Link(h.Rel("icon"), h.Href(v.url("icon.svg")), h.Type("image/svg+xml")),
			h.Link(h.Rel("stylesheet"), h.Href(v.url("page.css"))),
			h.Script(h.Src(v.url("page.js")), h.Defer()),
		),
		h.Body(
			h.A(h.Class("skip"), h.Href("#main"), g.Text("Skip to content")),
			h.Header(h.Class("top"), h.A(h.Class("home"), h.Href("/ui/"), g.Text("Runink")), g.Iff(f.Who != nil, f.userHeader)),
			h.Main(h.ID("main"), g.Group(content)),
		),
	))
}

// userHeader renders the search box, the logged-in user and the navigation links.
func (f frame) userHeader() g.Node {
	who := strings.TrimPrefix(f.Who.GetPrincipal(), "user:")
	if !strings.HasPrefix(who, "operator:") {
		who += " · " + f.Who.GetRole()
	}
	if f.Who.GetHerd() != "" {
		who += " in " + f.Who.GetHerd()
	}
	return g.Group{
		h.Form(h.Role("search"), h.Action("/ui/search"), h.Input(h.ID("search"), h.Type("search"), h.Name("q"), h.Value(f.Search), h.Required(),
			h.Aria("label", "Search"), h.Placeholder("Search runs, jobs, datasets, herds"), h.SpellCheck("false"))),
		h.Form(h.Class("who"), h.Method("post"), h.Action("/ui/logout"),
			h.Span(g.Text(who)), g.Text(" "), h.Button(g.Text("Log out"))),
		h.Nav(h.Aria("label", "Main"), g.Map(f.navLinks(), func(d navLink) g.Node {
			return g.Group{h.A(h.Href(d.Href), g.If(d.Title == f.Title, h.Aria("current", "page")), g.Text(d.Title)), g.Text(" ")}
		})),
	}
}

// problemDetails renders an error and its hint.
func problemDetails(p *problem) g.Node {
	return g.Group{h.P(g.Text(p.Message)), nextStep(p.Hint)}
}

func nextStep(hint string) g.Node {
	return g.If(hint != "", h.P(h.Strong(g.Text("Next step:")), withCode(" "+hint)))
}

// runBreadcrumbs renders the breadcrumb trail of a run's page or one of its subpages.
func runBreadcrumbs(run string, currentPage ...g.Node) g.Node {
	return h.P(h.Class("path"), textLink("/ui/", "Runs"), g.Text(" / "),
		g.If(len(currentPage) > 0, g.Group{textLink("/ui/runs/"+run, run), g.Text(" / "), g.Group(currentPage)}), g.If(len(currentPage) == 0, g.Text(run)))
}

// connectionStatus renders the element in which page.js reports a lost connection.
func connectionStatus() g.Node { return h.Div(h.ID("connection"), h.Role("status")) }

func stateBadge(s string) g.Node { return badge(s, s) }

// badge renders the text s in the colour of the state named by class.
func badge(s, class string) g.Node { return h.Span(h.Class("state "+class), g.Text(s)) }

// timestamp renders a timestamp, which page.js converts to the user's time zone.
func timestamp(t *timestamppb.Timestamp) g.Node {
	m := newDisplayTime(t)
	if m == nil {
		return g.Text("–")
	}
	return h.Time(h.DateTime(m.RFC3339), g.Text(m.Text))
}

// elapsed renders the duration between two timestamps. While end is unset, page.js keeps counting the duration up.
func elapsed(start, end *timestamppb.Timestamp) g.Node {
	s := newDisplayDuration(start, end)
	if s == nil {
		return g.Text("–")
	}
	return h.Span(g.If(s.Running, h.Data("seconds", strconv.FormatInt(s.Seconds, 10))), g.Text(s.Text))
}

// fact renders a name and its value in a description list.
func fact(name string, value ...g.Node) g.Node { return h.Div(h.Dt(g.Text(name)), h.Dd(value...)) }

// optionalFact renders a fact unless its value is empty.
func optionalFact(name, value string) g.Node { return g.If(value != "", fact(name, g.Text(value))) }

// factSection renders a description list with a heading.
func factSection(id, title string, facts ...g.Node) g.Node {
	return h.Section(h.ID(id), h.H2(g.Text(title)), h.Dl(h.Class("facts"), g.Group(facts)))
}

// breakable renders an address such that lines break after its separators instead of within words.
func breakable(address string) g.Group { return breakableAfter("/?&@_", address) }

// breakableName is breakable for the name of a pipeline or a table.
func breakableName(name string) g.Group { return breakableAfter("/._", name) }

func breakableAfter(separators, address string) (out g.Group) {
	start := 0
	for i := 1; i < len(address); i++ {
		if strings.IndexByte(separators, address[i-1]) >= 0 && address[i] != '/' {
			out, start = append(out, g.Text(address[start:i]), h.Wbr()), i
		}
	}
	return append(out, g.Text(address[start:]))
}

// rowHead renders a row's header cell.
func rowHead(content ...g.Node) g.Node { return h.Th(h.Scope("row"), g.Group(content)) }

func cell(class string, content ...g.Node) g.Node {
	return h.Td(g.If(class != "", h.Class(class)), g.Group(content))
}

func number(n int64) g.Node { return cell("number", g.Text(formatCount(n))) }

// alertClass returns class, plus the highlight class if alert is set. The highlight marks a number that should be
// zero.
func alertClass(class string, alert bool) string {
	if alert {
		return class + " some"
	}
	return class
}

// selectFilter renders a drop-down list for selecting one of values, or all of them.
func selectFilter(label, name, chosen string, values []string) g.Node {
	return h.Label(g.Text(label+" "), h.Select(h.Name(name), h.Option(h.Value(""), g.Text("all")), g.Map(values, func(v string) g.Node {
		return h.Option(g.If(v == chosen, h.Selected()), g.Text(v))
	})))
}

// herdFilter renders the herd filter. It is omitted for users who are confined to one herd.
func (f frame) herdFilter(chosen string) g.Node {
	return g.If(f.Who.GetHerd() == "", h.Label(g.Text("Herd "), h.Input(h.Name("herd"), h.Value(chosen), g.Attr("size", "12"), h.SpellCheck("false"))))
}

// refreshed wraps a part of a page that page.js reloads every few seconds.
func refreshed(id string, content ...g.Node) g.Node {
	return h.Div(h.ID(id), g.Attr("data-refresh"), g.Group(content))
}

func mutedText(text string) g.Node { return h.P(h.Class("quiet"), withCode(text)) }

// withCode renders text, with the parts between backquotes formatted as code.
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

// orDash renders s, or a dash if s is empty.
func orDash(s string) g.Node {
	if s == "" {
		s = "–"
	}
	return g.Text(s)
}

func textLink(url, text string) g.Node { return h.A(h.Href(url), g.Text(text)) }

func buttonLink(url, text string) g.Node { return h.A(h.Class("button"), h.Href(url), g.Text(text)) }

func subtext(text string) g.Node { return h.Div(h.Class("subtext"), g.Text(text)) }

// rejectionNote says why a form was rejected. p is nil if it was not.
func rejectionNote(p *problem) g.Node {
	if p == nil {
		return nil
	}
	return h.Div(h.Class("note failed"), h.Role("alert"), problemDetails(p))
}
