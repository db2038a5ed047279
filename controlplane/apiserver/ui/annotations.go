package ui

import (
	"cmp"
	"encoding/json"
	"net/http"
	"slices"
	"strconv"
	"strings"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
)

// listAnnotations shows the annotations of a run or a dataset, or all annotations that the user may see.
func (p *Pages) listAnnotations(w http.ResponseWriter, r *http.Request, s *session) error {
	view, f := viewURLOf(r), s.frame("Annotations")
	filter := &v1.AnnotationFilter{Run: view.Get("run"), AnnotationType: view.Get("type"), SourceModel: view.Get("model"), AnnotatedDataRef: &v1.AnnotatedData{Dataset: view.Get("dataset")}}
	if text := view.Get("below"); text != "" {
		below, err := strconv.ParseFloat(text, 64)
		if err != nil {
			return errs.E(errs.Invalid, "", "invalid confidence %q", text).WithHint("enter a number from 0 to 1, such as 0.8")
		}
		filter.BelowConfidence = &below
	}
	list, err := p.annotations.List(s.ctx, &v1.ListAnnotationsRequest{Herd: view.Get("herd"), Filter: filter, PageSize: pageSize, PageToken: view.Get("after")})
	if err != nil {
		return err
	}
	content := mutedText("No matching annotations. A run's annotations appear after the run has succeeded.")
	if len(list.GetAnnotations()) > 0 || list.GetNextPageToken() != "" {
		content = annotationTable(list.GetAnnotations())
	}
	p.show(w, http.StatusOK, f, g.If(filter.Run != "", runBreadcrumbs(filter.Run, g.Text("Annotations"))), h.H1(g.Text("Annotations")),
		view.filter(view.field("Run", "run"), view.field("Dataset", "dataset"), view.field("Type", "type"), view.field("Model", "model"), view.field("Confidence below", "below"),
			f.herdFilter(view.Get("herd"))),
		content, view.pagination(list.GetNextPageToken()))
	return nil
}

// annotationsSection renders the section of a dataset's page that lists its newest annotations. It shows errors
// inline, because the annotation store can be unavailable while the rest of the page still works.
func (p *Pages) annotationsSection(s *session, name string, d *v1.CatalogDataset) g.Node {
	herd, uri, _ := strings.Cut(name, "/")
	// Annotations refer to a dataset by the URI that the pipeline used, which may differ from the URI in the
	// catalog. If no writer or reader used the catalog's URI, search for the first URI that one of them did use.
	users := slices.Concat(d.GetWriters(), d.GetReaders())
	if !slices.ContainsFunc(users, func(u *v1.CatalogUser) bool { return u.GetUri() == uri }) {
		if i := slices.IndexFunc(users, func(u *v1.CatalogUser) bool { return u.GetUri() != "" }); i >= 0 {
			uri = users[i].GetUri()
		}
	}
	list, err := p.annotations.List(s.ctx, &v1.ListAnnotationsRequest{
		Herd: herd, Filter: &v1.AnnotationFilter{AnnotatedDataRef: &v1.AnnotatedData{Dataset: uri}}, PageSize: maxResults,
	})
	var content g.Node
	switch {
	case err != nil:
		content = h.Div(h.Class("note failed"), problemDetails(problemOf(err)))
	case len(list.GetAnnotations()) == 0 && list.GetNextPageToken() == "":
		return nil
	default:
		content = g.Group{annotationTable(list.GetAnnotations()), h.P(textLink(link("/ui/annotations", "herd", herd, "dataset", uri), "All annotations"))}
	}
	return h.Section(h.ID("annotations"), h.H2(g.Text("Annotations")), content)
}

// annotationValue renders a JSON string as plain text, and any other value as JSON.
func annotationValue(value string) g.Node {
	var text string
	if strings.HasPrefix(value, `"`) && json.Unmarshal([]byte(value), &text) == nil {
		return g.Text(truncate(text, 500))
	}
	return h.Code(g.Text(truncate(value, 500)))
}

func annotationTable(list []*v1.Annotation) g.Node {
	return table([]string{"About", "Type", "Value|fill", "Confidence|number", "Made by|wide", "Time|wide"}, g.Map(list, func(a *v1.Annotation) g.Node {
		ref, confidence := a.GetAnnotatedDataRef(), ""
		if a.ConfidenceScore != nil {
			confidence = strconv.FormatFloat(a.GetConfidenceScore(), 'f', 3, 64)
		}
		detail := func(text string, more ...g.Node) g.Node {
			return g.If(text != "", h.Div(h.Class("subtext"), g.Text(text), g.Group(more)))
		}
		return h.Tr(
			cell("text", g.Text(strings.Join(strings.Fields(ref.GetKind()+" "+ref.GetRecord()+" "+ref.GetColumn()), " ")),
				g.If(ref.GetDataset() != "", h.Div(h.Class("subtext"), textLink(datasetURL(a.GetHerd()+"/"+ref.GetDataset(), ""), ref.GetDataset())))),
			cell("", g.Text(a.GetAnnotationType())),
			cell("text", annotationValue(a.GetAnnotationValue()), g.If(a.GetSourceModel() != "", g.Group{g.Text(" "), badge("model-labelled", "running")})),
			cell("number", orDash(confidence), detail(a.GetConfidenceOrigin())),
			cell("text wide", g.Text(cmp.Or(a.GetSourceModel(), a.GetAuthor(), "step "+a.GetStep())),
				g.If(a.GetPromptReference() != "", detail("prompt "+truncate(a.GetPromptReference(), 20), h.Title(a.GetPromptReference())))),
			cell("wide", timestamp(a.GetTimestamp()), g.If(a.GetRun() != "", h.Div(h.A(h.Class("id"), h.Href(runURL(a.GetRun())), g.Text(a.GetRun()))))))
	}))
}
