package gostep

import (
	"slices"
	"testing"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/vector"
)

type rejections struct {
	operator.Output
	rows []int
}

func (r *rejections) Reject(_ *vector.Batch, row int, _ error) error {
	r.rows = append(r.rows, row)
	return nil
}

func TestUserCodeGetsNoInfinities(t *testing.T) {
	fields := []plan.Field{{Name: "from", Type: "time"}, {Name: "to", Type: "time"}}
	in := &vector.Batch{Len: 3, Cols: []*vector.Vector{
		{Kind: vector.Time, N: []int64{1, -types.InfiniteSeconds, 3}},
		{Kind: vector.Time, N: []int64{4, 5, types.InfiniteSeconds}},
	}}
	var got []int64
	push := withoutInfinities(infinitiesAmong(fields, fields[:1]), func(b *vector.Batch, _ operator.Output) error {
		got = b.Cols[0].N
		return nil
	})
	out := &rejections{}
	if err := push(in, out); err != nil {
		t.Fatal(err)
	}
	if !slices.Equal(got, []int64{1, 3}) || !slices.Equal(out.rows, []int{1}) {
		t.Errorf("the code got %v, and the rows %v were rejected", got, out.rows)
	}
}
