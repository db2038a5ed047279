package compile

import (
	"maps"
	"slices"
	"strings"

	"github.com/runink/runink/internal/data/table"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/logical"
	"github.com/runink/runink/pipeline/sql"
)

// A view or an external table is compiled into the plan, which then reads the tables or the system behind it. Versions, masks and
// lineage therefore need no knowledge of either. The plan records the definitions, so that a cluster refuses it after a change.

// definedTable returns nil unless uri names a view or an external table.
func (x *expansion) definedTable(uri string, at int) (*logical.Table, error) {
	s := x.s
	text, isTable := strings.CutPrefix(uri, plan.TableScheme)
	name, err := s.parseTableName(text)
	if !isTable || err != nil || s.Stream != nil || name == plan.AnnotationsTable {
		return nil, nil // The source reports any error.
	}
	info, _ := s.managedTables.find(s.herd, name, 0)
	d := info.Definition
	if d == nil {
		return nil, nil
	}
	if err := d.Check(); err != nil {
		return nil, &sql.Error{Offset: at, Message: "the definition of " + name + " is invalid: " + err.Error(), Hint: "replace it with `runink table put`"}
	}
	if s.definitions == nil {
		s.definitions = map[string]string{}
	}
	s.definitions[name], s.NeedsV5 = d.Digest(), true
	if d.Kind() == table.KindExternal {
		return x.externalTable(name, d, at)
	}
	return x.view(name, d, at)
}

func (x *expansion) externalTable(name string, d *table.Definition, at int) (*logical.Table, error) {
	if x.Server() != nil {
		return nil, &sql.Error{
			Offset: at, Message: "reading external table " + name + " through the SQL endpoint is not supported", Unsupported: true,
			Hint: "query it with runink sql --herd, or load it into a table",
		}
	}
	var options []sql.Arg
	for _, key := range slices.Sorted(maps.Keys(d.Options)) {
		options = append(options, sql.Arg{Key: key, Value: d.Options[key]})
	}
	return x.Read(d.URI, options, at)
}

// view returns the placeholder of a view.
func (x *expansion) view(name string, d *table.Definition, at int) (*logical.Table, error) {
	if !x.s.Language.KeepsDeclaredTypes { // The view would return other values.
		if x.s.query != nil {
			x.s.query.readsView = true
		}
		return nil, &sql.Error{Offset: at, Message: "reading view " + name + " requires language 0.5", Hint: `write @language("0.5"), or --language 0.5`}
	}
	for placeholder, v := range x.views {
		if v.Name == name {
			return placeholder, nil
		}
	}
	if x.views == nil {
		x.views = map[*logical.Table]*sql.View{}
	}
	placeholder := &logical.Table{Stream: name}
	x.views[placeholder] = &sql.View{Name: name, Text: d.Query, Postgres: d.Postgres, Catalog: viewCatalog{x, d.Postgres}}
	return placeholder, nil
}

// ViewOf implements sql.ViewCatalog.
func (x *expansion) ViewOf(t *logical.Table) *sql.View { return x.views[t] }

// viewCatalog gives the query of a view the managed tables, but not the streams, files and parameters of its reader. It implements
// sql.Catalog, sql.ViewCatalog and sql.Session.
type viewCatalog struct {
	reader   *expansion
	postgres bool
}

func (c viewCatalog) Table(name string, at int) (*logical.Table, error) {
	uri, err := c.reader.managedTableNamed(name, at)
	if uri == "" {
		return nil, err
	}
	return c.reader.Read(uri, nil, at)
}

func (viewCatalog) Read(_ string, _ []sql.Arg, at int) (*logical.Table, error) {
	return nil, &sql.Error{Offset: at, Message: "a view can read only tables", Hint: "load the data into a table, or name it with `runink table put --uri`"}
}

func (c viewCatalog) TableNames() []string                  { return c.reader.s.managedTables.names(c.reader.s.herd) }
func (c viewCatalog) ViewOf(t *logical.Table) *sql.View     { return c.reader.ViewOf(t) }
func (c viewCatalog) Settings() logical.Settings            { return c.reader.Settings() }
func (c viewCatalog) DeclareStart(at int) bool              { return c.reader.DeclareStart(at) }
func (c viewCatalog) DividesIntegers() bool                 { return c.postgres }
func (viewCatalog) Params() []plan.Param                    { return nil }
func (viewCatalog) ConstantParam(string) (typ, text string) { return "", "" }
func (viewCatalog) WindowZone() string                      { return "" }
