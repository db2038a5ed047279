package join

import (
	"context"
	"sync"

	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/vector"
)

// streamKeys holds the stream's keys, for a swapped join that reads the stream before the right side.
type streamKeys struct {
	lock     sync.Mutex
	keys     vector.Batch
	swapped  bool // reset to false if there are too many keys
	once     sync.Once
	keyIndex index
}

// CanSwap implements operator.Swapper.
func (j *Join) CanSwap() bool { return !j.keepsRight && len(j.left.keys) > 0 }

// Swap implements operator.Swapper.
func (j *Join) Swap() operator.Push {
	w := &j.streamKeys
	w.swapped = true
	return func(in *vector.Batch, _ operator.Output) error {
		var rowBuf []int32
		rows := j.left.matchableRows(&rowBuf, in)
		w.lock.Lock()
		defer w.lock.Unlock()
		if !w.swapped || len(rows) == 0 {
			return nil
		}
		w.keys.Append(&vector.Batch{Cols: in.Columns(nil, j.left.keys), Len: in.Len}, rows)
		if 2*w.keys.Size()+indexBytes*int64(w.keys.Len) > j.account.MaxReserved()/4 {
			w.keys, w.swapped = vector.Batch{}, false
		}
		return nil
	}
}

// rowsWithMatch returns the right rows whose key occurs in the stream, or all rows if the stream's keys are not
// known.
func (j *Join) rowsWithMatch(ctx context.Context, s *searchBuffers, in *vector.Batch) (_ []int32, err error) {
	w := &j.streamKeys
	if !w.swapped {
		return vector.Rows(in.Len), nil
	}
	w.once.Do(func() {
		err = w.keyIndex.build(ctx, j.account.Budget, s, &w.keys, j.keysOnly(), false)
		j.account.RecordPeak(w.keys.Size() + indexBytes*int64(w.keys.Len))
		w.keys = vector.Batch{}
	})
	return w.keyIndex.matchingRows(s, in, &j.right), err
}
