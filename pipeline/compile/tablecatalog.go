package compile

import (
	"context"

	"github.com/runink/runink/internal/data/table"
	"github.com/runink/runink/pipeline/tabledir"
)

// TableCatalog finds managed tables. herd is the pipeline's @herd, which may be empty.
type TableCatalog interface {
	Names(ctx context.Context, herd string) ([]string, error)
	// Find returns a version of a table, or the latest if version is 0. It returns a NotFound error if the table does not exist.
	Find(ctx context.Context, herd, name string, version int) (table.Info, error)
}

type tableCatalogKey struct{}

// WithTableCatalog returns a context in which the compiler uses the catalog that choose returns. local has the tables beside the
// pipeline, and is the default.
func WithTableCatalog(ctx context.Context, choose func(local TableCatalog) TableCatalog) context.Context {
	return context.WithValue(ctx, tableCatalogKey{}, choose)
}

// LocalTables returns the tables of the local runs in dir.
func LocalTables(dir string) TableCatalog { return localCatalog{tabledir.In(dir)} }

type localCatalog struct{ dir tabledir.Dir }

func (c localCatalog) Names(context.Context, string) ([]string, error) { return c.dir.Names() }

// Find ignores version, so that a pipeline for a cluster can be checked. A local run refuses it.
func (c localCatalog) Find(_ context.Context, _, name string, _ int) (table.Info, error) {
	t, err := c.dir.Read(name)
	return table.Info{Schema: t.Schema, Rows: t.Rows, Definition: t.Definition}, err
}

// tableCache asks a catalog each question once, although a file may be compiled several times.
type tableCache struct {
	ctx     context.Context
	catalog TableCatalog
	byHerd  map[string][]string
	found   map[tableVersion]foundTable
}

type tableVersion struct {
	herd, name string
	version    int
}

type foundTable struct {
	info table.Info
	err  error
}

func newTableCache(ctx context.Context, dir string) *tableCache {
	catalog := LocalTables(dir)
	if choose, ok := ctx.Value(tableCatalogKey{}).(func(TableCatalog) TableCatalog); ok {
		catalog = choose(catalog)
	}
	return &tableCache{ctx: ctx, catalog: catalog, byHerd: map[string][]string{}, found: map[tableVersion]foundTable{}}
}

// names serves only warnings and suggestions, so a failure to list the tables does not fail a pipeline that reads none.
func (c *tableCache) names(herd string) []string {
	if _, ok := c.byHerd[herd]; !ok {
		c.byHerd[herd], _ = c.catalog.Names(c.ctx, herd)
	}
	return c.byHerd[herd]
}

func (c *tableCache) find(herd, name string, version int) (table.Info, error) {
	key := tableVersion{herd, name, version}
	t, ok := c.found[key]
	if !ok {
		t.info, t.err = c.catalog.Find(c.ctx, herd, name, version)
		c.found[key] = t
	}
	return t.info, t.err
}
