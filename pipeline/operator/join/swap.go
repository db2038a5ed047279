package join

import (
	"context"
	"sync"

	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/vector"
)

// wanted are the keys of the stream, if the join has seen that before its right side.
type wanted struct {
	lock    sync.Mutex
	keys    vector.Batch
	swapped bool // false again once there are too many
	once    sync.Once
	asked   index
}

// CanSwap implements operator.Swapper.
func (j *Join) CanSwap() bool { return !j.keepsRight && len(j.left.keys) > 0 }

// Swap implements operator.Swapper.
func (j *Join) Swap() operator.Push {
	w := &j.wanted
	w.swapped = true
	return func(in *vector.Batch, _ operator.Output) error {
		var keyed []int32
		rows := j.left.keyed(&keyed, in)
		w.lock.Lock()
		defer w.lock.Unlock()
		if !w.swapped || len(rows) == 0 {
			return nil
		}
		w.keys.Append(&vector.Batch{Cols: in.Columns(nil, j.left.keys), Len: in.Len}, rows)
		if 2*w.keys.Size()+indexBytes*int64(w.keys.Len) > j.account.Keeps()/4 {
			w.keys, w.swapped = vector.Batch{}, false
		}
		return nil
	}
}

// withPartner returns the rows of the right side that have a partner, or all if the join does not know the stream.
func (j *Join) withPartner(ctx context.Context, s *search, in *vector.Batch) (_ []int32, err error) {
	w := &j.wanted
	if !w.swapped {
		return vector.Rows(in.Len), nil
	}
	w.once.Do(func() {
		var all side
		for i := range j.left.keys {
			all.keys = append(all.keys, i)
		}
		err = w.asked.build(ctx, nil, s, &w.keys, &all, false)
		j.account.Note(w.keys.Size() + indexBytes*int64(w.keys.Len))
		w.keys = vector.Batch{}
	})
	return w.asked.sift(s, in, &j.right), err
}
