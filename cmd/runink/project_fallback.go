package main

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/runink/runink/internal/data/table"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile"
)

// A target's fallback is a herd whose tables `runink run DIR` reads where the target's own herd has none. Schedules have no
// fallback, because they cannot read another herd's tables.

// withFallback is a catalog that finds the missing tables in another herd.
type withFallback struct {
	compile.TableCatalog
	herd string // may be empty
}

func (t withFallback) Find(ctx context.Context, herd, name string, version int) (table.Info, error) {
	info, err := t.TableCatalog.Find(ctx, herd, name, version)
	if named, _ := plan.SplitHerd(name, ""); !errors.Is(err, errs.NotFound) || t.herd == "" || named != "" {
		return info, err
	}
	if other, otherErr := t.TableCatalog.Find(ctx, herd, plan.InHerd(t.herd, name), version); !errors.Is(otherErr, errs.NotFound) {
		return other, otherErr
	}
	return info, err
}

// useFallback redirects the sources whose tables neither exist nor are written by an earlier pipeline of this command.
func (r *clusterRunner) useFallback(p *plan.Plan) error {
	if r.fallback == "" {
		return nil
	}
	existing, err := r.tables.Names(r.c.Context(), r.flags.herd)
	if err != nil {
		return err
	}
	for _, name := range append(slices.Sorted(maps.Keys(p.Definitions)), p.ManagedTables(plan.KindSource)...) {
		if named, _ := plan.SplitHerd(name, ""); named != "" || name == plan.AnnotationsTable || r.isWritten[name] || slices.Contains(existing, name) {
			continue
		}
		eprintf(r.c, "%s reads table %s from herd %s\n", p.Name, name, r.fallback)
		if digest, isDefined := p.Definitions[name]; isDefined {
			delete(p.Definitions, name)
			p.Definitions[plan.InHerd(r.fallback, name)] = digest
		}
		for i := range p.Blocks {
			if b := &p.Blocks[i]; b.Kind == plan.KindSource && b.ManagedTable() == name {
				b.URI = plan.TableScheme + plan.InHerd(r.fallback, name)
			}
		}
	}
	return nil
}
