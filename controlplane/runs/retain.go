package runs

import (
	"context"
	"math"
	"time"

	"github.com/runink/runink/controlplane/retention"
	"github.com/runink/runink/controlplane/runs/lifecycle"
	"github.com/runink/runink/controlplane/runs/model"
)

// How often old runs are looked for, and how many of them one entry deletes.
const (
	retainEvery  = time.Minute
	deleteAtOnce = 200
)

// Retain deletes ended runs and lineage that retention keeps no longer, until ctx ends. It runs on the
// leader. lineage names the oldest records.
func (m *Manager) Retain(ctx context.Context, lineage func(r model.Reader, before time.Time, limit int) ([]string, error)) error {
	var runs, records retention.Cutoff
	for {
		select {
		case <-time.After(m.scaled(retainEvery)):
		case <-ctx.Done():
			return nil
		}
		if err := m.retainOnce(ctx, time.Now(), &runs, &records, lineage); err != nil && ctx.Err() == nil {
			m.log.Warn("old runs are not deleted", "err", err)
		}
	}
}

func (m *Manager) retainOnce(ctx context.Context, now time.Time, runs, records *retention.Cutoff, lineage func(model.Reader, time.Time, int) ([]string, error)) error {
	v, err := m.stale(ctx)
	if err != nil || v.StateVersion() < 2 { // the release before deletes nothing
		return err
	}
	keep, err := retention.Read(v)
	if err != nil {
		return err
	}
	fast := m.beforeOthers() // a clock that nobody corrects deletes nothing early
	before, aged := runs.At(now, longer(keep.RunAge(), fast))
	for {
		old, err := m.oldRuns(ctx, keep.Runs, before, aged)
		if err != nil {
			return err
		}
		var done lifecycle.Deleted
		if len(old) > 0 {
			if err := m.propose(ctx, lifecycle.Principal, lifecycle.CmdDelete, "", true, lifecycle.Deletion{Runs: old, Old: true}, &done); err != nil {
				return err
			}
		}
		if done.Runs < deleteAtOnce {
			break
		}
	}
	if before, aged = records.At(now, longer(keep.LineageAge(), fast)); !aged {
		return nil
	}
	for {
		if v, err = m.stale(ctx); err != nil {
			return err
		}
		old, err := lineage(v, before, deleteAtOnce)
		if err != nil || len(old) == 0 {
			return err
		}
		if err := m.propose(ctx, lifecycle.Principal, lifecycle.CmdForget, "", true, lifecycle.Forgetting{Runs: old}, nil); err != nil {
			return err
		}
	}
}

// longer is the sum of two durations, or the longest one there is: that is an age for who keeps things for ever.
func longer(age, by time.Duration) time.Duration { return age + min(by, math.MaxInt64-age) }

// oldRuns returns ended runs beyond the number that is kept, and, if aged, those that ended before a time,
// oldest first.
func (m *Manager) oldRuns(ctx context.Context, number int64, before time.Time, aged bool) ([]string, error) {
	v, err := m.stale(ctx)
	if err != nil {
		return nil, err
	}
	ids, all, v, err := m.listing.oldest(ctx, m.cfg.Barn, v, deleteAtOnce)
	if err != nil {
		return nil, err
	}
	for i, id := range ids {
		if int64(all-i) > number {
			continue
		}
		st, err := m.tables.State(v, id)
		if err != nil {
			return nil, err
		}
		if !aged || !st.Ended.Before(before) {
			return ids[:i], nil
		}
	}
	return ids, nil
}
