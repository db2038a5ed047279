package eval

import (
	"math"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/vector"
)

// DeferredByDictionary wraps the Value of n. If n reads a single text column, and that column is dictionary-encoded,
// n is evaluated once per entry, and the result is a deferred column with the same codes.
func (c *Compiler) DeferredByDictionary(n *expr.Node, value Value) Value {
	name, ok := onlyField(n, "")
	column := plan.FieldIndex(c.Fields, name)
	if !ok || column < 0 || c.Fields[column].Type != "string" {
		return value
	}
	var (
		dictionary any
		// rowsToWait delays the evaluation of a dictionary until it is likely to pay off, because few of its rows may
		// pass the earlier steps.
		rowsToWait int
		results    *vector.Vector
		entries    vector.Batch
		scope      Scope
		out        vector.Vector
	)
	return func(s *Scope, rows []int32) *vector.Vector {
		v := s.batch.Cols[column]
		d := v.Fetch()
		if d == nil || d.Codes == nil {
			return value(s, rows)
		}
		if d.Dictionary != dictionary {
			dictionary, rowsToWait, results = d.Dictionary, d.Len()/4, nil
		}
		if rowsToWait -= len(rows); results == nil && rowsToWait < 0 {
			entries.Reset(len(s.batch.Cols), d.Len())
			entries.Own(column).Entries(v)
			var all *vector.Vector
			if entries.Fits(func(b *vector.Batch) { all = value(&scope, scope.Begin(b)) }) && scope.failedRows == 0 {
				results = &vector.Vector{}
				results.Append(all, nil)
			}
			rowsToWait = math.MaxInt
		}
		if results == nil {
			return value(s, rows)
		}
		out.Defer(results.Kind, vector.Deferred{Words: results.N, Hi: results.Hi, Null: results.Null, Codes: d.Codes, Dictionary: results}, results.Data)
		return &out
	}
}
