package sql

import (
	"slices"

	"github.com/runink/runink/pipeline/logical"
)

// withUse describes the uses of a WITH query.
type withUse struct {
	count  int
	result *logical.SharedResult // set once the query is known to be shared
	query  query
}

// withTable binds a reference to a WITH query. That a query is shared becomes known only at its second reference, so
// the statement must then be bound again.
func (b *binder) withTable(at offset, w *withQuery) query {
	if w.isSelf {
		return b.workingTable(at, w)
	}
	use := b.withUses[w.CommonTable]
	if use == nil {
		use = &withUse{}
		b.withUses[w.CommonTable] = use
	}
	if use.result == nil {
		q := renamed(w.Pos(), b.query(w.Query, w.scope, w.earlier), w.Columns)
		if use.count++; !b.repeated[w.CommonTable] && use.count < 2 || len(logical.FreeColumns(q.rel)) > 0 || !logical.WorthSharing(q.rel) {
			return q
		}
		if logical.Iterates(q.rel) { // The recursion may be bound again, with another working table.
			return q
		}
		columns := logical.SetOf()
		for _, o := range q.outputs {
			columns.Add(o.column)
		}
		use.query, use.result = q, &logical.SharedResult{Rel: q.rel, Columns: columns.List}
		b.repeated[w.CommonTable] = true
	}
	r, _ := use.result.Reader()
	q := query{rel: r, outputs: slices.Clone(use.query.outputs)}
	for i, o := range q.outputs {
		q.outputs[i].column = r.Columns[slices.Index(r.Of.Columns, o.column)]
	}
	return q
}
