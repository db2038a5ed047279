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
		lifetimes := map[string]int64{}
		for step := range 100 {
			time.Sleep(2 * time.Second) // the lifetimes are odd, so no key expires during a call
			target, caller := pick(c.random, keys), pick(c.random, keys)
			if _, err := target.client.WhoAmI(ctx, &v1.WhoAmIRequest{}); works(target) != (err == nil) {
				c.violation("using %v: %v", target, err)
			}
			allowed := c.random.IntN(2) == 0 // The operator has created all the keys, so none may renew another.
			if allowed {
				caller.client = operator
			}
			ttl := pick(c.random, []int64{0, 3, 9})
			renewed, err := caller.client.RenewKey(ctx, &v1.RenewKeyRequest{Id: target.Id, TtlSeconds: ttl})
			if (allowed && !target.Revoked) != (err == nil) {
				c.violation("%v renews %v: %v", caller, target, err)
			} else if err == nil {
				lifetimes[target.Id] = cmp.Or(ttl, lifetimes[target.Id], 5)
				want := time.Now().Add(time.Duration(lifetimes[target.Id]) * time.Second)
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

// Only a boot server's key that has the default lifetime of release 0.4, and still works, loses its expiry time.
func TestUpgradeExtendsBootKeys(t *testing.T) {
	forSeeds(t, 2, func(c *cluster) {
		c.stateVersion = 4
		c.start(1, 0)
		defer c.oracle.disrupt()()
		c.newWorkload()
		ctx, api := c.t.Context(), v1.NewIdentityServiceClient(c.api)
		permanent := map[string]bool{}
		createKeys := func(old bool) {
			for range 20 {
				of := pick(c.random, [][2]string{{"", "netboot"}, {herd, "runner"}})
				life := pick(c.random, []time.Duration{0, identity.DefaultKeyLife, 31 * day})
				if old { // That release had one default for all keys.
					life = cmp.Or(life, identity.DefaultKeyLife)
				}
				resp, err := api.CreateKey(ctx, &v1.CreateKeyRequest{Herd: of[0], Role: of[1], TtlSeconds: int64(life.Seconds())})
				c.must(err)
				permanent[resp.Key.Id] = of[1] == "netboot" && (life == 0 || old && life == identity.DefaultKeyLife)
			}
		}
		restartAfter := func(d time.Duration) {
			restart := c.switchOff(c.controls[0])
			c.must(c.api.Close())
			c.skipped.Add(int64(d))
			time.Sleep(d)
			restart.run()
			c.api = c.dialAsOperator()
			api = v1.NewIdentityServiceClient(c.api)
			time.Sleep(time.Minute)
		}
		c.must(c.login.Close())
		createKeys(true)
		restartAfter(identity.DefaultKeyLife)
		clear(permanent)
		createKeys(true)
		c.stateVersion = 0
		restartAfter(upTo(c.random, 29*day))
		createKeys(false)
		time.Sleep(time.Minute)
		list, err := api.ListKeys(ctx, &v1.ListKeysRequest{})
		c.must(err)
		if len(list.Keys) != 60 {
			c.violation("%d keys are left", len(list.Keys))
		}
		for _, k := range list.Keys {
			if k.Expires.AsTime().Equal(pki.NoExpiry()) != permanent[k.Id] {
				c.violation("%v should be valid until it is revoked: %t", k, permanent[k.Id])
			}
		}
		c.addSubmitHost()
	})
}
