package notation

import (
	"maps"
	"slices"
	"testing"

	"pgregory.net/rapid"
)

func TestAddAndRemoveIndexes(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		x, model := Indexes{{3, 15, 4}}, map[int]bool{3: true, 7: true, 11: true, 15: true}
		for _, i := range rapid.SliceOf(rapid.IntRange(0, 20)).Draw(t, "indexes") {
			if rapid.Bool().Draw(t, "add") {
				x.Add(i)
				model[i] = true
			} else {
				x.Remove(i)
				delete(model, i)
			}
			if got, want := slices.Collect(x.All()), slices.Sorted(maps.Keys(model)); !slices.Equal(got, want) || x.Has(i) != model[i] {
				t.Fatalf("the set is %v, want %v", x, want)
			}
		}
	})
}
