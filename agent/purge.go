package agent

import (
	"context"
	"errors"
	"slices"
	"time"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/internal/wake"
)

// namesPerPurgeRequest is the limit of each list in a PurgeNodeRequest.
const namesPerPurgeRequest = 1000

// wantPurge passes DesiredState.purge to purgeLoop.
func (a *Agent) wantPurge(generation uint64) {
	if a.purgeWanted.Swap(generation) != generation {
		wake.Up(a.purgeDue)
	}
}

// purgeLoop removes deleted data from the node after each erasure, until ctx is done. A new agent does so once, because it may
// have missed one.
func (a *Agent) purgeLoop(ctx context.Context) {
	b := retry.Jittered(a.cfg.TimeScale.Apply(100*time.Millisecond), a.cfg.TimeScale.Apply(5*time.Second))
	for {
		select {
		case <-a.purgeDue:
		case <-ctx.Done():
			return
		}
		b.Reset()
		generation, finished := a.purgeWanted.Load(), a.finishedAttempts()
		for generation != 0 {
			err := a.purge(ctx, generation, finished)
			if err == nil {
				break
			}
			if !errors.Is(err, errs.Conflict) && ctx.Err() == nil {
				a.cfg.Log.Warn("cannot remove erased data; will retry", "err", err)
			}
			if b.Wait(ctx) != nil {
				return
			}
		}
	}
}

func (a *Agent) finishedAttempts() (ids []string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for id, t := range a.attempts {
		if t.finished() {
			ids = append(ids, id)
		}
	}
	return ids
}

// purge removes the cached blobs and the logs that the cluster has deleted. It first needs the finished attempts to be gone,
// because their directories have their parameters and outputs.
//
// Errors: Conflict if something is still in use.
func (a *Agent) purge(ctx context.Context, generation uint64, finished []string) error {
	if slices.ContainsFunc(a.finishedAttempts(), func(id string) bool { return slices.Contains(finished, id) }) {
		return errs.E(errs.Conflict, "purge", "a finished slice has not been removed yet")
	}
	api := apiv1.NewForgettingServiceClient(a.cfg.API)
	blobs, cacheErr := a.cache.Digests()
	logs, logsErr := a.logs.Retained()
	if err := errors.Join(cacheErr, logsErr); err != nil {
		return err
	}
	for len(blobs)+len(logs) > 0 {
		req := &apiv1.PurgeNodeRequest{Blobs: blobs[:min(len(blobs), namesPerPurgeRequest)], Logs: logs[:min(len(logs), namesPerPurgeRequest)]}
		blobs, logs = blobs[len(req.Blobs):], logs[len(req.Logs):]
		deleted, err := api.PurgeNode(ctx, req)
		if err != nil {
			return err
		}
		if err := errors.Join(a.cache.Remove(deleted.Blobs), a.logs.Remove(deleted.Logs)); err != nil {
			return err
		}
	}
	_, err := api.PurgeNode(ctx, &apiv1.PurgeNodeRequest{Done: generation})
	return err
}
