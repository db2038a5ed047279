package worker

import (
	"bytes"
	"path/filepath"
	"slices"
	"time"

	"github.com/runink/runink/internal/data/table"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/engine/files"
)

func (q *query) needsOf(p *plan.Plan, params map[string]string) (Needs, error) {
	needs := Needs{Files: map[string][]int{}}
	env, err := engine.NewEnv(p, params, nil)
	if err != nil {
		return needs, err
	}
	for i := range p.Blocks {
		b := &p.Blocks[i]
		if b.Kind == plan.KindSource && b.Connector != nil {
			needs.External, err = q.externalTableAt(b.URI)
			return needs, err
		}
		t := q.find(b.ManagedTable())
		if b.Kind != plan.KindSource || t == nil {
			continue
		}
		isNeeded, indexes := files.TimeFilter(p, env, b, t.PartitionColumn), needs.Files[t.Name]
		for k, e := range t.Extents {
			if isNeeded(time.Unix(e.From, 0).UTC(), time.Unix(e.To, 0).UTC()) {
				indexes = append(indexes, k)
			}
		}
		slices.Sort(indexes)
		needs.Files[t.Name] = slices.Compact(indexes)
	}
	return needs, nil
}

func (q *query) externalTableAt(uri string) (name string, _ error) {
	for _, t := range q.Request.Tables {
		if info, err := t.info(); err != nil || info.Definition.Kind() == table.KindExternal && info.Definition.URI == uri {
			return t.Name, err
		}
	}
	return uri, nil
}

// inputs returns a pattern for the files of each source. It is relative, because the directory's path may contain wildcards.
func (q *query) inputs(p *plan.Plan, needs Needs) (map[string]string, error) {
	for _, name := range p.ManagedTables(plan.KindSource) {
		var err error
		if t := q.find(name); t == nil {
			err = q.writeRelation(name)
		} else if len(t.Extents) > 0 && len(needs.Files[name]) == 0 {
			err = q.writeWithoutRows(t)
		}
		if err != nil {
			return nil, err
		}
	}
	inputs := map[string]string{}
	for _, b := range p.Blocks {
		if b.Kind != plan.KindSource {
			continue
		}
		if b.ManagedTable() == "" {
			return nil, errs.E(errs.Internal, "", "the source %s is not a table", b.Name)
		}
		inputs[b.Name] = filepath.Join(filepath.Base(q.FilesDir(b.ManagedTable())), "*.parquet")
	}
	return inputs, nil
}

// writeWithoutRows stands in for the files of a table, because a source needs at least one.
func (q *query) writeWithoutRows(t *Table) error {
	info, err := t.info()
	if err != nil {
		return err
	}
	var file bytes.Buffer
	if err := compile.WriteEmptyFile(&file, info.Schema); err != nil {
		return err
	}
	return q.writeOnlyFile(t.Name, file.Bytes())
}
