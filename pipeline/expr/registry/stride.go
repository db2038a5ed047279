package registry

import (
	"errors"
	"slices"

	"github.com/runink/runink/internal/types"
)

func addStrides(t table) {
	list := types.List(anyT)
	t.add("list_slice", takes(list, types.Int64, types.Int64, types.Int64).returns(list, sliceWithStep))
}

func sliceWithStep(a *Args) (types.Value, error) {
	step := a.int(3)
	within := slice(a.list(0), a.int(1), a.int(2))
	if step == 0 && len(within) > 0 {
		return nil, errors.New("the step of a slice must not be 0")
	}
	if step < 0 {
		within = slices.Clone(slice(a.list(0), a.int(2), a.int(1)))
		slices.Reverse(within)
	}
	var kept []types.Value
	for i, v := range within {
		if int64(i)%step == 0 {
			kept = append(kept, v)
		}
	}
	return kept, nil
}
