package keeper

import (
	"testing"
	"time"

	"github.com/runink/runink/internal/fault"
	"github.com/runink/runink/internal/node/fence"
)

// launchWith starts a slice that sleeps, and returns its ID.
func (n *node) launchWith(name string, p fence.Policy) string {
	spec := n.spec(name, "sleep")
	spec.Fence = p
	n.launch(spec)
	n.ready(spec.ID)
	return spec.ID
}

// endLease makes the lease end now.
func (n *node) endLease() {
	d := n.k.deadman
	d.mu.Lock()
	defer d.mu.Unlock()
	d.deadlineNanos.Store(int64(Boottime()))
	if err := d.arm(Boottime()); err != nil {
		n.t.Fatal(err)
	}
}

func (n *node) wantFenced(id string) {
	n.t.Helper()
	if e := n.exit(id); e.Reason != ReasonFenced {
		n.t.Errorf("exit of %s = %+v, want ReasonFenced", id, e)
	}
}

func (n *node) wantRunning(ids ...string) {
	n.t.Helper()
	for _, id := range ids {
		if n.k.hasStopped(n.k.lookup(id)) {
			n.t.Errorf("%s has stopped", id)
		}
	}
}

func TestEachSliceHasItsOwnDeadline(t *testing.T) {
	n := startNode(t, nil)
	n.lease(time.Hour)
	stream := n.launchWith("stream", fence.Policy{})
	soon := n.launchWith("soon", fence.Policy{Grace: 200 * time.Millisecond})
	later := n.launchWith("later", fence.Policy{Grace: time.Hour})
	continues := n.launchWith("continues", fence.Policy{Grace: fence.Never})
	n.endLease()
	n.wantFenced(stream)
	n.wantFenced(soon)
	n.wantRunning(later, continues)
}

func TestFrozenSliceNeedsLeaseAndThaw(t *testing.T) {
	n := startNode(t, nil)
	n.lease(time.Hour)
	wanted := n.launchWith("wanted", fence.Policy{Freeze: true, Grace: time.Hour})
	replaced := n.launchWith("replaced", fence.Policy{Freeze: true, Grace: time.Hour})
	expires := n.launchWith("expires", fence.Policy{Freeze: true, Grace: 200 * time.Millisecond})
	frozen := func(id string) bool { return n.k.hasStopped(n.k.lookup(id)) && n.slice(id).Exit == nil }
	n.endLease()
	n.eventually("the slices are frozen", func() bool { return frozen(wanted) && frozen(replaced) })
	n.wantFenced(expires)
	if err := n.Thaw(t.Context(), []string{wanted}); err != nil || !frozen(wanted) {
		t.Fatalf("Thaw without a lease: %v; want the slice to stay frozen", err)
	}
	n.lease(time.Hour)
	if err := n.Thaw(t.Context(), []string{wanted, "unknown"}); err != nil {
		t.Fatal(err)
	}
	n.eventually("the slice is thawed", func() bool { return !frozen(wanted) })
	if !frozen(replaced) {
		t.Error("a new lease thawed a slice")
	}
	if err := n.Kill(t.Context(), replaced, "superseded"); err != nil || n.exit(replaced).Reason != ReasonKilled {
		t.Errorf("Kill of a frozen slice: %v", err)
	}
	n.wantRunning(wanted)
}

// The lease is renewed before the deadman has acted on its end. That neither saves an old slice nor harms a new one.
func TestLateRenewal(t *testing.T) {
	n := startNode(t, nil)
	fired, resume := make(chan struct{}), make(chan struct{})
	defer fault.Arm("keeper.fence", 1, func(string) error {
		close(fired)
		<-resume
		return nil
	})()
	n.lease(time.Hour)
	old := n.launchWith("a", fence.Policy{})
	n.endLease()
	<-fired
	n.lease(time.Hour)
	next := n.launchWith("b", fence.Policy{})
	close(resume)
	n.wantFenced(old)
	if err := n.k.fence(); err != nil {
		t.Fatal(err)
	}
	n.wantRunning(next)
}
