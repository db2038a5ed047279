package distinct

import (
	"encoding/binary"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/state"
	"github.com/runink/runink/pipeline/vector"
)

// within passes the first row of a key on at once, and drops the others until some time after it.
type within struct {
	*operator.Keyed
	keys []int
}

func newWithin(s *operator.Setup, keys []int) (*within, error) {
	k, err := operator.NewKeyed(s)
	if err != nil {
		return nil, err
	}
	k.Fire, k.Forms = k.Expire, []state.Form{{Key: state.KeyOf(s.In(0), keys)}}
	return &within{k, keys}, nil
}

// Use implements operator.Operator.
func (w *within) Use(out []bool) [][]bool {
	return [][]bool{w.WithTime(operator.With(out, w.keys...), 0)}
}

// Worker implements operator.Operator.
func (w *within) Worker(int, int) operator.Push {
	var (
		names operator.Keys
		rows  []int32
		kept  vector.Batch
		value []byte
	)
	span, forever := int64(w.Timed.TTL), w.Timed.TTL == plan.Forever
	closes, keep := func(t int64) int64 { return t + span }, span
	if forever {
		closes = nil
	} else if len(w.Timed.Times) > 0 {
		keep += span // so that each row that is not late still finds the first one
	}
	return w.InOrder(func(in *vector.Batch, out operator.Output) error {
		timely, err := w.Timely(in, 0, out, closes)
		if err != nil {
			return err
		}
		in, rows = timely.Rows, rows[:0]
		names.Take(in.Columns(nil, w.keys), in.Len)
		for row, t := range timely.Times {
			key, group := names.Of(row)
			if w.Table.Find(key) {
				value = w.Table.Value(value[:0])
				if first, _ := state.Varint(value); forever || t < first+span {
					continue
				}
			}
			timer := int64(state.Never)
			if !forever {
				timer = t + keep
			}
			value, rows = binary.AppendVarint(value[:0], t), append(rows, int32(row))
			w.Table.Set(group, value, timer)
		}
		return out.Emit(kept.Keep(in, rows, nil))
	})
}
