package forgetting

import (
	"context"
	"maps"
	"slices"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/metastore"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/services/catalog"
	"github.com/runink/runink/controlplane/services/schedules"
	"github.com/runink/runink/internal/errs"
)

// Names, views and schedules are never changed, because other users' pipelines would then fail or compute something else.

// isNamedIn reports whether one of the texts has a value that is too long to be there by chance.
func (s *subject) isNamedIn(texts ...string) bool {
	return slices.ContainsFunc(texts, func(text string) bool { return mentions(s.inNames, text) })
}

func (w *sweep) reportSchedules(ctx context.Context) error {
	all, err := schedules.List(w.start, w.record.Herd)
	if err != nil {
		return err
	}
	for _, s := range all {
		failure := errs.Wrap("schedule "+s.Name, w.reportSchedule(ctx, &s.Definition))
		if err := w.reportFailure(ctx, "", failure, "repeat the command, or remove the schedule"); err != nil {
			return err
		}
	}
	return nil
}

func (w *sweep) reportSchedule(ctx context.Context, d *schedules.Definition) error {
	nextStep := "deploy schedule " + d.Name + " again without the value, and repeat the command"
	b, err := w.searchBundle(ctx, d.Bundle)
	if err != nil {
		return err
	}
	if b.mustReport || b.hasName || w.isNamedIn(slices.Collect(maps.Values(d.Params))...) {
		if err := w.reportRemaining("", "schedule "+d.Name, "its code or a parameter has the value; "+nextStep); err != nil {
			return err
		}
	}
	spec := &model.Spec{Herd: d.Herd, Name: d.Name, BundleDigest: d.Bundle, Params: d.Params}
	for _, in := range d.Inputs {
		spec.Inputs = append(spec.Inputs, model.Input(in))
	}
	if len(spec.Inputs) == 0 {
		return nil
	}
	p, err := w.runs.MarkedPlan(ctx, w.start, spec)
	for i := 0; i < len(spec.Inputs) && err == nil; i++ {
		err = w.reportInput(ctx, p, "", spec.Inputs[i], nextStep)
	}
	return err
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
