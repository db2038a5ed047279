package rights_test

import (
	"errors"
	"testing"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/controlplane/services/rights"
	"github.com/runink/runink/internal/trust/pki"
	"github.com/runink/runink/tools/testcluster/inprocess"
)

// TestYearsPass, in the simulation, shows that time without power does not count.
func TestBootKeyExpiresOnlyWhenUnused(t *testing.T) {
	c := inprocess.New(t)
	hosts := c.TrackHosts()
	c.Bootstrap()
	operator, h := operatorOf(c), hosts.WaitLeader(c)
	create := func(ttl int64) holder {
		resp, err := operator.api().CreateKey(c.Context(), &v1.CreateKeyRequest{Role: identity.KeyNetboot, TtlSeconds: ttl})
		if err != nil {
			t.Fatal(err)
		}
		return holder{resp.Key, c, inprocess.Credential{Key: resp.Secret}}
	}
	used, returning, shortened, temporary := create(0), create(0), create(0), create(hour)
	// The days end on a Host of their own, so that the leader's loop cannot take a use away from them.
	calendar := &service.Host{Barn: h.Barn}
	passDays := func(n int) {
		t.Helper()
		for range n {
			calendar.UsedBootKeys.Store(used.Id, true)
			if err := rights.EndDay(c.Context(), calendar); err != nil {
				t.Fatal(err)
			}
		}
	}
	expectLeft := func(when string, k holder, want time.Duration) {
		t.Helper()
		left := time.Until(k.expiry()).Round(time.Hour)
		if k.expiry().Equal(pki.NoExpiry()) {
			left = 0
		}
		if left != want {
			t.Errorf("%s: the key expires in %v, want %v (0 for never)", when, left, want)
		}
	}
	passDays(identity.MaxIdleDays - 1)
	expectLeft("a day before the limit", returning, 0)
	passDays(2)
	expectLeft("after the limit", returning, 30*24*time.Hour)
	expectLeft("in use", used, 0)
	if _, err := operator.renew(shortened, hour); err != nil {
		t.Fatal(err)
	}

	expectWorking(t, true, returning, shortened, temporary)
	c.Eventually("the use renews the key", func() error {
		if err := rights.EndDay(c.Context(), h); err != nil || returning.expiry().Equal(pki.NoExpiry()) {
			return err
		}
		return errors.New("it still has an expiry time")
	})
	expectLeft("with --ttl", temporary, time.Hour)
	expectLeft("renewed with --ttl", shortened, time.Hour)
}
