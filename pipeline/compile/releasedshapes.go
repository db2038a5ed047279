package compile

import (
	"fmt"

	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/infer"
)

// keepReleasedShapes gives a source the shapes of language 0.4, and sets its SubscriptWarnings.
func (s *scenario) keepReleasedShapes(b *graph.Block, t *infer.Table, accept func(infer.Alternative) bool) {
	t.KeepReleasedShapes(s.hasQuery && s.Stream != nil)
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

// subscriptWarning implements logical.Table.SubscriptWarning.
func (s *scenario) subscriptWarning(b *graph.Block, field string, isList bool) string {
	source, name := b.SourceOfColumn(field)
	switch {
	case s.Language.KeepsDeclaredTypes || isList != (b.SampledShape(field) != ""):
		return ""
	case source != nil:
		return source.SubscriptWarnings[name]
	case isList:
		return fmt.Sprintf("the lists in column %q count from 1, but from 0 in release 0.4", field)
	}
	return ""
}
