package ui

import (
	"cmp"
	"errors"
	"net/http"
	"slices"
	"strconv"
	"strings"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
)

// datasetView holds the data for a dataset's page. If the dataset was only imported, it has no lineage. If it was
// deleted from the catalog, it has only lineage.
type datasetView struct {
	name, column string
	entry        *v1.CatalogDataset
	up, down     *v1.LineageResponse
	quality      []*v1.CatalogQualityRun
	annotations  g.Node
	mayEdit      bool
}

// showDataset shows a dataset with its lineage, or the lineage of one of its columns.
func (p *Pages) showDataset(w http.ResponseWriter, r *http.Request, s *session) (err error) {
	q := r.URL.Query()
	v := &datasetView{name: q.Get("dataset"), column: q.Get("column")}
	version, err := strconv.ParseUint("0"+q.Get("version"), 10, 31)
	if v.name == "" || err != nil {
		return errs.E(errs.Invalid, "", "the URL has no dataset or has an invalid version").WithHint("choose a dataset at /ui/datasets")
	}
	if v.column == "" {
		if err := p.describeDataset(s, v, int32(version)); err != nil {
			return err
		}
	}
	v.up, v.down, err = p.lineage(s, &v1.LineageRequest{Root: &v1.LineageRequest_Dataset{Dataset: v.name}, Column: v.column, ListColumns: true})
	if err != nil && (v.entry == nil || !errors.Is(err, errs.NotFound)) {
		return err
	}
	p.show(w, http.StatusOK, s.frame(v.title()), v.html())
	return nil
}

func (p *Pages) describeDataset(s *session, v *datasetView, version int32) (err error) {
	v.entry, err = p.catalog.Get(s.ctx, &v1.GetCatalogRequest{Name: v.name, Version: version, LastRun: true})
	if errors.Is(err, errs.NotFound) && version == 0 {
		return nil
	}
	if err != nil {
		return err
	}
	results, err := p.catalog.Quality(s.ctx, &v1.CatalogQualityRequest{Name: v.name})
	if err != nil {
		return err
	}
	v.annotations = p.annotationsSection(s, v.name, v.entry)
	can, err := p.mayEdit(s, v.name)
	v.quality, v.mayEdit = results.GetRuns(), can.GetAllowed()
	return err
}

func (v *datasetView) title() string {
	if v.column != "" {
		return "Column " + v.column + " of " + datasetURI(v.name)
	}
	return datasetURI(v.name)
}

func datasetBreadcrumbs(name string, currentPage ...g.Node) g.Node {
	herd, _, _ := strings.Cut(name, "/")
	return h.P(h.Class("path"), textLink("/ui/datasets", "Datasets"), g.Text(" / "), textLink(link("/ui/datasets", "herd", herd), herd),
		g.If(len(currentPage) > 0, g.Group{g.Text(" / "), textLink(datasetURL(name, ""), datasetURI(name)), g.Text(" / "), g.Group(currentPage)}))
}

func (v *datasetView) html() g.Node {
	tree := func(l *v1.LineageResponse, down bool, empty string) g.Node {
		t := newLineageTree(l, down)
		root := lineageKey{name: v.name, column: v.column}
		if len(t.children[root]) == 0 {
			return mutedText(empty)
		}
		return t.list([]lineageKey{root})
	}
	return g.Group{
		datasetBreadcrumbs(v.name),
		h.Div(h.Class("title"), h.H1(breakable(v.title())), datasetBadges(v.entry), h.Span(h.Class("actions"),
			g.If(v.mayEdit, buttonLink(editURL(v.name), "Edit…")))),
		g.Iff(v.entry != nil, v.about),
		g.If(len(v.entry.GetColumns()) == 0 && len(v.up.GetColumns()) > 0, h.Nav(h.Class("columns"), h.Aria("label", "Columns"),
			g.Map(append([]string{""}, v.up.GetColumns()...), func(c string) g.Node {
				return h.A(h.Class("button"), h.Href(datasetURL(v.name, c)), g.If(c == v.column, h.Aria("current", "page")), g.Text(cmp.Or(c, "All columns")))
			}))),
		g.Iff(len(v.entry.GetColumns()) > 0, v.columns),
		g.Iff(len(v.quality) > 0, func() g.Node { return qualityOverTime(v.quality) }),
		h.Section(h.ID("up"), h.H2(g.Text("Upstream: where the data comes from")), tree(v.up, false, "No known run has written this dataset.")),
		h.Section(h.ID("down"), h.H2(g.Text("Downstream: what is derived from the data")), tree(v.down, true, "No known dataset is derived from this one.")),
		lineageGaps(v.up, v.down),
		v.annotations,
		g.Iff(len(v.entry.GetVersions()) > 0, v.versions),
		g.If(len(v.entry.GetGlossary()) > 0, section("glossary", "Glossary", []string{"Term", "Definition|fill"}, g.Map(v.entry.GetGlossary(), func(t *v1.CatalogTerm) g.Node {
			return h.Tr(cell("text", labels("term", []string{t.GetName()})), cell("text prose", g.Text(t.GetDefinition())))
		}))),
	}
}

func (v *datasetView) about() g.Node {
	d := v.entry
	return g.Group{
		g.If(d.GetDeprecated() != "", h.Section(h.Class("note failed"), h.ID("deprecated"), h.H2(g.Text("This dataset is deprecated")), h.P(g.Text(d.GetDeprecated())))),
		g.If(d.GetDescription() != "", h.P(h.Class("prose"), h.ID("description"), g.Text(d.GetDescription()))),
		h.Dl(h.Class("facts"), h.ID("facts"), fact("Owner", orDash(d.GetOwner())), fact("Last seen", timestamp(d.GetSeen())),
			g.If(d.GetLastRun() != nil, fact("Rows", lastRows(d.GetLastRun()))),
			g.If(len(d.GetTags()) > 0, fact("Tags", labels("tag", d.GetTags()))), g.If(len(d.GetTerms()) > 0, fact("Terms", labels("term", d.GetTerms()))),
			datasetUsers("Written by", d.GetWriters()), datasetUsers("Read by", d.GetReaders())),
	}
}

// datasetUsers renders a dataset's most recent writers or readers. A pipeline links to its last run that used the
// dataset.
func datasetUsers(title string, all []*v1.CatalogUser) g.Node {
	return g.If(len(all) > 0, fact(title, g.Map(all[:min(len(all), maxResults)], func(u *v1.CatalogUser) g.Node {
		name := g.Text(u.GetKind() + " " + u.GetName())
		if u.GetKind() == "pipeline" {
			name = h.A(h.Href(runURL(u.GetRun())), name)
		}
		return h.Div(name)
	}), g.If(len(all) > maxResults, h.Div(h.Class("quiet"), g.Textf("and %d more", len(all)-maxResults)))))
}

func (v *datasetView) columns() g.Node {
	title := "Columns of version " + strconv.Itoa(int(v.entry.GetVersion()))
	return section("columns", title, []string{"Column", "Type", "Description|fill"}, g.Map(v.entry.GetColumns(), func(c *v1.CatalogColumn) g.Node {
		name := g.Text(c.GetName())
		if slices.Contains(v.up.GetColumns(), c.GetName()) {
			name = h.A(h.Href(datasetURL(v.name, c.GetName())), name)
		}
		personal := badge("pii: "+c.GetPii(), "pending")
		if v.entry.GetMasked() {
			personal = badge("masked: "+c.GetPii(), "succeeded")
		}
		return h.Tr(rowHead(name), cell("", orDash(cmp.Or(c.GetLogicalType(), c.GetType())), g.If(c.GetNullable() && c.GetType() != "", h.Div(h.Class("quiet"), g.Text("nullable")))),
			cell("text", g.If(c.GetPii() != "", g.Group{personal, g.Text(" ")}),
				h.Span(h.Class("prose"), g.Text(c.GetDescription()+" ")), labels("tag", c.GetTags()), labels("term", c.GetTerms())))
	}))
}

func (v *datasetView) versions() g.Node {
	return section("versions", "Schema versions", []string{"Version", "Change", "Since", "Contract|wide", "Reported by|wide fill"}, g.Map(v.entry.GetVersions(), func(x *v1.CatalogVersion) g.Node {
		number := strconv.Itoa(int(x.GetVersion()))
		class := map[string]string{"breaking": "failed", "compatible": "succeeded"}[x.GetVerdict()]
		return h.Tr(rowHead(textLink(link("/ui/lineage", "dataset", v.name, "version", number), number)),
			cell("", badge(cmp.Or(x.GetVerdict(), "first"), class)), cell("", timestamp(x.GetTime())), cell("wide", orDash(truncate(x.GetContract(), 40))), cell("text wide", g.Text(x.GetOrigin())))
	}))
}
