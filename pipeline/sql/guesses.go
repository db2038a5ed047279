package sql

import (
	"slices"

	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/expr/registry"
	"github.com/runink/runink/pipeline/logical"
	"github.com/runink/runink/pipeline/sql/syntax"
)

// This file keeps the sample from which a nested type was guessed from silently deciding a result.

// checkSubscript checks whole[key], because a list counts from 1, and JSON from 0. written is the syntax of whole.
func (b *binder) checkSubscript(at offset, written syntax.Expr, whole, key *logical.Expr) {
	if !logical.IsInteger(key.Type) || whole.Type != types.JSON || !isPath(written) {
		return
	}
	if b.reliesOn(logical.GuessedJSON, whole) {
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

// checkedPart makes s reject its row if it selects a part of a guessed type, and the value has another type. The engine
// otherwise trusts the type of the column, and gives null.
func (b *binder) checkedPart(s *logical.Expr) *logical.Expr {
	if logical.PathOf(s) == nil || logical.IsJSON(s.Type) || logical.IsText(s.Type) || !b.reliesOn(logical.GuessedParts, s) {
		return s
	}
	return callAs(s.At, registry.GuessedPart, s.Type, s.Args...)
}

// reliesOn reports whether s reads a column about which a guess may have been made.
func (b *binder) reliesOn(guess logical.Guess, s *logical.Expr) bool {
	return slices.ContainsFunc(logical.ColumnsOf(s), func(c *logical.Column) bool { return b.guessesAbout(c)&guess != 0 })
}

// guessesAbout assumes that a computed column can come from any field of the query's tables.
func (b *binder) guessesAbout(c *logical.Column) (all logical.Guess) {
	if t := c.Origin.Table; t != nil {
		return t.GuessesAbout(c.Origin.Field)
	}
	for _, t := range b.tables {
		for i := range t.Fields {
			all |= t.GuessesAbout(i)
		}
	}
	return all
}
