package forgetting

import (
	"context"
	"slices"
	"strings"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/metastore"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/services/annotations"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicesx"
)

// checkColumns rejects a column name that does not exist anywhere in the herd. With a misspelt name, the person's
// rows would stay in place and the request would still be recorded as complete.
func (w *sweep) checkColumns(ctx context.Context) error {
	if len(w.columns) == 0 {
		return nil
	}
	v, err := w.h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return err
	}
	unknown, seen := slices.Clone(w.columns), map[string]bool{}
	tables, err := metastore.List(v, w.record.Herd)
	if err != nil {
		return err
	}
	for _, t := range tables { // Tables outlive their runs.
		unknown = slices.DeleteFunc(unknown, func(column string) bool { return plan.FieldIndex(t.Schema.Fields, column) >= 0 })
	}
	for _, id := range runIDs(v) {
		spec, _, err := model.ReadRun(v, op, id)
		if err == nil && (spec.Herd != w.record.Herd || spec.Program != nil || seen[spec.BundleDigest]) {
			continue
		}
		var p *plan.Plan
		if err == nil {
			p, err = w.runs.Plan(ctx, spec.BundleDigest)
		}
		if err != nil { // The run cannot be read, so it may have the column. Accept the column names; the sweep will report the read error.
			return ctx.Err()
		}
		seen[spec.BundleDigest] = true
		for _, schema := range p.Schemas {
			for _, f := range schema.Fields {
				unknown = slices.DeleteFunc(unknown, func(column string) bool { return column == f.Name })
			}
		}
		if len(unknown) == 0 {
			return nil
		}
	}
	if len(seen)+len(tables) == 0 {
		// The herd has no runs to check the names against, so accept them. Annotations and cached answers may still
		// exist, because they outlive their runs, but their columns are not recorded anywhere.
		return nil
	}
	err = barn.Each(v, model.StreamKey(model.StreamPrefix, w.record.Herd, ""), func(_ string, s model.Stream) error {
		for _, state := range s.States { // Checkpoints also outlive their runs.
			unknown = slices.DeleteFunc(unknown, state.HasColumn)
		}
		return nil
	})
	if err != nil {
		return err
	}
	for _, column := range unknown {
		keys := slicesx.Filter(w.Keys, func(key string) bool { return strings.HasPrefix(key, column+"=") })
		if n, err := annotations.Forget(ctx, w.h, w.record.Herd, &annotations.Subject{Keys: keys}, true); err != nil {
			return errs.Wrap(op, err)
		} else if n == 0 {
			return errs.E(errs.NotFound, op, "no run in herd %s has a column %.80q, and no annotation has the value in that column", w.record.Herd, column).
				WithField("columns").WithHint("nothing was deleted; check the spelling and case of the column with `runink catalog get`")
		}
	}
	return nil
}
