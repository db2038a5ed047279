package rights

import (
	"context"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/internal/trust/pki"
)

const bootKeyInterval = 30 * time.Second

// Lead implements service.Leader. Old keys appear when the state version rises, and when an old backup is loaded.
func (i *server) Lead(ctx context.Context) error {
	for retry.Sleep(ctx, i.h.TimeScale.Apply(bootKeyInterval)) == nil {
		if err := i.extendBootKeys(ctx); err != nil {
			return err
		}
	}
	return nil
}

// extendBootKeys removes the expiry time that netboot keys used to get by default. It does not revive an expired key,
// because its owner may have relied on the expiry instead of revoking it.
func (i *server) extendBootKeys(ctx context.Context) error {
	v, err := i.h.Barn.View(ctx, barn.Stale)
	if err != nil {
		return err
	}
	keys, err := identity.Keys(v)
	if err != nil {
		return err
	}
	for _, k := range keys {
		hasOldDefault := k.Renewed.IsZero() && k.Lifetime().Round(time.Minute) == identity.DefaultKeyLife
		if k.Role != identity.KeyNetboot || !hasOldDefault || k.CheckActive(time.Now()) != nil {
			continue
		}
		p := identity.KeyRenew{ID: k.ID, Expires: pki.NoExpiry()}
		if err := i.h.ProposeAs(ctx, service.ClusterPrincipal, identity.CmdKeyRenew, p, "", nil); err != nil {
			return err
		}
	}
	return nil
}
