package join

import (
	"slices"
	"testing"

	"github.com/runink/runink/pipeline/vector"
)

func TestOneCertainMatchSuffices(t *testing.T) {
	const n = 1000
	x := &rangeIndex{byKey: rowLists{starts: []int32{0, n}, rows: vector.Rows(n)}, rows: vector.Rows(n), oneSuffices: true}
	for row := range uint64(n) {
		x.first = append(x.first, 10+row/2)
	}
	for name, c := range map[string]struct {
		word int64
		want []int32
	}{
		"no row can match":       {9, nil},
		"equal words may differ": {10, []int32{0, 1}},
		"few rows match":         {11, []int32{0}},
		"all rows match":         {n, []int32{0}},
	} {
		if got := x.appendInRange(nil, []*vector.Vector{{N: []int64{c.word}}}, 0, 0); !slices.Equal(got, c.want) {
			t.Errorf("%s: got the candidates %v, want %v", name, got, c.want)
		}
	}
}
