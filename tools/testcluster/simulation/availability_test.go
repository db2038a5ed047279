package simulation

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/retry"
)

// writeBound is how long a write may take while a majority of the control nodes is healthy and connected.
const writeBound = 30 * time.Second

// impairment records the faults of one control node.
type impairment struct {
	active int
	ended  time.Time
}

// impair announces a fault of the control nodes among nodes.
func (o *oracle) impair(nodes ...*node) (end func()) {
	add := func(faults int) {
		o.mu.Lock()
		defer o.mu.Unlock()
		for _, n := range controlsAmong(nodes) {
			o.impairments[n] = impairment{o.impairments[n].active + faults, time.Now()}
		}
	}
	add(1)
	return func() { add(-1) }
}

// majorityWasHealthy reports whether at most one control node had faults during the last writeBound.
func (o *oracle) majorityWasHealthy() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	impaired := 0
	for _, i := range o.impairments {
		if i.active > 0 || time.Since(i.ended) < writeBound {
			impaired++
		}
	}
	return impaired <= 1
}

// timeWrite checks that a write which begins now keeps writeBound.
func (c *cluster) timeWrite(ctx context.Context) (done func()) {
	ctx, done = context.WithCancel(ctx)
	began := time.Now()
	c.background.Go(func() {
		for wait := writeBound; retry.Sleep(ctx, wait) == nil; wait = time.Second {
			if c.oracle.majorityWasHealthy() {
				c.violation("a write has waited for %v although a majority is healthy", time.Since(began))
				return
			}
		}
	})
	return done
}

func (o *oracle) elections() int {
	o.mu.Lock()
	defer o.mu.Unlock()
	return len(o.leaders)
}

func slowBy(delay time.Duration) func(*cluster, *controlNode) repairs {
	return func(c *cluster, n *controlNode) repairs { return c.slowDown([]*controlNode{n}, delay) }
}

// startWork starts a job of each policy, a batch run, a stream and the users of the register. The returned function
// waits for their results, and checks that the jobs were not interrupted.
func (w *workload) startWork() (check func()) {
	ctx := w.t.Context()
	w.submitStream()
	_, err := w.submitRun(ctx, w.bundles[1], 15)
	w.must(err)
	for _, partition := range []string{continuingPartition, fencedPartition} {
		_, err := w.submitJob(ctx, partition, 1, 20*time.Second)
		w.must(err)
	}
	w.startRegisterUsers()
	time.Sleep(3 * time.Second)
	return func() {
		w.stop()
		w.checkLinearizable()
		w.checkStream()
		w.checkRuns()
		for _, j := range w.checkJobs() {
			w.checkRanOnce(jobName(j.Id))
		}
	}
}

func TestLeaderWithABadDiskHandsOver(t *testing.T) {
	for name, strike := range map[string]func(*cluster, *controlNode) repairs{
		"full": (*cluster).fill, "failing": (*cluster).failSyncs, "slow": slowBy(time.Second), "nearly hung": slowBy(2300 * time.Millisecond),
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 1, func(c *cluster) {
				c.start(3, 2)
				w, bad := c.newWorkload(), c.controls[0]
				check, before := w.startWork(), c.oracle.elections()
				strike(c, bad)
				time.Sleep(20 * time.Second)
				check()
				if n := c.oracle.elections() - before; n != 1 {
					c.violation("there were %d elections", n)
				}
				c.must(w.transferLeadership(c.t.Context(), nil))
				time.Sleep(5 * time.Second)
				if n := c.oracle.elections() - before; n != 2 || c.oracle.leader() == bad.name {
					c.violation("%s leads after a transfer and %d elections", c.oracle.leader(), n)
				}
			})
		})
	}
}

func TestLeaderStaysIfAllDisksAreBad(t *testing.T) {
	for name, strike := range map[string]func(*cluster, *controlNode) repairs{"full": (*cluster).fill, "slow": slowBy(time.Second)} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 1, func(c *cluster) {
				c.start(3, 2)
				w := c.newWorkload()
				check, before := w.startWork(), c.oracle.elections()
				var r repairs
				for _, n := range c.controls {
					r = append(r, strike(c, n)...)
				}
				time.Sleep(40 * time.Second)
				if n := c.oracle.elections() - before; n != 0 {
					c.violation("there were %d elections", n)
				}
				c.cutOneWay(c.nodes()[:1], c.nodes())
				time.Sleep(10 * time.Second)
				if n := c.oracle.elections() - before; n != 1 {
					c.violation("there were %d elections after the loss of the leader", n)
				}
				r.run()
				check()
			})
		})
	}
}

func TestFullDiskLosesElections(t *testing.T) {
	simulate(t, 1, func(c *cluster) {
		c.start(3, 0)
		c.fill(c.controls[2])
		for range 6 {
			time.Sleep(5 * time.Second)
			before := c.oracle.elections()
			outage := c.switchOff(c.controls[slices.IndexFunc(c.controls, c.isLeader)])
			for began := time.Now(); c.oracle.elections() == before && time.Since(began) < writeBound; {
				time.Sleep(10 * time.Millisecond)
			}
			if c.isLeader(c.controls[2]) {
				c.must(errors.New("the node with the full disk has won"))
			}
			outage.run()
			c.awaitHealthy()
		}
	})
}

func TestCancelAndTransferOnFullDisks(t *testing.T) {
	simulate(t, 1, func(c *cluster) {
		c.start(3, 1)
		ctx, w, jobs := c.t.Context(), c.newWorkload(), v1.NewJobServiceClient(c.login)
		first, err := w.submitJob(ctx, fencedPartition, 1, time.Hour)
		c.must(err)
		second, err := w.submitJob(ctx, fencedPartition, 1, time.Hour)
		c.must(err)
		time.Sleep(2 * time.Second)
		for _, n := range c.controls {
			n.ballast.Store(diskReserve / 2)
			c.fill(n)
		}
		time.Sleep(2 * time.Second)
		_, err = v1.NewClusterServiceClient(c.api).TransferLeadership(ctx, &v1.TransferLeadershipRequest{})
		c.must(err)
		_, err = jobs.Change(ctx, &v1.ChangeJobRequest{CallerUid: userID, Id: first, Action: "cancel"})
		c.must(err)
		_, err = jobs.CancelMany(ctx, &v1.CancelManyJobsRequest{CallerUid: userID, Ids: []uint64{second}})
		c.must(err)
		w.awaitIdle()
	})
}
