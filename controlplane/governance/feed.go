package governance

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/runink/runink/controlplane/barn"
)

// Feed lists the keys below a prefix in the order of their last change. Whoever stores the log index up to which it
// has worked continues there after a restart or a change of leader, and needs no queue in Barn.
//
// A Feed is for one goroutine at a time.
type Feed struct {
	Barn   *barn.Barn
	Prefix string

	watcher *barn.Watcher
	after   uint64
	pending []Changed // by Index; a key that changed several times is listed several times
}

// Changed is a key with the log index of the command that wrote it.
type Changed struct {
	Key   string
	Index uint64
}

// Next returns the first keys of v that were written last after a log index: about limit of them, and always all
// of one command. Deleted keys are left out.
func (f *Feed) Next(ctx context.Context, v barn.View, after uint64, limit int) (batch []Changed, err error) {
	if after < f.after {
		f.watcher = nil
	}
	f.after = after
	for {
		f.pending = f.pending[f.stale(v):]
		if len(f.pending) > limit && f.watcher != nil {
			break
		}
		if grew, err := f.fill(ctx, v); err != nil {
			return nil, err
		} else if !grew {
			break
		}
	}
	for _, c := range f.pending {
		if c.Index > v.Index() || len(batch) >= limit && c.Index != batch[len(batch)-1].Index {
			break
		}
		if current(v, c) {
			batch = append(batch, c)
		}
	}
	return batch, nil
}

// stale counts the changes at the head of the list that are done or overtaken.
func (f *Feed) stale(v barn.View) int {
	for i, c := range f.pending {
		if c.Index > v.Index() || c.Index > f.after && current(v, c) {
			return i
		}
	}
	return len(f.pending)
}

func current(v barn.View, c Changed) bool {
	value, ok := v.Get(c.Key)
	return ok && value.Rev == c.Index
}

// fill lists all changes since the last call, or those of v if Barn does not keep them any more.
func (f *Feed) fill(ctx context.Context, v barn.View) (grew bool, err error) {
	for f.watcher != nil {
		events, _, err := f.watcher.Poll()
		if errors.Is(err, barn.ErrCompacted) {
			break
		}
		if err != nil || len(events) == 0 {
			return grew, err
		}
		for _, e := range events {
			if !e.Deleted {
				f.pending, grew = append(f.pending, Changed{e.Key, e.Value.Rev}), true
			}
		}
	}
	f.pending = nil
	if f.watcher, err = f.Barn.Watch(ctx, f.Prefix, v.Cursor()); err != nil {
		return false, err
	}
	v.Range(f.Prefix, func(key string, value barn.Value) bool {
		if value.Rev > f.after {
			f.pending = append(f.pending, Changed{key, value.Rev})
		}
		return true
	})
	slices.SortStableFunc(f.pending, func(a, b Changed) int { return cmp.Compare(a.Index, b.Index) })
	return true, nil
}
