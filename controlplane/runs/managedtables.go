package runs

import (
	"errors"
	"slices"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/metastore"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/data/table"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
)

// tableWrites returns the sinks of a run that write managed tables. built is the plan that its slices obey, and marked has the
// marks that are known now.
func tableWrites(spec *model.Spec, built, marked *plan.Plan) (writes []metastore.Write) {
	for i := range built.Blocks {
		if b := &built.Blocks[i]; b.Kind == plan.KindSink && b.ManagedTable() != "" {
			schema := table.SchemaOf(marked, b, built.MaskedColumns(b, spec.Mask))
			writes = append(writes, metastore.Write{Block: b.Name, Table: b.ManagedTable(), Appends: b.Appends, Schema: schema, Rewrites: table.Rewrites(built, b)})
		}
	}
	return writes
}

// checkTables rejects a submission that its tables would refuse now. A run with dependencies is not checked, because they may
// create or change the tables.
func checkTables(r barn.Reader, spec *model.Spec, p *plan.Plan, opts submitOptions) (warnings []string, _ error) {
	if len(spec.Dependencies) > 0 {
		return nil, nil
	}
	if _, _, err := metastore.Resolve(r, spec); err != nil && !(opts.mayLackTables && errors.Is(err, errs.NotFound)) {
		return nil, err
	}
	for _, w := range tableWrites(spec, p, p) {
		more, err := w.Check(r, spec.Herd)
		if err != nil {
			return nil, errs.Wrap("sink "+w.Block, err)
		}
		warnings = append(warnings, more...)
	}
	return warnings, nil
}

// addTableMarks adds the marks of the tables that a plan reads. Unlike the catalog's, they never lag behind a commit or expire.
func addTableMarks(r barn.Reader, herd string, p *plan.Plan, marks plan.Marks) error {
	for i := range p.Blocks {
		b := &p.Blocks[i]
		if b.Kind != plan.KindSource || b.ManagedTable() == "" {
			continue
		}
		t, exists, err := metastore.Find(r, metastore.Name{Herd: herd, Table: b.ManagedTable()})
		if err != nil {
			return err
		}
		schema := t.Schema
		if exists && t.CheckVersion(b.TableVersion) == nil {
			content, err := metastore.ContentOf(r, t.Name, b.TableVersion)
			if err != nil {
				return err
			}
			schema = content.Schema.WithMarks(t.Schema.Marks())
		}
		if columns := schema.Marks(); len(columns) > 0 {
			marks[b.Name] = append(marks[b.Name], columns...)
		}
	}
	return nil
}

// tableInputs returns the inputs of a slice's sources that read managed tables.
func tableInputs(r barn.Reader, spec *model.Spec, sl *model.SliceSpec) (inputs []*apiv1.InputFile, _ error) {
	if _, isLive := r.Get(model.LivePrefix + spec.ID); !isLive {
		return nil, nil // The slice is only being stopped, and its tables may be gone.
	}
	for _, read := range spec.TableReads {
		if !slices.Contains(sl.Sources, read.Block) {
			continue
		}
		content, err := metastore.ContentOf(r, metastore.Name{Herd: spec.Herd, Table: read.Table}, read.Version)
		if err != nil {
			return nil, err
		}
		in := &apiv1.InputFile{Block: read.Block, Uri: read.URI(), Size: content.Size.Bytes}
		for _, f := range content.Files {
			in.Files = append(in.Files, &apiv1.InputFile{Digest: f.Digest, Size: f.Bytes})
		}
		inputs = append(inputs, in)
	}
	return inputs, nil
}

// readsTableFile reports whether a blob belongs to a table that a slice reads.
func readsTableFile(r barn.Reader, spec *model.Spec, sl *model.SliceSpec, digest string) bool {
	return slices.ContainsFunc(spec.TableReads, func(read model.TableRead) bool {
		return slices.Contains(sl.Sources, read.Block) && metastore.Name{Herd: spec.Herd, Table: read.Table}.HasFile(r, digest)
	})
}
