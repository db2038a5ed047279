// Package lint finds expressions and inferred columns that have valid types but probably do not mean what the author
// intended, such as numbers that are sorted as text. If the result could be wrong, that is an error, and its hint shows
// how to state either meaning.
//
// It adds diagnostics and records how ambiguous columns are used. It never changes a block or a schema.
package lint
