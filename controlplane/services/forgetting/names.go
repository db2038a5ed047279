package forgetting

import (
	"context"
	"maps"
	"slices"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/metastore"
	"github.com/runink/runink/controlplane/services/catalog"
)

// Names, views and the code of schedules are never changed, because other users' pipelines would then fail or compute something else.

// isNamedIn reports whether one of the texts has a value that is too long to be there by chance.
func (s *subject) isNamedIn(texts ...string) bool {
	return slices.ContainsFunc(texts, func(text string) bool { return mentions(s.inNames, text) })
}

func (w *sweep) reportNames(ctx context.Context) error {
	v, err := w.h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return err
	}
	tables, err := metastore.List(v, w.record.Herd)
	for i := 0; i < len(tables) && err == nil; i++ {
		err = w.reportTable(v, &tables[i])
	}
	if err != nil {
		return err
	}
	uris, err := catalog.URIs(v, w.record.Herd)
	for i := 0; i < len(uris) && err == nil; i++ {
		if w.isNamedIn(uris[i]) {
			err = w.reportRemaining("", uris[i], "the dataset is named after the value; remove its entry with `runink catalog delete`")
		}
	}
	return err
}

func (w *sweep) reportTable(v barn.View, t *metastore.Table) error {
	history, err := t.History(v)
	if err != nil {
		return err
	}
	texts := []string{t.Table}
	if d := t.Definition; d != nil {
		texts = slices.AppendSeq(append(texts, d.Query, d.URI), maps.Values(d.Options))
	}
	for _, e := range append(history, metastore.Entry{Schema: t.Schema}) {
		for _, f := range e.Schema.Fields {
			texts = append(texts, f.Name, f.Stored)
		}
	}
	if !w.isNamedIn(texts...) {
		return nil
	}
	return w.reportRemaining("", "table "+t.Table, "its definition or the name of a column has the value; drop it with `runink table drop`, and create it without the value")
}
