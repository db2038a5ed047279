package compile

import (
	"slices"
	"strings"

	"github.com/runink/runink/internal/data/table"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/logical"
	"github.com/runink/runink/pipeline/sql"
)

// A view or an external table is compiled into the plan, which then reads the tables or the system behind it. Versions, masks and
// lineage therefore need no knowledge of either. The plan records the definitions, so that a cluster refuses it after a change.

// definitionAt returns a nil definition unless uri names a view or an external table.
func (s *scenario) definitionAt(uri string) (name string, _ *table.Definition, _ *sql.Error) {
	text, isTable := strings.CutPrefix(uri, plan.TableScheme)
	name, err := s.parseTableName(text)
	if !isTable || err != nil || name == plan.AnnotationsTable {
		return "", nil, nil // The source reports any error.
	}
	info, _ := s.managedTables.find(s.herd, name, 0)
	d := info.Definition
	if d == nil {
		return "", nil, nil
	}
	if err := d.Check(); err != nil {
		return "", nil, &sql.Error{Message: "the definition of " + name + " is invalid: " + err.Error(), Hint: "replace it with `runink table put`"}
	}
	mapsx.Set(&s.definitions, name, d.Digest())
	return name, d, nil
}

// definedTable returns nil unless uri names a view or an external table.
func (x *expansion) definedTable(uri string, at int) (*logical.Table, error) {
	if x.s.Stream != nil {
		return nil, nil
	}
	switch name, d, err := x.s.definitionAt(uri); {
	case err != nil:
		err.Offset = at
		return nil, err
	case d.Kind() == table.KindExternal:
		return x.externalTable(name, d, at)
	case d.Kind() == table.KindView:
		return x.view(name, d), nil
	}
	return nil, nil
}

// view returns the placeholder of a view.
func (x *expansion) view(name string, d *table.Definition) *logical.Table {
	for placeholder, v := range x.views {
		if v.Name == name {
			return placeholder
		}
	}
	mapsx.Init(&x.views)
	herd, _ := plan.SplitHerd(name, "")
	placeholder := &logical.Table{Stream: name}
	x.views[placeholder] = &sql.View{Name: name, Text: d.Query, Postgres: d.Postgres, Catalog: viewCatalog{x, herd, d.Postgres}}
	return placeholder
}

// applyDefinition replaces a @source that names a view with a SQL step, and one that names an external table with its source.
func (s *scenario) applyDefinition(b *graph.Block) {
	head, uri := b.AST.Head, b.AST.Head.Positional(0)
	if head.Name != string(plan.KindSource) || uri == nil || head.Broken() || head.Arg("version") != nil {
		return
	}
	name, d, err := s.definitionAt(uri.Value.Text)
	if err != nil {
		s.Diags.AddAt(lang.CodeURI, uri.Value, "%s", err.Message).WithHint("%s", err.Hint)
		b.BadOptions = true
	}
	if d == nil {
		return
	}
	keys := slicesx.Without(head.Args, func(a lang.Arg) bool { return a.Key == "" })
	if head.Arg("name") == nil {
		keys = append(keys, argAt(uri.KeyPos, "name", nameOfURI(uri.Value.Text, plan.KindSource)))
	}
	b.Defined, b.AST = name, new(*b.AST)
	if d.Kind() == table.KindView {
		s.readView(b, uri.Value.Pos, keys)
	} else {
		s.readExternalTable(b, d, uri.Value.Pos, keys)
	}
}

func argAt(pos plan.Pos, key, value string) lang.Arg {
	return lang.Arg{Key: key, KeyPos: pos, Value: lang.Value{Text: value, Pos: pos}}
}

func (s *scenario) readView(b *graph.Block, at plan.Pos, keys []lang.Arg) {
	keys = slices.DeleteFunc(keys, func(a lang.Arg) bool {
		isInvalid := a.Key != "name" && a.Key != "on_error"
		if isInvalid {
			s.Diags.AddAtKey(lang.CodeKey, &a, "the source of a view has no key %q", a.Key).WithHint("the valid keys are name and on_error")
		}
		return isInvalid
	})
	b.AST.Mods = slicesx.Without(b.AST.Mods, func(m *lang.Annotation) bool {
		if m.Name == "contract" {
			s.Diags.AddAt(lang.CodeMisplaced, m, "view %s has the columns of its query, so its source cannot have a contract", b.Defined).
				WithHint("remove @contract, and check the rows with quality rules")
		}
		return m.Name == "contract"
	})
	b.AST.Head = &lang.Annotation{Name: string(plan.KindStep), Pos: b.AST.Head.Pos, Args: append([]lang.Arg{argAt(at, "", lang.SQLStep)}, keys...)}
	b.AST.Doc = &lang.Line{Kind: lang.LineDocString, Text: "FROM read('" + plan.TableScheme + b.Defined + "')", TextPos: at}
}

// ViewOf implements sql.ViewCatalog.
func (x *expansion) ViewOf(t *logical.Table) *sql.View { return x.views[t] }

// viewCatalog gives the query of a view the managed tables, but not the streams, files and parameters of its reader. It implements
// sql.Catalog, sql.ViewCatalog and sql.Session.
type viewCatalog struct {
	reader   *expansion
	herd     string // of the view, if its name has one
	postgres bool
}

func (c viewCatalog) Table(name string, at int) (*logical.Table, error) {
	if c.herd != "" && strings.Count(name, ".") < 2 {
		name = plan.InHerd(c.herd, name)
	}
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
