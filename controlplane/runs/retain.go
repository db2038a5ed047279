package runs

import (
	"context"
	"math"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/retention"
	"github.com/runink/runink/controlplane/runs/lifecycle"
)

// How often retention runs, and how many runs one Raft entry deletes.
const (
	retentionInterval = time.Minute
	deleteBatchSize   = 200
)

// EnforceRetention deletes finished runs and lineage records that are past their retention, until ctx is done. It runs on the
// leader. lineage returns up to limit of the oldest lineage records from before the given time.
func (m *Manager) EnforceRetention(ctx context.Context, lineage func(r barn.Reader, before time.Time, limit int) ([]string, error)) error {
	var runCutoff, lineageCutoff retention.Cutoff
	for {
		select {
		case <-time.After(m.cfg.TimeScale.Apply(retentionInterval)):
		case <-ctx.Done():
			return nil
		}
		if err := m.retainOnce(ctx, time.Now(), &runCutoff, &lineageCutoff, lineage); err != nil && ctx.Err() == nil {
			m.log.Warn("cannot delete old runs", "err", err)
		}
	}
}

func (m *Manager) retainOnce(ctx context.Context, now time.Time, runCutoff, lineageCutoff *retention.Cutoff, lineage func(barn.Reader, time.Time, int) ([]string, error)) error {
	v, err := m.localView(ctx)
	if err != nil {
		return err
	}
	settings, err := retention.Read(v)
	if err != nil {
		return err
	}
	skew := m.aheadOfCluster() // so that a fast, uncorrected clock does not delete anything early
	cutoff, byAge := runCutoff.At(now, saturatingAdd(settings.RunAge(), skew))
	for {
		expired, err := m.oldRuns(ctx, settings.Runs, cutoff, byAge)
		if err != nil {
			return err
		}
		var deleted lifecycle.Deleted
		if len(expired) > 0 {
			deletion := lifecycle.Deletion{Runs: expired, ByRetention: true, FreeSpace: m.cfg.Barn.IsAnyDiskLow()}
			if err := m.propose(ctx, lifecycle.Principal, lifecycle.CmdDelete, "", true, deletion, &deleted); err != nil {
				return err
			}
		}
		if deleted.Runs < deleteBatchSize {
			break
		}
	}
	if cutoff, byAge = lineageCutoff.At(now, saturatingAdd(settings.LineageAge(), skew)); !byAge {
		return nil
	}
	for {
		if v, err = m.localView(ctx); err != nil {
			return err
		}
		expired, err := lineage(v, cutoff, deleteBatchSize)
		if err != nil || len(expired) == 0 {
			return err
		}
		if err := m.propose(ctx, lifecycle.Principal, lifecycle.CmdForget, "", true, lifecycle.LineageDeletion{Runs: expired}, nil); err != nil {
			return err
		}
	}
}

// saturatingAdd adds two durations without overflowing. The maximum duration is a valid age, which means "keep
// forever".
func saturatingAdd(age, extra time.Duration) time.Duration {
	return age + min(extra, math.MaxInt64-age)
}

// oldRuns returns the finished runs that exceed the count limit, oldest first. If byAge is set, it also returns the
// runs that ended before the given time.
func (m *Manager) oldRuns(ctx context.Context, maxRuns int64, cutoff time.Time, byAge bool) ([]string, error) {
	v, err := m.localView(ctx)
	if err != nil {
		return nil, err
	}
	ids, total, v, err := m.index.oldest(ctx, m.cfg.Barn, v, deleteBatchSize)
	if err != nil {
		return nil, err
	}
	for i, id := range ids {
		if int64(total-i) > maxRuns {
			continue
		}
		st, err := m.tables.State(v, id)
		if err != nil {
			return nil, err
		}
		if !byAge || !st.Ended.Before(cutoff) {
			return ids[:i], nil
		}
	}
	return ids, nil
}
