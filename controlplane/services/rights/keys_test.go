package rights_test

import (
	"errors"
	"testing"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/feature"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/tools/testcluster/inprocess"
)

const (
	herd = "analytics"
	hour = 3600
	year = 365 * 24 * hour
)

// holder is a caller. Key is nil for the operator.
type holder struct {
	*v1.Key
	c          *inprocess.Cluster
	credential inprocess.Credential
}

func operatorOf(c *inprocess.Cluster) holder { return holder{c: c, credential: c.AsOperator()} }

func (h holder) api() v1.IdentityServiceClient {
	return v1.NewIdentityServiceClient(h.c.DialAs(h.credential))
}

func (h holder) create(role string, ttl int64) holder {
	h.c.T.Helper()
	resp, err := h.api().CreateKey(h.c.Context(), &v1.CreateKeyRequest{Herd: herd, Role: role, TtlSeconds: ttl})
	if err != nil {
		h.c.T.Fatal(err)
	}
	return holder{resp.Key, h.c, inprocess.Credential{Key: resp.Secret}}
}

func (h holder) renew(k holder, ttl int64) (*v1.Key, error) {
	return h.api().RenewKey(h.c.Context(), &v1.RenewKeyRequest{Id: k.Id, TtlSeconds: ttl})
}

func (h holder) revoke(k holder) {
	h.c.T.Helper()
	if _, err := h.api().RevokeKey(h.c.Context(), &v1.RevokeKeyRequest{Id: k.Id}); err != nil {
		h.c.T.Fatal(err)
	}
}

func (h holder) expiry() time.Time {
	h.c.T.Helper()
	resp, err := operatorOf(h.c).api().ListKeys(h.c.Context(), &v1.ListKeysRequest{})
	for _, k := range resp.GetKeys() {
		if k.Id == h.Id {
			return k.Expires.AsTime()
		}
	}
	h.c.T.Fatalf("key %s is not listed: %v", h.Id, err)
	return time.Time{}
}

func expectWorking(t *testing.T, want bool, keys ...holder) {
	t.Helper()
	for i, k := range keys {
		_, err := k.api().WhoAmI(k.c.Context(), &v1.WhoAmIRequest{})
		if want && err != nil || !want && !errors.Is(err, errs.Unauthenticated) {
			t.Errorf("key %d: got %v; should it work? %t", i, err, want)
		}
	}
}

func TestKeyEndsWithTheKeyThatCreatedIt(t *testing.T) {
	operator := operatorOf(inprocess.OneNode(t))
	first, independent := operator.create("admin", 2*hour), operator.create("admin", year)
	child := first.create("admin", year)
	grandchild := child.create("viewer", 0)
	if first.Parent != "" || first.Creator != "operator:alice" || child.Parent != first.Id || child.Creator != "key:"+first.Id {
		t.Errorf("the keys are %v and %v", first.Key, child.Key)
	}
	expectSameExpiry := func(when string) {
		t.Helper()
		if want := first.expiry(); !child.expiry().Equal(want) || !grandchild.expiry().Equal(want) {
			t.Errorf("%s, the descendants expire at %v and %v, want %v", when, child.expiry(), grandchild.expiry(), want)
		}
	}
	expectSameExpiry("at first")
	for name, pair := range map[string][2]holder{"itself": {first, first}, "its parent": {child, first}, "another key": {independent, first}} {
		if _, err := pair[0].renew(pair[1], year); !errors.Is(err, errs.Denied) {
			t.Errorf("a key renews %s: got %v, want Denied", name, err)
		}
	}
	if err := errors.Join(inprocess.ErrOf(first.renew(child, year)), inprocess.ErrOf(operator.renew(grandchild, year))); err != nil {
		t.Fatal(err)
	}
	expectSameExpiry("after their renewal")
	if _, err := operator.renew(first, hour); err != nil {
		t.Fatal(err)
	}
	expectSameExpiry("after the first key was shortened")

	sibling := first.create("viewer", hour)
	first.revoke(sibling)
	expectWorking(t, true, first, child, grandchild)
	backup := operator.c.Snapshot()
	operator.revoke(first)
	expectWorking(t, false, first, child, grandchild)
	operator.c.Restore(backup)
	expectWorking(t, false, first, child, grandchild)
	expectWorking(t, true, independent)
}

func TestKeyEndsWithTheAccountThatCreatedIt(t *testing.T) {
	c := inprocess.OneNode(t)
	demoted := holder{c: c, credential: c.CreateAccount("demoted", service.Admin)}
	deleted := holder{c: c, credential: c.CreateAccount("deleted", service.Admin)}
	ofDemoted, ofDeleted := demoted.create("admin", hour), deleted.create("admin", hour)
	c.CreateAccount("demoted", service.Runner)
	expectWorking(t, false, ofDemoted)
	expectWorking(t, true, demoted, ofDeleted)
	if _, err := v1.NewAccountServiceClient(c.Operator()).Delete(c.Context(), &v1.DeleteAccountRequest{Herd: herd, Name: "deleted"}); err != nil {
		t.Fatal(err)
	}
	expectWorking(t, false, ofDeleted)
}

func TestKeysFromBeforeTheUpgradeStayIndependent(t *testing.T) {
	c := inprocess.OneNodeAtVersion(t, feature.OldestStateVersion)
	first := operatorOf(c).create("admin", hour)
	second := first.create("admin", year)
	c.UpgradeTo(feature.DependentKeys.Version())
	operatorOf(c).revoke(first)
	expectWorking(t, true, second)
	if second.Parent != "" || second.Creator != "key:"+first.Id {
		t.Errorf("the second key is %v", second.Key)
	}
}

// The run stays pending, because the cluster has no worker.
func TestIdleWatchEndsWithItsKey(t *testing.T) {
	c := inprocess.OneNode(t)
	run := c.Submit(inprocess.SlicesPlan(1, plan.Requires{}, plan.Affinity{}))
	admin := operatorOf(c).create("admin", hour)
	stream, err := v1.NewRunServiceClient(c.DialAs(admin.create("viewer", hour).credential)).Watch(c.Context(), &v1.WatchRunRequest{Id: run.Id})
	if err := inprocess.FirstRecvError(stream, err); err != nil {
		t.Fatal(err)
	}
	operatorOf(c).revoke(admin)
	for err == nil {
		_, err = stream.Recv()
	}
	if !errors.Is(err, errs.Unauthenticated) {
		t.Errorf("the watch has ended with %v, want Unauthenticated", err)
	}
}
