package rights

import (
	"cmp"
	"context"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/feature"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/internal/trust/pki"
)

const (
	bootKeyInterval = 30 * time.Second
	day             = 24 * time.Hour
)

// Lead implements service.Leader. Old keys appear when the state version rises, and when an old backup is loaded.
func (i *server) Lead(ctx context.Context) error {
	// Only whole days of one leadership count as idle, so neither an outage nor a jump of the clock can make a key expire.
	dayStart, usedToday := time.Now(), map[string]bool{}
	for retry.Sleep(ctx, i.h.TimeScale.Apply(bootKeyInterval)) == nil {
		isDayOver := time.Since(dayStart) >= day
		if err := cmp.Or(i.extendBootKeys(ctx), i.recordBootKeyUse(ctx, usedToday, isDayOver)); err != nil {
			return err
		}
		if isDayOver {
			dayStart, usedToday = time.Now(), map[string]bool{}
		}
	}
	return nil
}

// recordBootKeyUse renews the keys that have been used, and adds them to usedToday. At the end of a day, it ages the others.
func (i *server) recordBootKeyUse(ctx context.Context, usedToday map[string]bool, isDayOver bool) error {
	v, err := i.h.Barn.View(ctx, barn.Stale)
	if err != nil || !v.Has(feature.IdleBootKeys) {
		return err
	}
	keys, err := identity.KeysOf(v, "")
	if err != nil {
		return err
	}
	for _, k := range keys {
		if _, isUsed := i.h.UsedBootKeys.LoadAndDelete(k.ID); isUsed {
			usedToday[k.ID] = true
		}
		use := identity.KeyUse{ID: k.ID, IsUsed: usedToday[k.ID]}
		if (use.IsUsed || isDayOver) && use.Changes(k, time.Now()) {
			if err := i.h.ProposeAs(ctx, service.ClusterPrincipal, identity.CmdKeyUse, use, "", nil); err != nil {
				return err
			}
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
