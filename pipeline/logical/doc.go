// Package logical defines the logical plan: a tree of relations whose expressions are typed calls of package registry.
//
// A plan says which rows a query has, and not how they are computed. Packages sql and stepplan build it,
// package rules rewrites it and estimates its size, and Printer writes its expressions into the steps of plan.json.
// It is immutable, except that a column learns that an outer join can make it null.
//
// The package knows no syntax, and does no I/O. A position, named At, is a byte offset in a query, or the number of a step.
package logical
