package sql

import (
	"errors"

	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/sql/syntax"
)

// Condition translates a condition on one row of t into an expression that needs SQL's rules for nulls.
//
// Errors: *Error, or an error of the catalog.
func Condition(text string, t *Table, catalog Catalog) (expression string, err error) {
	const prefix = "VALUES ("
	b := &binder{catalog: catalog, text: prefix + text + "\n)", withUses: map[*syntax.CommonTable]*withUse{}, repeated: map[*syntax.CommonTable]bool{}}
	err = withWidth(attempt(func() {
		q, err := syntax.Parse(b.text)
		if err != nil {
			panic(bailout{err})
		}
		values, ok := q.Body.(*syntax.Values)
		if !ok || len(values.Rows) != 1 || len(values.Rows[0]) != 1 {
			fail(len(prefix), "combine conditions with AND", "expected one condition")
		}
		row := scanQuery(0, t)
		e := &exprBinder{binder: b, scope: &scope{columns: named(0, row, t.Stream, syntax.Alias{}).columns}, clause: "a rule"}
		c := condition(e.clause, e.bind(values.Rows[0][0]))
		if hasSubquery(c) {
			refuse(c.at, "count the rows with query= instead", "a subquery in holds=")
		}
		names := map[*column]string{}
		for _, o := range row.outputs {
			names[o.column] = types.Quote(o.name, "`")
		}
		expression = c.text(names)
	}), b.text)
	if e, ok := errors.AsType[*Error](err); ok {
		e.Offset = min(max(e.Offset-len(prefix), 0), len(text))
	}
	return expression, err
}
