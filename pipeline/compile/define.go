package compile

import (
	"context"
	"path/filepath"
	"slices"
	"strings"

	"github.com/runink/runink/internal/data/table"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format/parquet"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/sql/syntax"
)

// Define checks a view or an external table that is to be among the tables of dir, sets its Reads or Inspection, and returns its columns. file
// names the query in messages. The other results count only if the Result has no errors.
func Define(ctx context.Context, dir, name, file string, d *table.Definition) (schema table.Schema, _ *Result, _ error) {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return schema, nil, err
	}
	if d.Kind() == table.KindView { // Only a query by itself has errors with their own positions.
		q := definingQuery(file, d.Query)
		if d.Postgres {
			q.Dialect = lang.DialectPostgres
		}
		if r, err := q.Compile(ctx, dir); err != nil || r.Diags.HasErrors() {
			return schema, r, err
		}
	}
	existing := newTableCache(ctx, dir).catalog
	r, err := readTable(ctx, dir, name, ChangedTables{existing, map[string]*table.Info{name: {Definition: d}}})
	if err != nil || r.Diags.HasErrors() {
		return schema, r, err
	}
	p := r.Plans[0]
	if d.Kind() == table.KindView {
		d.Reads, err = namesIn(d.Query, p)
	} else {
		d.Inspection = &r.inspected
	}
	return table.SchemaOf(p, p.Find(QuerySink), nil), r, err
}

// namesIn returns the tables that a query names itself. p is its plan, which also has those behind other views.
func namesIn(query string, p *plan.Plan) (names []string, _ error) {
	statements, err := syntax.ParseStatements(query)
	if err != nil {
		return nil, err
	}
	stored := p.ManagedTables(plan.KindSource)
	for _, path := range statements[0].(*syntax.QueryText).Tables {
		if name, err := plan.ParseTableName(strings.Join(path, ".")); err == nil && (p.Definitions[name] != "" || slices.Contains(stored, name)) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names), nil
}

func definingQuery(file, text string) *Query {
	return &Query{
		File: file, Text: text, Table: func(string) string { return "" }, Sink: "-", SinkFormat: parquet.Def.Name, isDefinition: true,
	}
}

func readTable(ctx context.Context, dir, name string, catalog TableCatalog) (*Result, error) {
	ctx = WithTableCatalog(ctx, func(TableCatalog) TableCatalog { return catalog })
	return definingQuery(name, `FROM "`+strings.ReplaceAll(name, ".", `"."`)+`"`).Compile(ctx, dir)
}

// ViewColumns returns the columns that a view has with the tables of a catalog, or none if it does not compile.
func ViewColumns(ctx context.Context, name string, catalog TableCatalog) ([]plan.TableColumn, error) {
	r, err := readTable(ctx, "/", name, catalog) // A view reads no files.
	if err != nil || r.Diags.HasErrors() {
		return nil, err
	}
	p := r.Plans[0]
	return table.SchemaOf(p, p.Find(QuerySink), nil).Columns(), nil
}

// ChangedTables is a catalog as it will be after some changes.
type ChangedTables struct {
	TableCatalog
	Changes map[string]*table.Info // nil for a table that is dropped
}

// Find implements TableCatalog.
func (c ChangedTables) Find(ctx context.Context, herd, name string, version int) (table.Info, error) {
	info, isChanged := c.Changes[name]
	switch {
	case !isChanged:
		return c.TableCatalog.Find(ctx, herd, name, version)
	case info == nil:
		return table.Info{}, table.NotFound(name, "the herd")
	}
	return *info, nil
}
