package worker

import (
	"bytes"
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/runink/runink/internal/data/table"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/expr/stored"
	"github.com/runink/runink/pipeline/format/parquet"
	"github.com/runink/runink/pipeline/sql"
	"github.com/runink/runink/pipeline/sql/pgcatalog"
	"github.com/runink/runink/pipeline/vector"
)

func (q *query) find(name string) *Table {
	i := slices.IndexFunc(q.Request.Tables, func(t Table) bool { return t.Name == name })
	if i < 0 {
		return nil
	}
	return &q.Request.Tables[i]
}

func (t *Table) info() (table.Info, error) {
	info := table.Info{Rows: t.Rows, PartitionColumn: t.PartitionColumn}
	err := json.Unmarshal(t.Schema, &info.Schema)
	if len(t.Definition) > 0 && err == nil {
		err = json.Unmarshal(t.Definition, &info.Definition)
	}
	return info, err
}

// tableURI implements compile.Query.Table.
func (q *query) tableURI(written string) string {
	names, isSystem := q.Candidates(strings.Split(written, "."))
	for _, name := range names {
		if isSystem || q.find(name) != nil {
			return plan.TableScheme + name
		}
	}
	return ""
}

// Names implements compile.TableCatalog.
func (q *query) Names(context.Context, string) (names []string, _ error) {
	tables, err := q.Catalog.Tables()
	for _, t := range tables {
		names = append(names, t.Name)
	}
	return names, err
}

// Find implements compile.TableCatalog.
func (q *query) Find(_ context.Context, _, name string, _ int) (table.Info, error) {
	if t := q.find(name); t != nil {
		return t.info()
	}
	if names, isSystem := q.Candidates(strings.Split(name, ".")); isSystem && names[0] == name {
		return table.Info{Schema: relationSchema(name), Rows: pgcatalog.EstimatedRows(name)}, nil
	}
	return table.Info{}, table.NotFound(name, "herd "+q.Database)
}

func (q *query) listTables() (tables []pgcatalog.Table, _ error) {
	var all []Table
	if err := q.ask(KindListTables, nil, &all); err != nil {
		return nil, err
	}
	for _, t := range all {
		info, err := t.info()
		if err != nil {
			return nil, err
		}
		schema, listed := info.Schema, pgcatalog.Table{Name: t.Name, Rows: t.Rows, Bytes: t.Bytes}
		if info.Definition.Kind() == table.KindView {
			listed.View = info.Definition.Query
		}
		for _, f := range schema.Fields {
			typ := sql.FieldType(&f, func(name string) string { return schema.Types[name] })
			listed.Columns = append(listed.Columns, types.Member{Name: f.Name, Type: typ.Bare()})
		}
		tables = append(tables, listed)
	}
	return tables, nil
}

func relationSchema(name string) (s table.Schema) {
	for _, c := range pgcatalog.Columns(name) {
		f := stored.Shape(c.Type).Field
		if c.Type.Kind == types.ListKind {
			f.Type = "[]" + stored.Shape(c.Type.Element()).Type
		}
		s.Fields = append(s.Fields, plan.Field{Name: c.Name, Type: f.Type, Nullable: true, NullElements: true})
	}
	return s
}

// writeRelation stores a system relation like a managed table.
func (q *query) writeRelation(name string) error {
	rows, err := q.Rows(name)
	if err != nil {
		return err
	}
	schema := relationSchema(name)
	var batch vector.Batch
	batch.Reset(len(schema.Fields), len(rows))
	for i, c := range pgcatalog.Columns(name) {
		v := batch.Own(i)
		v.Reset(vector.TypeOf(schema.Fields[i].Type).Kind, len(rows))
		for k, row := range rows {
			if err := stored.Set(c.Type, v, k, row[i]); err != nil {
				return err
			}
		}
	}
	var file bytes.Buffer
	w, err := parquet.Def.Columns.ForSink(schema.Sink(name).ReadOptions.TableOptions).Create(&file, schema.Fields)
	if err != nil {
		return err
	}
	if err := w.Write(vector.NewCodec(schema.Fields, nil).Append(nil, &batch), len(rows)); err != nil {
		return err
	}
	if err := w.Close(); err != nil {
		return err
	}
	return q.writeOnlyFile(name, file.Bytes())
}

func (q *query) writeOnlyFile(table string, content []byte) error {
	if err := os.MkdirAll(q.FilesDir(table), 0o700); err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(q.FilesDir(table), "rows.parquet"), content, 0o600)
}
