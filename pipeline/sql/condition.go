package sql

import (
	"errors"

	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/logical"
	"github.com/runink/runink/pipeline/sql/syntax"
)

// Condition translates a condition on one row of t into an expression that needs SQL's rules for nulls.
//
// Errors: *Error, or an error of the catalog.
func Condition(text string, t *logical.Table, catalog Catalog) (expression string, err error) {
	const prefix = "VALUES ("
	statement := prefix + text + "\n)"
	err = withWidth(attempt(func() {
		q, err := syntax.Parse(statement)
		if err != nil {
			panic(bailout{err})
		}
		values, ok := q.Body.(*syntax.Values)
		if !ok || len(values.Rows) != 1 || len(values.Rows[0]) != 1 {
			fail(len(prefix), "combine conditions with AND", "expected one condition")
		}
		b := newBinder(statement, q, catalog)
		row := b.scanQuery(0, t)
		e := &exprBinder{binder: b, scope: &scope{columns: named(0, row, t.Stream, syntax.Alias{}).columns}, clause: "a rule"}
		c := condition(e.clause, e.bind(values.Rows[0][0]))
		if hasSubquery(c) {
			refuse(c.At, "count the rows with query= instead", "a subquery in holds=")
		}
		names := map[*logical.Column]string{}
		for _, o := range row.outputs {
			names[o.column] = types.Quote(o.name, "`")
		}
		expression = logical.Printer{Names: names}.Text(c)
	}), statement)
	if e, ok := errors.AsType[*Error](err); ok {
		e.Offset = min(max(e.Offset-len(prefix), 0), len(text))
	}
	return expression, err
}
