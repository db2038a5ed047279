package compile

import (
	"fmt"

	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/format/formats"
	"github.com/runink/runink/pipeline/infer"
)

// keepReleasedShapes gives a source the shapes of language 0.4, and sets its SubscriptWarnings.
func (s *scenario) keepReleasedShapes(b *graph.Block, t *infer.Table, accept func(infer.Alternative) bool) {
	t.KeepReleasedShapes(s.hasQuery && s.Stream != nil)
	if s.Stream != nil {
		t.KeepSpansAsText()
	}
	if !s.hasQuery {
		return
	}
	b.SubscriptWarnings = map[string]string{}
	t.OfferShapes(func(a infer.Alternative) bool {
		if !accept(a) {
			return false
		}
		b.SubscriptWarnings[a.Field.Name] = a.Correction
		return true
	})
	for _, f := range t.Fields {
		if t.IsGuessedJSON(&f) {
			b.SubscriptWarnings[f.Name] = fmt.Sprintf("column %q is JSON, whose arrays count from 0, but language 0.5 reads them as lists, which count from 1", f.Name)
		}
	}
}

// shapeForQuery implements logical.Table.SampledShape. Where streams meet, language 0.4 takes the members of JSON from the
// first. Merging would turn a member into JSON if its types differ, which breaks queries and their checkpoints.
func (s *scenario) shapeForQuery(b *graph.Block, field string) string {
	source, name := b.SourceOfColumn(field)
	if s.Language.KeepsDeclaredTypes || source == nil || source.OutSchema == nil {
		return b.SampledShape(field)
	}
	column, f := source.OutSchema.Field(name), formats.Find(source.Format)
	wasSampled := source.SampledShapes[name] != "" && (f == nil || f.Columns == nil) // Release 0.4 did not sample typed files.
	if column == nil || column.Type != "json" || !wasSampled && s.Stream == nil {
		return b.SampledShape(field)
	}
	return source.SampledShapes[name]
}

// subscriptWarning implements logical.Table.SubscriptWarning.
func (s *scenario) subscriptWarning(b *graph.Block, field string, isList bool) string {
	source, name := b.SourceOfColumn(field)
	switch {
	case s.Language.KeepsDeclaredTypes || isList != (s.shapeForQuery(b, field) != ""):
		return ""
	case source != nil:
		return source.SubscriptWarnings[name]
	case isList:
		return fmt.Sprintf("the lists in column %q count from 1, but from 0 in release 0.4", field)
	}
	return ""
}
