package metastore

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"

	"github.com/runink/runink/controlplane/artifacts"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/data/table"
	"github.com/runink/runink/internal/errs"
)

// MaxFiles limits the files of a version, because every slice that reads it fetches them all, one after another.
// MaxPartitionFiles limits those that a run reads from a partitioned table without a range.
const (
	MaxFiles          = 2000
	MaxPartitionFiles = 20_000
)

// Write is a sink that writes a table.
type Write struct {
	Block   string       `json:"block"`
	Table   string       `json:"table"`
	Appends bool         `json:"appends,omitempty"`
	Schema  table.Schema `json:"schema"`
	// Rewrites is the result of table.Rewrites.
	Rewrites bool `json:"rewrites,omitempty"`
	// Origins holds the columns of the tables that the run reads.
	Origins Origins `json:"origins,omitempty"`
	// Layout and Partition, which has no contents, are set if the sink overwrites a partition.
	Layout    *table.Layout `json:"layout,omitempty"`
	Partition *Partition    `json:"partition,omitempty"`
}

func compactionHint(n Name) string {
	return fmt.Sprintf(`rewrite it with: runink sql "FROM read('table://%[1]s')" --out table://%[1]s --herd %[2]s`, n.Table, n.Herd)
}

// Check returns the error that Commit would return now because of the table's columns or files.
func (w *Write) Check(r barn.Reader, herd string) (warnings []string, err error) {
	t, exists, err := Find(r, Name{herd, w.Table})
	if err != nil || !exists {
		return nil, err
	}
	if err := t.checkWriter(w); err != nil || !w.Appends && w.Layout == nil {
		return nil, err
	}
	if w.Appends && t.Size.Files >= MaxFiles*9/10 {
		warnings = append(warnings, fmt.Sprintf("table %s has %d of at most %d files; %s", t.Table, t.Size.Files, MaxFiles, compactionHint(t.Name)))
	}
	if _, err = w.appendedSchema(&t); err != nil {
		return warnings, err
	}
	for _, column := range t.Schema.Omitted(w.Schema) {
		warnings = append(warnings, fmt.Sprintf("the rows have no column %q, so it is null in this partition of table %s", column, t.Table))
	}
	return warnings, nil
}

func (t *Table) checkWriter(w *Write) error {
	return cmp.Or(t.Definition.CheckStored("write table "+t.Table, t.Table), t.Layout.CheckWriter(t.Table, w.Layout))
}

func (w *Write) appendedSchema(t *Table) (table.Schema, error) {
	if w.Layout != nil {
		return t.Schema.Overwrite(t.Table, w.Schema)
	}
	if t.Size.Files >= MaxFiles {
		return t.Schema, errs.E(errs.Invalid, "append to table "+t.Table, "it has %d files, which is the limit", t.Size.Files).WithHint("%s", compactionHint(t.Name))
	}
	return t.Schema.Append(t.Table, w.Schema)
}

// Commit creates the next version of a table from the parts of a run. An append without rows changes nothing.
//
// Errors: Invalid if the table refuses the write.
func (w *Write) Commit(tx *barn.Tx, m barn.Meta, run *model.Spec, parts []model.Part) error {
	name := Name{run.Herd, w.Table}
	before, _, err := Find(tx, name)
	if err != nil {
		return err
	}
	origins, inherited, err := w.Origins.resolve(tx, run.Herd)
	if err != nil {
		return err
	}
	marked := *w
	marked.Schema = w.Schema.WithMarks(inherited) // An input may have gained a mark since the leader has built w.
	if err := marked.commitRows(tx, m, before, run, parts); err != nil {
		return err
	}
	if err := name.recordOrigins(tx, origins, !w.Appends && w.Layout == nil); err != nil {
		return err
	}
	return name.spreadMarks(tx, before.Schema, marked.Schema.Marks())
}

// commitRows gets a zero t if the table is new.
func (w *Write) commitRows(tx *barn.Tx, m barn.Meta, t Table, run *model.Spec, parts []model.Part) (err error) {
	name, exists := Name{run.Herd, w.Table}, t.Latest > 0
	if err := t.checkWriter(w); exists && err != nil {
		return err
	}
	v := Version{Operation: OpReplace, By: run.Owner, Run: run.ID, Pipeline: run.Name, Schema: &w.Schema}
	for _, p := range parts {
		if p.Block == w.Block {
			v.Files = append(v.Files, File{Digest: p.Digest, Rows: p.Rows, Bytes: p.Bytes})
		}
	}
	read := w.versionRead(run)
	if w.Layout != nil {
		if !exists {
			t.Name, t.Schema = name, w.Schema
		}
		if t.Schema, err = w.appendedSchema(&t); err != nil {
			return err
		}
		t.Layout = w.Layout // It may begin at another time.
		return t.overwrite(tx, m, v, *w.Partition, read)
	}
	if read != 0 && read != t.Latest {
		return table.Overtaken(t.Table, read, t.Latest)
	}
	if w.Appends {
		v.Operation = OpAppend
	}
	if !w.Appends || !exists {
		t.Name, t.Schema, t.Size, t.Replaced = name, w.Schema, Size{}, t.Latest+1
		return t.advance(tx, m, v)
	}
	schema, err := w.appendedSchema(&t)
	if err != nil || !slices.ContainsFunc(v.Files, func(f File) bool { return f.Rows > 0 }) {
		return err
	}
	if v.Parent, v.Schema = t.Latest, nil; !reflect.DeepEqual(schema, t.Schema) {
		v.Schema, t.Schema = &schema, schema
	}
	return t.advance(tx, m, v)
}

// versionRead returns the version from which the new rows derive, or 0. It is the newest that the run reads, because its
// other sources name older ones.
func (w *Write) versionRead(run *model.Spec) (read int) {
	for _, source := range run.TableReads {
		if w.Rewrites && source.Table == w.Table {
			read = max(read, source.Version)
		}
	}
	return read
}

// advance stores v as the next version. t must have the schema of v, and the size of its parent.
func (t *Table) advance(tx *barn.Tx, m barn.Meta, v Version) error {
	t.Latest++
	t.Oldest, t.Commit, t.Updated, t.Size = max(t.Oldest, 1), m.Index, m.Time, t.Size.with(v.Files)
	v.Number, v.Time, v.Commit = t.Latest, m.Time, m.Index
	for _, f := range v.Files {
		artifacts.Ref(tx, f.Digest, t.owner())
	}
	return cmp.Or(versions.Put(tx, t.versionKey(v.Number), v), tables.Put(tx, t.key(), *t))
}

// Restore creates a version with the rows of an earlier one.
//
// Errors: NotFound; Invalid if there is no such version.
func Restore(tx *barn.Tx, m barn.Meta, n Name, number int) (Table, error) {
	t, err := Read(tx, n)
	if err != nil {
		return t, err
	}
	if err := cmp.Or(t.Definition.CheckStored("restore table", t.Table), t.CheckVersion(number)); err != nil {
		return t, err
	}
	if t.Layout != nil {
		err := t.restorePartitions(tx, m, number)
		return t, err
	}
	inherited, err := n.restoreOrigins(tx)
	if err != nil {
		return t, err
	}
	content, err := ContentOf(tx, n, number)
	if err != nil {
		return t, err
	}
	t.Schema, t.Size = content.Schema.WithMarks(t.Schema.Marks()).WithMarks(inherited), content.Size
	err = t.advance(tx, m, Version{Operation: OpRestore, By: m.Principal, Parent: number, Restored: number, Schema: &t.Schema})
	return t, err
}
