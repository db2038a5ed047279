package artifacts

import (
	"context"
	"encoding/json"
	"strings"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/retry"
)

const collectInterval = 5 * time.Minute

// Collect periodically unregisters unreferenced blobs until ctx is cancelled. It runs on the leader.
func (s *Store) Collect(ctx context.Context) error {
	for {
		if retry.Sleep(ctx, s.cfg.TimeScale.Apply(collectInterval)) != nil {
			return nil
		}
		if err := s.CollectOnce(ctx); err != nil && ctx.Err() == nil {
			s.log.Warn("blob garbage collection failed", "err", err)
		}
	}
}

// maxForgetBatch is the maximum number of blobs that one log entry unregisters.
const maxForgetBatch = 1000

// CollectOnce unregisters each unreferenced blob whose registration is older than the grace period. If a blob was
// registered before this process first called CollectOnce, its age is measured from that first call. Each replica
// deletes its files after it has applied the entry.
func (s *Store) CollectOnce(ctx context.Context) error {
	v, err := s.cfg.Barn.View(ctx, barn.Stale)
	if err != nil {
		return err
	}
	s.ages.mark(v.Index(), time.Now())
	cmd := forgetRequest{Upto: s.ages.newestOlderThan(time.Now(), s.cfg.Grace)}
	v.Range(blobPrefix, func(key string, _ barn.Value) bool {
		if digest := strings.TrimPrefix(key, blobPrefix); IsUnused(v, digest, cmd.Upto) {
			cmd.Digests = append(cmd.Digests, digest)
		}
		return len(cmd.Digests) < maxForgetBatch
	})
	if len(cmd.Digests) == 0 {
		return nil
	}
	payload, err := json.Marshal(cmd)
	if err != nil {
		return errs.E(errs.Internal, "unregister blobs", "%w", err)
	}
	_, err = s.cfg.Barn.Propose(ctx, barn.Command{
		Kind: CmdForget, Version: 2, Payload: payload, Principal: "system:artifacts", Time: time.Now(), Essential: true,
	})
	return err
}
