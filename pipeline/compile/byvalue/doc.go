// Package byvalue makes built-in steps use the equality and order of a type whose values are held as text.
//
// Operators compare bytes, so this package rewrites a step's arguments to read sort keys, as SQL does. What it cannot
// rewrite is an error. It leaves invalid arguments for the step to report.
package byvalue
