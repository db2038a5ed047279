package ui

import (
	"crypto/rand"
	"net/http"
	"net/url"
	"slices"
	"strings"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slicesx"
)

func editURL(name string) string { return link("/ui/datasets/edit", "dataset", name) }

// datasetForm holds each field twice: as the user typed it, and under the prefix "was." as the page first showed it.
// Only changed fields are sent, so two users who edit different fields at the same time do not overwrite each
// other's changes.
type datasetForm struct {
	url.Values
	name string
}

func (p *Pages) mayEdit(s *session, name string) (*v1.CanIResponse, error) {
	herd, _, _ := strings.Cut(name, "/")
	return p.identity.CanI(s.ctx, &v1.CanIRequest{Method: "CatalogService/Set", Herd: herd})
}

// showEditForm shows the form for editing a dataset. It returns an error if the user may not edit the dataset.
func (p *Pages) showEditForm(w http.ResponseWriter, r *http.Request, s *session) error {
	f := datasetForm{url.Values{"request": {"web-page-" + rand.Text()}}, r.URL.Query().Get("dataset")}
	d, err := p.catalog.Get(s.ctx, &v1.GetCatalogRequest{Name: f.name})
	if err != nil {
		return err
	}
	if can, err := p.mayEdit(s, f.name); err != nil {
		return err
	} else if !can.GetAllowed() {
		return errs.E(errs.Denied, "", "%s", can.GetReason()).WithHint("ask an admin of the herd for the runner role")
	}
	f.setInitial("owner", d.GetOwner())
	f.setInitial("deprecated", d.GetDeprecated())
	f.setInitialMetadata("", d.GetDescription(), d.GetTags(), d.GetTerms())
	for _, c := range d.GetColumns() {
		f.Add("column", c.GetName())
		f.setInitialMetadata(c.GetName(), c.GetDescription(), c.GetTags(), c.GetTerms())
	}
	p.show(w, http.StatusOK, s.frame("Edit "+datasetURI(f.name)), f.html(nil))
	return nil
}

func (f datasetForm) setInitial(field, value string) {
	f.Set(field, value)
	f.Set("was."+field, value)
}

func (f datasetForm) setInitialMetadata(column, description string, tags, terms []string) {
	f.setInitial("description."+column, description)
	f.setInitial("tags."+column, strings.Join(tags, ", "))
	f.setInitial("terms."+column, strings.Join(terms, ", "))
}

// saveEdit saves the changed fields. If the change is rejected, it shows the form again with the submitted values.
func (p *Pages) saveEdit(w http.ResponseWriter, r *http.Request, s *session) error {
	f := datasetForm{r.PostForm, r.URL.Query().Get("dataset")}
	req := &v1.SetCatalogRequest{RequestId: f.Get("request"), Name: f.name, Owner: f.changed("owner"), Deprecated: f.changed("deprecated")}
	for _, column := range append([]string{""}, f.Values["column"]...) {
		e := &v1.CatalogEdit{Column: column, Description: f.changed("description." + column)}
		e.AddTags, e.RemoveTags = f.changedLabels("tags." + column)
		e.AddTerms, e.RemoveTerms = f.changedLabels("terms." + column)
		if e.Description != nil || len(e.AddTags)+len(e.RemoveTags)+len(e.AddTerms)+len(e.RemoveTerms) > 0 {
			req.Edits = append(req.Edits, e)
		}
	}
	_, err := p.catalog.Set(s.ctx, req)
	switch errs.KindOf(err) {
	case errs.Unauthenticated, errs.Denied:
		return err
	}
	if err == nil {
		http.Redirect(w, r, datasetURL(f.name, ""), http.StatusSeeOther)
		return nil
	}
	// The next attempt gets a new request ID; if this edit did take effect, applying it twice is harmless.
	f.Set("request", "web-page-"+rand.Text())
	p.show(w, statusOf(err), s.frame("Edit "+datasetURI(f.name)), f.html(problemOf(err)))
	return nil
}

func (f datasetForm) changed(field string) *string {
	if text := unixLines(f.Get(field)); text != unixLines(f.Get("was."+field)) {
		return &text
	}
	return nil
}

func (f datasetForm) changedLabels(field string) (add, remove []string) {
	list := func(text string) (names []string) {
		for name := range strings.SplitSeq(text, ",") {
			if name = strings.TrimSpace(name); name != "" {
				names = append(names, name)
			}
		}
		return names
	}
	without := func(a, b []string) []string {
		return slicesx.Without(a, func(s string) bool { return slices.Contains(b, s) })
	}
	current, initial := list(f.Get(field)), list(f.Get("was."+field))
	return without(current, initial), without(initial, current)
}

func (f datasetForm) html(rejection *problem) g.Node {
	hidden := func(name, value string) g.Node { return h.Input(h.Type("hidden"), h.Name(name), h.Value(value)) }
	textInput := func(field string, more ...g.Node) g.Node {
		return g.Group{h.Input(h.Name(field), h.Value(f.Get(field)), h.AutoComplete("off"), g.Group(more)), hidden("was."+field, f.Get("was."+field))}
	}
	textArea := func(field, rows string, more ...g.Node) g.Node {
		// The content gets a leading newline, because browsers drop the first line break in a textarea.
		return g.Group{h.Textarea(h.Name(field), h.Rows(rows), g.Group(more), g.Text("\n"+f.Get(field))), hidden("was."+field, f.Get("was."+field))}
	}
	return g.Group{
		datasetBreadcrumbs(f.name, g.Text("Edit")), h.H1(g.Text("Edit " + datasetURI(f.name))),
		rejectionNote(rejection),
		h.Form(h.Class("edit"), h.Method("post"), h.Action(editURL(f.name)), hidden("request", f.Get("request")),
			h.Div(h.Class("fields"),
				h.Label(g.Text("Owner\n"), textInput("owner")),
				h.Label(g.Text("Description\n"), textArea("description.", "4")),
				h.Label(g.Text("Tags, separated by commas\n"), textInput("tags.")),
				h.Label(g.Text("Glossary terms, separated by commas\n"), textInput("terms.")),
				h.Label(g.Text("Deprecation notice: why the dataset should not be used, and what to use instead\n"), textArea("deprecated", "2"))),
			g.If(f.Has("column"), table([]string{"Column", "Description|fill", "Tags", "Terms"}, g.Map(f.Values["column"], func(c string) g.Node {
				return h.Tr(rowHead(g.Text(c), hidden("column", c)), cell("", textArea("description."+c, "1", h.Aria("label", "Description of "+c))),
					cell("", textInput("tags."+c, h.Aria("label", "Tags of "+c))), cell("", textInput("terms."+c, h.Aria("label", "Terms of "+c))))
			}))),
			h.P(h.Button(h.Class("main"), g.Text("Save")), g.Text(" "), buttonLink(datasetURL(f.name, ""), "Back"))),
	}
}
