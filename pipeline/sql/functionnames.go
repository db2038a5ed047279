package sql

import (
	"maps"
	"slices"
)

// FunctionNames returns the sorted names of the scalar, aggregate and window functions, for completion.
func FunctionNames() []string {
	inGrammar := []string{"coalesce", "extract", "greatest", "least", "nullif"}
	all := slices.Concat(slices.Collect(maps.Keys(functions)), slices.Collect(maps.Keys(aggregateFunctions)), windowFunctions, inGrammar)
	slices.Sort(all)
	return slices.Compact(all)
}
