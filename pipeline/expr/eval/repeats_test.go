package eval

import (
	"strconv"
	"testing"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/vector"
)

// The results are the same while the cache fills, after it has been emptied, and while it is paused.
func TestRepeatedTexts(t *testing.T) {
	fields := []plan.Field{{Name: "s", Type: "string", Nullable: true}}
	n, err := expr.Parse(`sql_regexp_extract(s, "[0-9]+", 0)`, fields, nil)
	if err != nil {
		t.Fatal(err)
	}
	const size = 1000
	for _, copies := range []int{1, 3} {
		value := (&Compiler{Fields: fields}).Value(expr.PropagateNulls(n), true)
		var s Scope
		for first := 0; first < 4*maxCachedTexts; first += size {
			texts := &vector.Vector{Kind: vector.Text, N: make([]int64, size)}
			for i := range size {
				texts.SetString(i, "n"+strconv.Itoa((first+i)/copies))
			}
			texts.SetNull(7)
			got := value(&s, s.Begin(&vector.Batch{Cols: []*vector.Vector{texts}, Len: size})[1:])
			for i := 1; i < size; i++ {
				if got.IsNull(i) != texts.IsNull(i) || !got.IsNull(i) && "n"+got.String(i) != texts.String(i) {
					t.Fatalf("row %d: got %q for %q", first+i, got.String(i), texts.String(i))
				}
			}
		}
	}
}
