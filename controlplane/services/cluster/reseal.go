package cluster

import (
	"context"
	"slices"
	"time"

	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/replica"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/errs"
)

// formerKeyKept is how long the former key stays when it seals nothing any more: clients repeat a request for half a
// minute, and the answer to one of before the rotation is found with that key.
const formerKeyKept = 40 * time.Second

// finishRotations seals anew what the former key seals, and then has it deleted. Whoever leads goes on with what is
// left.
func (s *server) finishRotations(ctx context.Context) error {
	return replica.Whenever(ctx, s.h.Barn, func(c identity.Cluster) error {
		old := c.Rotation.Old
		if old == "" {
			return nil
		}
		if err := s.resealAuthorities(ctx, c); err != nil {
			return err
		}
		for {
			if some, err := s.h.Secrets.Reseal(ctx, service.ClusterPrincipal, old); err != nil {
				return err
			} else if !some {
				break
			}
		}
		s.h.Log.Info("every secret is sealed with the new key", "key", c.KEK, "former", old)
		service.Wait(ctx, s.h.Scaled(formerKeyKept))
		if ctx.Err() != nil {
			return ctx.Err()
		}
		return s.h.ProposeAs(ctx, service.ClusterPrincipal, identity.CmdKEKForget, identity.KEKForget{Old: old}, "", nil)
	})
}

func (s *server) resealAuthorities(ctx context.Context, c identity.Cluster) error {
	if !slices.ContainsFunc(replica.SealedKeys(&c), func(k replica.SealedKey) bool { return k.Box.KEK != c.KEK }) {
		return nil
	}
	kek, err := s.h.Keys.Key(c.KEK)
	if err != nil {
		return err
	}
	for _, k := range replica.SealedKeys(&c) {
		plain, err := s.h.Keys.Open(*k.Box, k.Context...)
		if err != nil {
			return errs.Wrap("seal authorities anew", err)
		}
		if *k.Box, err = kek.Seal(plain, k.Context...); err != nil {
			return err
		}
	}
	return s.h.ProposeAs(ctx, service.ClusterPrincipal, identity.CmdKEKReseal, identity.KEKReseal{Revision: c.Revision, Cluster: c}, "", nil)
}
