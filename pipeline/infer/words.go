package infer

import (
	"maps"
	"slices"

	"github.com/runink/runink/internal/plan"
)

// withWords returns the MissingWord alternative for a column. A CSV file has no other way to say that a value is missing,
// so a word such as NA is a null there. But NaN is also a float, and JSON has its own null.
func (t *Table) withWords(f plan.Field) (a Alternative, ok bool) {
	if f.Type == "string" || f.Type == "json" || t.declared[f.Name] || t.partitions[f.Name] {
		return a, false
	}
	isJSON := t.base != "csv" && t.ReadOptions.SourceFormat == ""
	words := slices.DeleteFunc(slices.Sorted(maps.Keys(t.markers[f.Name])), func(word string) bool {
		return slices.Contains(t.ReadOptions.Null, word) || !isJSON && word != "NaN" && word != "nan"
	})
	if len(words) == 0 {
		return a, false
	}
	a = Alternative{Kind: MissingWord, Example: words[0], Field: plan.Field{Name: f.Name, Type: "string", Nullable: f.Nullable}}
	if isJSON && f.Type != "time" {
		a.Field.Type = "json"
	}
	return a, true
}

// KeepWords applies a MissingWord alternative.
func (t *Table) KeepWords(a Alternative) {
	name := a.Field.Name
	t.Retype(a.Field, "")
	t.warnReadAsText(name, "column %q is read as %s, so that %s is kept; if it means a missing value, add null=%[3]q to @source", name, a.Field.Type, a.Example)
	t.ReadOptions.InferredNullMarkers = slices.DeleteFunc(slices.Clone(t.ReadOptions.InferredNullMarkers), func(word string) bool {
		isNeeded := func(f plan.Field) bool { return f.Type != "string" && f.Type != "json" && t.markers[f.Name][word] }
		return t.markers[name][word] && !slices.ContainsFunc(t.Fields, isNeeded) && !(word == "NaN" && t.hasBareNaN)
	})
}
