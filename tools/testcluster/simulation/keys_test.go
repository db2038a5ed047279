package simulation

import (
	"cmp"
	"testing"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/trust/pki"
)

// Random callers renew and revoke random keys, while time passes. A model says which keys work.
func TestKeysAreRenewed(t *testing.T) {
	type key struct {
		*v1.Key
		client v1.IdentityServiceClient
	}
	works := func(k key) bool { return !k.Revoked && time.Now().Before(k.Expires.AsTime()) }
	forSeeds(t, 2, func(c *cluster) {
		c.start(1, 0)
		c.newWorkload()
		ctx, operator := c.t.Context(), v1.NewIdentityServiceClient(c.api)
		var keys []key
		for _, of := range [][2]string{{"", "netboot"}, {herd, "admin"}, {herd, "runner"}, {registerHerd, "admin"}} {
			resp, err := operator.CreateKey(ctx, &v1.CreateKeyRequest{Herd: of[0], Role: of[1], TtlSeconds: 5})
			c.must(err)
			api, err := apiclient.New(apiclient.Config{
				Addresses: c.apiAddresses(), TLS: pki.ClientTLS(pki.ClientOptions{Root: c.root.Cert()}), APIKey: resp.Secret, Dial: c.desk.Dial,
			})
			c.must(err)
			defer api.Close()
			keys = append(keys, key{resp.Key, v1.NewIdentityServiceClient(api)})
		}
		for step := range 100 {
			time.Sleep(2 * time.Second) // the lifetimes are odd, so no key expires during a call
			target, caller := pick(c.random, keys), pick(c.random, keys)
			if _, err := target.client.WhoAmI(ctx, &v1.WhoAmIRequest{}); works(target) != (err == nil) {
				c.violation("using %v: %v", target, err)
			}
			allowed := works(caller) && caller.Role == "admin" && caller.Herd == target.Herd && caller != target
			if c.random.IntN(2) == 0 {
				caller.client = operator
				allowed = true
			}
			ttl := pick(c.random, []int64{0, 3, 9})
			renewed, err := caller.client.RenewKey(ctx, &v1.RenewKeyRequest{Id: target.Id, TtlSeconds: ttl})
			if (allowed && !target.Revoked) != (err == nil) {
				c.violation("%v renews %v: %v", caller, target, err)
			} else if err == nil {
				want := time.Now().Add(cmp.Or(time.Duration(ttl)*time.Second, identity.DefaultKeyLife))
				if ttl == 0 && target.Role == "netboot" {
					want = pki.NoExpiry()
				}
				if renewed.Expires.AsTime().Sub(want).Abs() > time.Second {
					c.violation("%v should expire at %v", renewed, want)
				}
				target.Expires = renewed.Expires
			}
			if step > 80 {
				_, err := operator.RevokeKey(ctx, &v1.RevokeKeyRequest{Id: target.Id})
				c.must(err)
				target.Revoked = true
			}
		}
	})
}
