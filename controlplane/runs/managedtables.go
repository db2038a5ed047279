package runs

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/metastore"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/data/table"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
)

// tableWrites returns the sinks of a run that write managed tables. built is the plan that its slices obey, and marked has the
// marks that are known now.
func tableWrites(spec *model.Spec, built, marked *plan.Plan) (writes []metastore.Write, err error) {
	for i := range built.Blocks {
		b := &built.Blocks[i]
		if b.Kind != plan.KindSink || b.ManagedTable() == "" {
			continue
		}
		masked := built.MaskedColumns(b, spec.Mask)
		w := metastore.Write{
			Block: b.Name, Table: b.ManagedTable(), Appends: b.Appends, Schema: table.SchemaOf(marked, b, masked),
			Rewrites: table.Rewrites(built, b), Layout: table.LayoutOf(built, b), Origins: metastore.OriginsIn(built, b, masked),
		}
		if b.Range != nil {
			w.Partition = &metastore.Partition{Name: spec.Params[plan.ParamPartition]}
			if w.Partition.From, w.Partition.To, err = b.Range.Bounds(spec.Params); err != nil {
				return nil, errs.WrapAs(errs.Invalid, "sink "+b.Name, err)
			}
		}
		writes = append(writes, w)
	}
	return writes, nil
}

// checkTables rejects a submission that its tables would refuse now. A run with dependencies is not checked, because they may
// create or change the tables.
func checkTables(r barn.Reader, spec *model.Spec, p *plan.Plan, opts submitOptions) (warnings []string, _ error) {
	if err := cmp.Or(checkMaskedRewrites(spec, p), metastore.CheckDefinitions(r, spec.Herd, p.Definitions)); err != nil || len(spec.Dependencies) > 0 {
		return nil, err
	}
	if _, _, err := metastore.Resolve(r, spec); err != nil && !(opts.mayLackTables && errors.Is(err, errs.NotFound)) {
		return nil, err
	}
	writes, err := tableWrites(spec, p, p)
	if err != nil {
		return nil, err
	}
	for _, w := range writes {
		more, err := w.Check(r, spec.Herd)
		if err != nil {
			return nil, errs.Wrap("sink "+w.Block, err)
		}
		warnings = append(warnings, more...)
	}
	more, err := warnOfPartitionedSources(r, spec, p, opts.mayLackTables)
	return append(warnings, more...), err
}

// warnOfPartitionedSources tells a partitioned run that its input is incomplete, and a schedule that it repeats all its work.
func warnOfPartitionedSources(r barn.Reader, spec *model.Spec, p *plan.Plan, isSchedule bool) (warnings []string, _ error) {
	for i := range p.Blocks {
		b := &p.Blocks[i]
		if p.Partitioned == nil || b.Kind != plan.KindSource || b.ManagedTable() == "" || b.TableVersion != 0 {
			continue
		}
		t, _, err := metastore.Find(r, metastore.NameIn(spec.Herd, b.ManagedTable()))
		switch {
		case err != nil:
			return nil, err
		case t.Layout == nil:
		case isSchedule && p.PartitionInputs.ReachIn(t.Table, t.Layout.Column).After == plan.UnlimitedReach:
			warnings = append(warnings, "each run may read all later partitions of table "+t.Table+", so each new one makes all earlier runs repeat; compare "+t.Layout.Column+" itself with the bounds of the partition")
		case !isSchedule && b.Range != nil:
			missing, err := t.FirstMissing(r, spec.Params)
			if err != nil {
				return nil, err
			}
			if missing != "" {
				warnings = append(warnings, "table "+t.Table+" lacks partition "+missing+", so the run reads only a part of its interval")
			}
		}
	}
	return slices.Compact(warnings), nil
}

// checkOtherHerds refuses a plan that reads the tables of a herd in which its submitter could not run it.
func (m *Manager) checkOtherHerds(r barn.Reader, herd string, p *plan.Plan, opts submitOptions) error {
	const op = "submit run"
	for _, source := range append(p.ManagedTables(plan.KindSource), slices.Sorted(maps.Keys(p.Definitions))...) {
		n, masks := metastore.NameIn(herd, source), m.cfg.Directory.Masks
		switch {
		case n.Table == source:
		case n.Herd == herd && slices.Contains(p.ManagedTables(plan.KindSink), n.Table): // table.Rewrites would miss it.
			return errs.E(errs.Invalid, op, "the pipeline reads and writes table %s under two names", n.Table).WithHint("remove the herd from the name")
		case n.Herd == herd:
		case opts.mayRunIn == nil:
			return errs.E(errs.Denied, op, "a schedule cannot read the tables of another herd, such as %s", source).WithHint("deploy the pipeline in herd %s", n.Herd)
		case !opts.mayRunIn(n.Herd):
			return errs.E(errs.Denied, op, "reading table %s requires the runner role in herd %s", source, n.Herd).WithHint("an API key has a role in only one herd, so log in as a user")
		case masks != nil && masks(r, n.Herd) && !masks(r, herd):
			return errs.E(errs.Denied, op, "herd %s masks personal data in all sinks, but herd %s does not", n.Herd, herd).WithHint("ask an admin to run `runink herd mask %s on`", herd)
		}
	}
	return nil
}

// checkMaskedRewrites keeps a herd's setting from replacing the only copy of a table's values with their masks.
func checkMaskedRewrites(spec *model.Spec, p *plan.Plan) error {
	for i := range p.Blocks {
		b := &p.Blocks[i]
		masked := p.MaskedColumns(b, spec.Mask)
		if b.ManagedTable() != "" && len(masked) > 0 && !b.Mask && table.Rewrites(p, b) {
			return errs.E(errs.Invalid, "submit run", "herd %s masks personal data, so rewriting table %s would replace the values of %s with their masks",
				spec.Herd, b.ManagedTable(), strings.Join(masked, ", ")).WithHint("if that is intended, set mask=true on the sink, or --out-key mask=true")
		}
	}
	return nil
}

// addTableMarks adds the marks of the tables that a run reads or writes, depending on kind.
// Unlike the catalog's, they never lag behind a commit or expire.
func addTableMarks(r barn.Reader, spec *model.Spec, p *plan.Plan, kind plan.BlockKind, marks plan.Marks) error {
	for i := range p.Blocks {
		b := &p.Blocks[i]
		if b.Kind != kind || b.ManagedTable() == "" {
			continue
		}
		version := b.TableVersion
		if i := slices.IndexFunc(spec.TableReads, func(read model.TableRead) bool { return read.Block == b.Name }); i >= 0 {
			version = spec.TableReads[i].Version
		}
		stored, err := metastore.Marks(r, metastore.NameIn(spec.Herd, b.ManagedTable()), version)
		if err != nil {
			return err
		}
		schema, _ := p.SchemaOf(b)
		if columns := (table.Schema{Fields: schema.Fields}).WithMarks(stored).Marks(); len(columns) > 0 {
			marks[b.Name] = append(marks[b.Name], columns...)
		}
	}
	return nil
}

// TableFiles returns the files that a source of a run reads from its managed table.
//
// Errors: Denied unless the node has a slice with that source, and the run is unfinished.
func (m *Manager) TableFiles(r barn.Reader, node, run, block string) ([]metastore.File, error) {
	denied := errs.E(errs.Denied, "list the files of a table", "node %s has no slice of run %.40q with the source %.80q", node, run, block)
	placed, err := placedOn(r, node, run)
	if _, isLive := r.Get(model.LivePrefix + run); err != nil || !isLive {
		return nil, cmp.Or(err, error(denied))
	}
	spec, err := m.tables.Spec(r, run)
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(spec.TableReads, func(read model.TableRead) bool { return read.Block == block })
	hasSource := func(name string) bool {
		return spec.Slice(name) != nil && slices.Contains(spec.Slice(name).Sources, block)
	}
	if i < 0 || !slices.ContainsFunc(placed, hasSource) {
		return nil, denied
	}
	read := spec.TableReads[i]
	if read.IsAbsent() {
		return nil, nil
	}
	t, err := metastore.Read(r, metastore.NameIn(spec.Herd, read.Table))
	if err != nil {
		return nil, err
	}
	within, err := metastore.IntervalOf(read, spec.Params)
	if err != nil {
		return nil, err
	}
	return t.Files(r, read.Version, within)
}

// readsTableFile reports whether a blob belongs to a table that a slice reads.
func readsTableFile(r barn.Reader, spec *model.Spec, sl *model.SliceSpec, digest string) bool {
	return slices.ContainsFunc(spec.TableReads, func(read model.TableRead) bool {
		return slices.Contains(sl.Sources, read.Block) && metastore.NameIn(spec.Herd, read.Table).HasFile(r, digest)
	})
}
