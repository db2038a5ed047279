package catalog

import (
	"slices"
	"strings"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/governance"
	"github.com/runink/runink/controlplane/runs/metastore"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/data/dataset"
	"github.com/runink/runink/internal/data/table"
	"github.com/runink/runink/internal/plan"
)

// hadColumn reports whether an earlier version or a reader of the dataset has a column. Stored outputs may still hold its values.
func (e *entry) hadColumn(r barn.Reader, name string) (bool, error) {
	has := func(fields []plan.Field) bool { return plan.FieldIndex(fields, name) >= 0 }
	earlier, err := versions.List(r, e.key()+"/")
	if err != nil || slices.ContainsFunc(earlier, func(v version) bool { return has(v.Fields) }) {
		return err == nil, err
	}
	readers, err := governance.DatasetUsages(r, e.name(), false)
	if err != nil || slices.ContainsFunc(readers, func(u governance.DatasetUsage) bool { return has(u.Fields) }) {
		return err == nil, err
	}
	tableName, isTable := strings.CutPrefix(e.URI, plan.TableScheme)
	t, exists, err := metastore.Find(r, metastore.Name{Herd: e.Herd, Table: tableName})
	if err != nil || !isTable || !exists {
		return false, err
	}
	history, err := t.History(r)
	return slices.ContainsFunc(history, func(v metastore.Entry) bool { return has(v.Schema.Fields) }), err
}

// oldVersionMarks returns the marks that a source inherits because it has read an earlier version of its table.
func oldVersionMarks(r barn.Reader, spec *model.Spec, source dataset.Port) ([]plan.Field, error) {
	number := source.Block.TableVersion
	if i := slices.IndexFunc(spec.TableReads, func(read model.TableRead) bool { return read.Block == source.Block.Name }); i >= 0 {
		number = spec.TableReads[i].Version
	}
	if number == 0 {
		return nil, nil
	}
	n := metastore.NameIn(spec.Herd, source.Block.ManagedTable())
	if t, _, err := metastore.Find(r, n); err != nil || t.Latest == number {
		return nil, err
	}
	inherited, err := EarlierColumns(r, n)
	if err != nil || len(inherited) == 0 {
		return nil, err
	}
	return table.Schema{Fields: source.Schema.Fields}.WithMarks(inherited).Marks(), nil
}

// EarlierColumns returns the columns of a table's earlier versions that derive from marked columns of other tables. Their
// names are normalized.
func EarlierColumns(r barn.Reader, n metastore.Name) ([]plan.Field, error) {
	origins, err := metastore.AllOriginsOf(r, n)
	if err != nil {
		return nil, err
	}
	return marksFrom(r, n.Herd, origins)
}

// maxOldWriters limits the earlier versions of a table to which a new mark spreads, because each costs the reading of a bundle.
const maxOldWriters = 256

// writersOfOldVersions returns the runs whose rows a table has replaced, but could restore.
func writersOfOldVersions(r barn.Reader, t *metastore.Table) (runs []string, _ error) {
	history, err := t.History(r)
	for _, v := range history[max(0, len(history)-maxOldWriters):] {
		if v.Run != "" {
			runs = append(runs, v.Run)
		}
	}
	return runs, err
}
