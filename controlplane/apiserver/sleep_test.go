package apiserver

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/runs"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/tools/servers"
)

// Two simulated workers obey their BMCs, of which one fails in the end.
func TestIdleWorkersSleep(t *testing.T) {
	t.Parallel()
	q := newJobQueue(t)
	other := q.testCluster.worker("w2", newLiveSet())
	other.work, other.cap.MilliCpu, other.jobs = q.worker.work, 1800, true
	other.start()
	q.ready("w2")
	power, nodes := v1.NewPowerServiceClient(q.operator()), v1.NewNodeServiceClient(q.operator())
	bmcs := map[*simAgent]*servers.BMC{q.worker: servers.StartIPMI(t), other: servers.StartRedfish(t)}
	for _, a := range []*simAgent{q.worker, other} { // Idle times count from here, so the first sleeps first.
		b := bmcs[a]
		b.SwitchOn(t)
		q.must(second(power.PutBMC(q.ctx(), &v1.PutBMCRequest{Node: a.name, Url: b.URL, Password: b.Password, Fingerprint: b.Fingerprint})))
	}
	are := func(want string) {
		t.Helper()
		q.eventually("the nodes are "+want, func() error {
			var states []string
			for _, a := range []*simAgent{q.worker, other} {
				if orders := bmcs[a].Orders(t); strings.HasSuffix(orders, "shutdown 1") {
					a.stop()
				} else if a.cancel == nil {
					a.reboot(fmt.Sprint("boot-", len(orders)))
					a.start()
				}
				n, err := nodes.Get(q.ctx(), &v1.GetNodeRequest{Name: a.name})
				q.must(err)
				states = append(states, n.State)
			}
			if got := strings.Join(states, " "); got != want {
				return fmt.Errorf("they are %s", got)
			}
			return nil
		})
	}
	keepAwake := func(n int32) {
		q.put(&v1.Site{Partitions: []*v1.Partition{{Name: "batch", Selector: "runs-jobs", IsDefault: true, MemoryPerCpu: 64 << 20, MilliCpu: 1000, SleepAfterSeconds: 1, KeepAwake: n}}})
	}
	keepAwake(1)
	are("asleep ready")
	both := q.sbatch(&v1.JobSpec{Nodes: 2})
	are("ready ready")
	q.becomes(both, "RUNNING")
	if first, last := bmcs[q.worker].Orders(t), bmcs[other].Orders(t); first != "shutdown 1, power 1" || last != "" {
		t.Errorf("the orders were %q and %q", first, last)
	}
	keepAwake(0)
	q.clear()
	are("asleep asleep")

	bmcs[other].Break(t)
	q.sbatch(&v1.JobSpec{NodeNames: []string{"w2"}})
	are("asleep lost")
	n, err := nodes.Get(q.ctx(), &v1.GetNodeRequest{Name: "w2"})
	if q.must(err); !strings.HasPrefix(n.DrainReason, "it could not be woken") || !strings.Contains(fmt.Sprint(n.Failing), "read the BMC's log") {
		t.Errorf("the node is %v", n)
	}
	anywhere := q.sbatch(&v1.JobSpec{})
	are("ready lost")
	q.becomes(anywhere, "RUNNING")
}

// withImpatientPower shortens the time limits of the power service alone.
func withImpatientPower(all service.Set) {
	d := &all[slices.IndexFunc(all, func(d service.Definition) bool { return d.Desc == &v1.PowerService_ServiceDesc })]
	start := d.New
	d.New = func(h *service.Host, r *runs.Manager) any {
		return start(&service.Host{Barn: h.Barn, Secrets: h.Secrets, Keys: h.Keys, Log: h.Log, Node: h.Node, TimeScale: 0.01}, r)
	}
}

func TestTimeLimitsOfSleep(t *testing.T) {
	t.Parallel()
	q := newJobQueue(t, withImpatientPower)
	var off atomic.Bool
	b := servers.Redfish{On: func() bool { return !off.Load() }, Obey: func(order string) error {
		off.Store(order == "power 0") // The power button does not end this machine.
		return nil
	}}.Start(t)
	q.must(second(v1.NewPowerServiceClient(q.operator()).PutBMC(q.ctx(), &v1.PutBMCRequest{Node: "w1", Url: b.URL, Password: b.Password, Fingerprint: b.Fingerprint})))
	q.put(&v1.Site{Partitions: []*v1.Partition{{Name: "batch", Selector: "runs-jobs", IsDefault: true, MemoryPerCpu: 64 << 20, MilliCpu: 1000, SleepAfterSeconds: 1}}})
	if q.nodeIs("ready", "has not shut down"); off.Load() {
		t.Fatal("a node that answers has lost its power")
	}
	q.nodeIs("stopping", "")
	q.worker.stop()
	if q.nodeIs("asleep", ""); !off.Load() {
		t.Fatal("a node that hangs in its shutdown still has power")
	}
	q.sbatch(&v1.JobSpec{})
	q.nodeIs("lost", "has not reported within")
}

// A BMC that has accepted the order gets no second one, and its machine is drained only if it stays off.
func TestWakingAMachineThatStaysOff(t *testing.T) {
	t.Parallel()
	q := newJobQueue(t, withImpatientPower)
	var off atomic.Bool
	var starts atomic.Int32
	b := servers.Redfish{On: func() bool { return !off.Load() }, Obey: func(order string) error {
		if off.Store(true); order == "power 1" {
			starts.Add(1)
		}
		return nil
	}}.Start(t)
	q.must(second(v1.NewPowerServiceClient(q.operator()).PutBMC(q.ctx(), &v1.PutBMCRequest{Node: "w1", Url: b.URL, Password: b.Password, Fingerprint: b.Fingerprint})))
	q.put(&v1.Site{Partitions: []*v1.Partition{{Name: "batch", Selector: "runs-jobs", IsDefault: true, MemoryPerCpu: 64 << 20, MilliCpu: 1000, SleepAfterSeconds: 1}}})
	q.nodeIs("stopping", "")
	q.worker.stop()
	q.nodeIs("asleep", "")
	q.sbatch(&v1.JobSpec{})
	if q.nodeIs("lost", "has accepted the order, but the machine is still off"); starts.Load() != 1 {
		t.Errorf("the BMC got the order %d times", starts.Load())
	}
}

// nodeIs waits until w1 has a state, and a problem or a reason for its drain that contains reason.
func (q *jobQueue) nodeIs(state, reason string) {
	q.t.Helper()
	q.eventually("the node is "+state, func() error {
		n, err := v1.NewNodeServiceClient(q.operator()).Get(q.ctx(), &v1.GetNodeRequest{Name: "w1"})
		if q.must(err); n.State != state || !strings.Contains(fmt.Sprint(n.Failing, n.DrainReason), reason) {
			return fmt.Errorf("it is %v", n)
		}
		return nil
	})
}
