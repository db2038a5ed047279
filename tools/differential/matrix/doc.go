// Package matrix compares Runink's SQL functions, operators, casts and aggregates with DuckDB and PostgreSQL, for
// the types and edge values of package values.
//
// An operation (operations.go) is a function or a form of the grammar. A call (call.go) gives each of its arguments
// a type, and makes it a column or a constant. A case gives the arguments values. The generator (generate.go) draws
// calls from the signatures in the databases' catalogs (catalog.go), and tries them until a database answers. Each
// engine then evaluates all cases of a call in one query, and judge.go compares the answers.
//
// Calls that mix a literal with several types (mixed.go), and those whose text is the subject (written.go), have
// generators of their own.
//
// The calls of an operation depend only on its name and the seed, so a new function does not change other calls.
package matrix
