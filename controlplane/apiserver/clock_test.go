package apiserver

import (
	"testing"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/nodecfg"
	"github.com/runink/runink/internal/nodeclock"
	"github.com/runink/runink/internal/pki"
)

// ahead waits until the leader names exactly these nodes, whose clocks differ so.
func (c *testCluster) ahead(want map[string]time.Duration) {
	c.t.Helper()
	c.eventually("the clocks that differ are named", func() error {
		resp, err := v1.NewNodeServiceClient(c.operator()).List(c.ctx(), &v1.ListNodesRequest{})
		if err != nil {
			return err
		}
		for _, n := range resp.GetNodes() {
			off, named := want[n.GetName()]
			if got := n.GetClockAhead(); (got != nil) != named || (got.AsDuration()-off).Abs() > 10*time.Second {
				return errs.E(errs.Internal, "", "node %s is ahead by %s, want %s", n.GetName(), got.AsDuration(), off)
			}
		}
		return nil
	})
}

// The leader tells every node its time and hears theirs; but not those of the release that does not
// tell, and its own node hears nothing from itself.
func TestHeartbeatsCompareClocks(t *testing.T) {
	c := newTestCluster(t)
	c.leases = quick
	c.confirmed = func() bool { return true }
	n1 := c.bootstrap()
	by := func(off time.Duration) func() time.Time { return func() time.Time { return time.Now().Add(off) } }
	own, ahead, behind, right, old := c.agent(n1, newLiveSet()), c.worker("w1", newLiveSet()), c.worker("w2", newLiveSet()), c.worker("w3", newLiveSet()), c.worker("w4", newLiveSet())
	own.clock, ahead.clock, behind.clock, right.clock = by(0), by(2*time.Hour), by(-time.Minute), by(time.Second)
	for _, a := range []*simAgent{own, ahead, behind, right, old} {
		a.acks = make(chan *v1.HeartbeatAck, 1)
		a.start()
	}
	c.ahead(map[string]time.Duration{"w1": 2 * time.Hour, "w2": -time.Minute})
	for _, a := range []*simAgent{own, ahead, old} {
		ack := <-a.acks
		if a == own {
			if ack.GetNow() != nil || ack.GetClockConfirmed() {
				t.Errorf("the leader tells its own node the time: %v", ack)
			}
			continue
		}
		if ack.GetNow() == nil || time.Since(ack.GetNow().AsTime()).Abs() > time.Minute || !ack.GetClockConfirmed() {
			t.Errorf("node %s heard %v", a.name, ack)
		}
	}
}

// A control node without an agent asks the leader; and one without a leader another control node,
// with no regard to the dates of certificates.
func TestControlNodesCompareClocks(t *testing.T) {
	c := newTestCluster(t)
	c.leases = quick
	c.confirmed = func() bool { return true }
	c.bootstrap()
	hear := func() <-chan nodeclock.Reading { // of the nodes that are started next
		readings := make(chan nodeclock.Reading, 64)
		c.hearTime = func(r nodeclock.Reading) { readings <- r }
		return readings
	}
	expect := func(when string, readings <-chan nodeclock.Reading) {
		t.Helper()
		select {
		case r := <-readings:
			now := r.Time.Add(nodeclock.Machine{}.Boot() - r.Boot)
			if time.Since(now).Abs() > r.Within+time.Minute || !r.Confirmed {
				t.Errorf("%s it heard %+v", when, r)
			}
		case <-c.ctx().Done():
			t.Fatalf("%s it heard nothing", when)
		}
	}
	readings := hear()
	c.joinAs("n2", nodecfg.RoleControl)
	expect("with a leader", readings)
	c.ahead(nil)

	c.agentTime = func() bool { return false }
	readings = hear()
	n3 := c.join("n3")
	expect("with a leader and an agent without a session", readings)
	c.waitVoters(3)
	n3.stop(t)
	readings = hear()
	// It takes everybody's certificate for ended now, and so finds no leader.
	c.certTime = func() time.Time { return time.Now().Add(10 * pki.NodeLife) }
	c.start(n3)
	expect("without a leader", readings)
}

// A worker whose own time is so far ahead that it takes all certificates for ended hears the right one.
func TestWorkerHearsTheTimeWithoutSession(t *testing.T) {
	c := newTestCluster(t)
	c.leases = quick
	c.confirmed = func() bool { return true }
	c.bootstrap()
	o := c.joinWorker("w1")
	var heard []nodeclock.Reading
	o.CertificateTime = func() time.Time { return time.Now().Add(10 * pki.NodeLife) }
	o.ClusterTime = func(r nodeclock.Reading) { heard = append(heard, r) }
	if err := o.HearTime(c.ctx()); err != nil {
		t.Fatal(err)
	}
	if len(heard) != 1 || time.Since(heard[0].Time).Abs() > time.Minute || !heard[0].Confirmed {
		t.Errorf("it heard %+v", heard)
	}
}

// The only control node may start with a clock that is days behind, and its certificate has ended for all
// workers: they tell it the time.
func TestWorkerTellsTheTimeWithoutSession(t *testing.T) {
	c := newTestCluster(t)
	c.leases = quick
	leader := make(chan nodeclock.Reading, 1)
	c.hearTime = func(r nodeclock.Reading) {
		select {
		case leader <- r:
		default:
		}
	}
	c.bootstrap()
	o := c.joinWorker("w1")
	o.ClockConfirmed = func() bool { return true }
	if err := o.HearTime(c.ctx()); err != nil {
		t.Fatal(err)
	}
	select {
	case r := <-leader:
		if time.Since(r.Time).Abs() > time.Minute || r.Confirmed {
			t.Errorf("the leader heard %+v", r)
		}
	case <-c.ctx().Done():
		t.Error("the leader heard nothing")
	}
}
