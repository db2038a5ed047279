package sql

import (
	"errors"

	"github.com/runink/runink/pipeline/logical"
	"github.com/runink/runink/pipeline/sql/syntax"
)

// View is a stored query. It sees nothing of the query that reads it, and keeps its own dialect.
type View struct {
	Name, Text string
	Postgres   bool
	Catalog    Catalog // for the names in Text

	statement *syntax.Query // is kept, because the binder recognizes a WITH query by its node
	isOpen    bool
}

// ViewCatalog is an optional interface of a Catalog, whose tables may be placeholders for views.
type ViewCatalog interface {
	// ViewOf returns the view for which a table stands, or nil. It must return the same pointer for each use of a view.
	ViewOf(t *logical.Table) *View
}

func (b *binder) viewOf(t *logical.Table) *View {
	if c, ok := b.catalog.(ViewCatalog); ok {
		return c.ViewOf(t)
	}
	return nil
}

// view binds a reference to a view. Its errors have the position of the reference.
func (b *binder) view(at offset, v *View) (q query) {
	if v.isOpen {
		fail(at, "remove one of the references", "view %s reads itself", v.Name)
	}
	defer func(catalog Catalog, server Server, statement *syntax.Query, postgres bool) {
		b.catalog, b.server, b.statement, b.Postgres, v.isOpen = catalog, server, statement, postgres, false
	}(b.catalog, b.server, b.statement, b.Postgres)
	var err error
	if v.statement == nil {
		v.statement, err = syntax.ParseInPlace(v.Text, syntax.At(at))
	}
	if err == nil {
		b.catalog, b.server, b.statement, b.Postgres, v.isOpen = v.Catalog, nil, v.statement, v.Postgres, true
		err = attempt(func() { q = b.query(v.statement, nil, nil) })
	}
	if e, ok := errors.AsType[*Error](err); ok {
		e.Offset, e.Width, e.Message = at, 0, "in view "+v.Name+": "+e.Message
	}
	if err != nil {
		panic(bailout{err})
	}
	return q
}
