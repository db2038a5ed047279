package runs

import (
	"cmp"
	"context"
	"math"
	"slices"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/retention"
	"github.com/runink/runink/controlplane/runs/lifecycle"
	"github.com/runink/runink/internal/retry"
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
	var keeper outputKeeper
	for {
		if retry.Sleep(ctx, m.cfg.TimeScale.Apply(retentionInterval)) != nil {
			return nil
		}
		if err := m.retainOnce(ctx, time.Now(), &keeper, &runCutoff, &lineageCutoff, lineage); err != nil && ctx.Err() == nil {
			m.log.Warn("cannot delete old runs", "err", err)
		}
	}
}

func (m *Manager) retainOnce(ctx context.Context, now time.Time, keeper *outputKeeper, runCutoff, lineageCutoff *retention.Cutoff, lineage func(barn.Reader, time.Time, int) ([]string, error)) error {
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
	expired, err := m.oldRuns(ctx, keeper, settings.Runs, cutoff, byAge)
	if err != nil {
		return err
	}
	for batch := range slices.Chunk(expired, deleteBatchSize) {
		deletion := lifecycle.Deletion{Runs: batch, ByRetention: true, FreeSpace: m.cfg.Barn.IsAnyDiskLow()}
		if err := m.propose(ctx, lifecycle.Principal, lifecycle.CmdDelete, "", true, deletion, nil); err != nil {
			return err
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
// runs that ended before the given time. Runs that hold the only copy of rows do not count.
func (m *Manager) oldRuns(ctx context.Context, keeper *outputKeeper, maxRuns int64, cutoff time.Time, byAge bool) (expired []string, _ error) {
	v, err := m.localView(ctx)
	if err != nil {
		return nil, err
	}
	ids, v, err := m.index.finished(ctx, m.cfg.Barn, v)
	if err != nil {
		return nil, err
	}
	tooOld := 0
	for ; byAge && tooOld < len(ids); tooOld++ {
		st, err := m.tables.State(v, ids[tooOld])
		if err != nil {
			return nil, err
		}
		if !st.Ended.Before(cutoff) {
			break
		}
	}
	if tooOld == 0 && int64(len(ids)) <= maxRuns {
		return nil, nil
	}
	kept, keptErr := m.keptRuns(ctx, v, keeper, ids)
	outlastsAge, settingErr := retention.KeepsOnlyCopies(v)
	if err := cmp.Or(keptErr, settingErr); err != nil {
		return nil, err
	}
	excess := int64(len(ids)-len(kept)) - maxRuns
	for i, id := range ids {
		if kept[id] && (outlastsAge || i >= tooOld) {
			continue
		}
		if i < tooOld || excess > 0 {
			expired = append(expired, id)
		}
		if !kept[id] {
			excess--
		}
	}
	return expired, nil
}
