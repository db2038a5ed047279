// Package paths checks that a value keeps its type and meaning from source to sink. It has two generators.
//
// A path writes a column to a store, runs a query on it along a route, and reads the result from another store. Other
// programs write and read the stores, and DuckDB computes the expected result.
//
// An equivalence runs two pipelines that must agree, such as a query on a file and on Runink's copy of that file.
//
// Both use only the text of pipelines, so that they outlast changes to plans and operators.
package paths
