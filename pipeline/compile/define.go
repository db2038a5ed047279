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

// Define checks a view or an external table that is to be among the tables of dir, sets its Reads, and returns its columns. file
// names the query in messages. The other results count only if the Result has no errors.
func Define(ctx context.Context, dir, name, file string, d *table.Definition) (schema table.Schema, _ *Result, _ error) {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return schema, nil, err
	}
	q := &Query{Language: lang.NewestVersion(), Table: func(string) string { return "" }, Sink: "-", SinkFormat: parquet.Def.Name}
	if d.Postgres {
		q.Dialect = lang.DialectPostgres
	}
	if d.Kind() == table.KindView { // Only a query by itself has errors with their own positions.
		q.File, q.Text = file, d.Query
		if r, err := q.Compile(ctx, dir); err != nil || r.Diags.HasErrors() {
			return schema, r, err
		}
	}
	existing := newTableCache(ctx, dir).catalog
	ctx = WithTableCatalog(ctx, func(TableCatalog) TableCatalog { return withDefinition{existing, name, d} })
	q.File, q.Text = name, `FROM "`+strings.ReplaceAll(name, ".", `"."`)+`"`
	r, err := q.Compile(ctx, dir)
	if err != nil || r.Diags.HasErrors() {
		return schema, r, err
	}
	p := r.Plans[0]
	if d.Kind() == table.KindView {
		d.Reads, err = namesIn(d.Query, p)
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

// withDefinition is a catalog in which a name has a definition.
type withDefinition struct {
	TableCatalog
	name       string
	definition *table.Definition
}

func (c withDefinition) Find(ctx context.Context, herd, name string, version int) (table.Info, error) {
	if name == c.name {
		return table.Info{Definition: c.definition}, nil
	}
	return c.TableCatalog.Find(ctx, herd, name, version)
}
