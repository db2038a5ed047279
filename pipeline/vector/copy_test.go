package vector

import (
	"slices"
	"testing"

	"pgregory.net/rapid"
)

// Appended strings keep their values, whether they are adjacent, scattered or shared, and need no memory of their source.
func TestAppendTexts(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var (
			all  Vector
			want []string
		)
		for range rapid.IntRange(1, 4).Draw(t, "sources") {
			texts := rapid.SliceOfN(rapid.StringOfN(rapid.RuneFrom([]rune("ab")), 0, 40, -1), 1, 9).Draw(t, "texts")
			src := &Vector{Kind: Text, N: make([]int64, len(texts))}
			for i, text := range texts {
				src.SetString(i, text)
			}
			rows := rapid.SliceOfN(rapid.Int32Range(0, int32(len(texts)-1)), 1, 90).Draw(t, "rows")
			if rapid.Bool().Draw(t, "adjacent") {
				rows = Rows(len(texts))[rows[0]:]
			}
			all.Append(src, rows)
			clear(src.Data)
			want = append(want, Gather(nil, texts, rows)...)
		}
		var got []string
		for i := range all.N {
			got = append(got, all.String(i))
		}
		if !slices.Equal(got, want) {
			t.Fatalf("got %q, want %q", got, want)
		}
	})
}
