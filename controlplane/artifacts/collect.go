package artifacts

import (
	"context"
	"encoding/json"
	"strings"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/errs"
)

const collectEvery = 5 * time.Minute

// Collect, which the leader runs until ctx ends, forgets blobs that nothing refers to.
func (s *Store) Collect(ctx context.Context) error {
	for {
		select {
		case <-time.After(s.scaled(collectEvery)):
		case <-ctx.Done():
			return nil
		}
		if err := s.CollectOnce(ctx); err != nil && ctx.Err() == nil {
			s.log.Warn("blobs not collected", "err", err)
		}
	}
}

// forgetAtOnce bounds one entry.
const forgetAtOnce = 1000

// CollectOnce forgets the blobs that nothing refers to and that were registered longer ago
// than the grace period, as far as this process knows: what was registered before its first
// call is that much younger. The files go when each replica sees the entry.
func (s *Store) CollectOnce(ctx context.Context) error {
	v, err := s.cfg.Barn.View(ctx, barn.Stale)
	if err != nil {
		return err
	}
	s.ages.mark(v.Index(), time.Now())
	cmd := forgetting{Upto: s.ages.upto(time.Now(), s.cfg.Grace)}
	v.Range(blobPrefix, func(key string, _ barn.Value) bool {
		if digest := strings.TrimPrefix(key, blobPrefix); garbage(v, digest, cmd.Upto) {
			cmd.Digests = append(cmd.Digests, digest)
		}
		return len(cmd.Digests) < forgetAtOnce
	})
	if len(cmd.Digests) == 0 {
		return nil
	}
	payload, err := json.Marshal(cmd)
	if err != nil {
		return errs.E(errs.Internal, "forget blobs", "%w", err)
	}
	_, err = s.cfg.Barn.Propose(ctx, barn.Command{
		Kind: CmdForget, Version: 2, Payload: payload, Principal: "system:artifacts", Time: time.Now(), Essential: true,
	})
	return err
}
