package governance

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/runink/runink/controlplane/barn"
)

// Feed lists the keys under a prefix in the order in which they were last modified. A consumer that stores the last
// log index it has processed can resume from that index after a restart or a leader change, so it needs no queue in
// Barn.
//
// A Feed is not safe for concurrent use.
type Feed struct {
	Barn   *barn.Barn
	Prefix string

	watcher    *barn.Watcher
	afterIndex uint64
	pending    []Change // sorted by Index; a key appears once for each change
}

// Change is a key and the log index of the command that wrote it.
type Change struct {
	Key   string
	Index uint64
}

// Next returns the next keys in v whose last write has a log index greater than afterIndex. It returns about limit
// keys, and never splits the keys written by one command across batches. Deleted keys are omitted.
func (f *Feed) Next(ctx context.Context, v barn.View, afterIndex uint64, limit int) (batch []Change, err error) {
	if afterIndex < f.afterIndex {
		f.watcher = nil
	}
	f.afterIndex = afterIndex
	for {
		f.pending = f.pending[f.countStale(v):]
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
		if isCurrent(v, c) {
			batch = append(batch, c)
		}
	}
	return batch, nil
}

// countStale returns the number of changes at the head of f.pending that have already been processed or have been
// superseded.
func (f *Feed) countStale(v barn.View) int {
	for i, c := range f.pending {
		if c.Index > v.Index() || c.Index > f.afterIndex && isCurrent(v, c) {
			return i
		}
	}
	return len(f.pending)
}

func isCurrent(v barn.View, c Change) bool {
	value, ok := v.Get(c.Key)
	return ok && value.Rev == c.Index
}

// fill appends all changes since the previous call to f.pending. If Barn has compacted those changes, fill rebuilds
// the list by scanning v.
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
				f.pending, grew = append(f.pending, Change{e.Key, e.Value.Rev}), true
			}
		}
	}
	f.pending = nil
	if f.watcher, err = f.Barn.Watch(ctx, f.Prefix, v.Cursor()); err != nil {
		return false, err
	}
	for key, value := range barn.Scan(v, f.Prefix) {
		if value.Rev > f.afterIndex {
			f.pending = append(f.pending, Change{key, value.Rev})
		}
	}
	slices.SortStableFunc(f.pending, func(a, b Change) int { return cmp.Compare(a.Index, b.Index) })
	return true, nil
}
