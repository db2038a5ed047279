package sql

import (
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/logical"
	"github.com/runink/runink/pipeline/sql/syntax"
)

// A list counts from 1, and JSON from 0. This file keeps a sample from silently deciding which of them x[n] means.

// checkSubscript checks whole[key]. written is the syntax of whole.
func (b *binder) checkSubscript(at offset, written syntax.Expr, whole, key *logical.Expr) {
	if !logical.IsInteger(key.Type) || whole.Type != types.JSON || !isPath(written) {
		return
	}
	if slices.ContainsFunc(logical.ColumnsOf(whole), b.mayHaveInferredJSON) {
		fail(at, "write x->n to count from 0, cast the value to a list type to count from 1, or declare the column in the source's types=",
			"this value may be JSON only because its sampled values have no common type; JSON counts from 0, but a list from 1")
	}
}

// isPath reports whether n only selects parts of a column. A cast or -> would say that the user means JSON.
func isPath(n syntax.Expr) bool {
	switch n := n.(type) {
	case *syntax.Member:
		return isPath(n.X)
	case *syntax.Index:
		return isPath(n.X)
	case *syntax.Name:
		return true
	}
	return false
}

// mayHaveInferredJSON assumes that a computed column can come from any field of the query's tables.
func (b *binder) mayHaveInferredJSON(c *logical.Column) bool {
	if t := c.Origin.Table; t != nil {
		return t.MayHaveInferredJSON != nil && t.MayHaveInferredJSON(t.Fields[c.Origin.Field].Name)
	}
	return slices.ContainsFunc(b.tables, func(t *logical.Table) bool {
		return t.MayHaveInferredJSON != nil && slices.ContainsFunc(t.Fields, func(f plan.Field) bool { return t.MayHaveInferredJSON(f.Name) })
	})
}
