package simulation

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/tools/testenv"
)

// forSeeds runs count simulations, unless RUNINK_SEEDS asks for another number.
func forSeeds(t *testing.T, count uint64, run func(*cluster)) {
	first := testenv.Uint(t, "RUNINK_SEED", 1)
	faults := 0
	for i := range testenv.Uint(t, "RUNINK_SEEDS", count) {
		t.Run(fmt.Sprint(first+i), func(t *testing.T) {
			if i > 0 {
				testenv.Needs(t, testenv.Time)
			}
			simulate(t, first+i, func(c *cluster) {
				run(c)
				faults += max(c.faults, 1)
			})
		})
	}
	t.Logf("%d faults", faults)
}

// The seed chooses the survivor, whether it misses the last changes, and whether it loses power during the recovery.
func TestRecoveryFromOneSurvivor(t *testing.T) {
	forSeeds(t, 2, func(c *cluster) {
		ctx := c.t.Context()
		c.start(3, 2)
		w := c.newWorkload()
		defer c.oracle.disrupt()()
		running, err := w.submitJob(ctx, continuingPartition, 2, 100*time.Second)
		c.must(err)
		_, err = w.submitRun(ctx, w.bundles[1], 40)
		c.must(err)
		time.Sleep(5 * time.Second)
		controls := shuffled(c.random, c.controls)
		survivor, lost := controls[0], controls[1:]
		c.checkRecoveryIsRefused(survivor)

		var lostJob uint64
		var cut, comeback repairs
		if c.seed%2 == 1 {
			cut = c.switchOff(survivor)
			lostJob = w.makeChangesToLose()
		}
		for _, n := range lost {
			comeback = append(comeback, c.switchOff(n)...)
		}
		cut.run()
		time.Sleep(5*time.Second + upTo(c.random, 20*time.Second))
		c.recoverFrom(survivor)
		c.awaitHealthy()

		next, err := w.submitJob(ctx, continuingPartition, 1, time.Second)
		c.must(err)
		if next <= lostJob {
			c.violation("job ID %d follows %d", next, lostJob)
		}
		c.checkGivenUpNodesStayOut(survivor, lost, comeback)
		c.addControl()
		c.addControl()
		c.awaitHealthy()
		time.Sleep(3 * time.Second) // a heartbeat, with the new addresses
		c.switchOff(survivor)
		w.checkRuns()
		w.checkJobs()
		c.checkRanOnce(jobName(running))
		if all := c.oracle.executionsOf(w.runs[0]); lostJob > 0 && all[len(all)-1].attempt < 1_000_000 {
			c.violation("the run has continued with attempt %d, which a lost leader may have used", all[len(all)-1].attempt)
		}
	})
}

// makeChangesToLose uses up a job ID and epochs of the batch run.
func (w *workload) makeChangesToLose() (job uint64) {
	job, err := w.submitJob(w.t.Context(), continuingPartition, 1, time.Second)
	w.must(err)
	w.jobs = w.jobs[:len(w.jobs)-1]
	cut := w.cutOneWay([]*node{w.workers[0].node}, w.nodes())
	time.Sleep(outageTimeout / 2)
	cut.run()
	w.await("the run to start again", func(context.Context) error {
		if w.oracle.attemptsOf(w.runs[0]) < 2 {
			return errors.New("it has had one attempt")
		}
		return nil
	})
	return job
}

func (c *cluster) checkRecoveryIsRefused(n *controlNode) {
	_, err := v1.NewClusterServiceClient(c.api).Recover(c.t.Context(), &v1.RecoverRequest{Node: n.name})
	if !errors.Is(err, errs.Conflict) {
		c.violation("the recovery from %s was not refused: %v", n, err)
	}
}

// recoverFrom follows docs/operate/repair.md.
func (c *cluster) recoverFrom(survivor *controlNode) {
	ctx, api := c.t.Context(), v1.NewClusterServiceClient(c.api)
	c.await("a backup without a leader", func(ctx context.Context) error {
		_, err := receiveAll(api.SnapshotReplica(ctx, &v1.SnapshotRequest{}))
		return err
	})
	c.event("the operator recovers from %s", survivor)
	others := len(c.controls) - 1
	c.controls = []*controlNode{survivor}
	slow := c.slowDown(c.controls, 300*time.Millisecond)
	recovered := make(chan error, 1)
	c.background.Go(func() {
		r, err := call(ctx, api.Recover, &v1.RecoverRequest{Node: survivor.name, RequestId: apiclient.NewRequestID()})
		if err == nil && len(r.GivenUp) != others {
			err = fmt.Errorf("the recovery has given up %v", r.GivenUp)
		}
		recovered <- err
	})
	if c.seed%3 != 1 {
		time.Sleep(3*time.Second + upTo(c.random, 3*time.Second))
		c.switchOff(survivor).run()
	}
	slow.run()
	c.must(<-recovered)
}

// checkGivenUpNodesStayOut starts the lost nodes while nothing reaches the survivor, so that they elect a leader.
func (c *cluster) checkGivenUpNodesStayOut(survivor *controlNode, lost []*controlNode, comeback repairs) {
	time.Sleep(3 * time.Second) // a heartbeat
	outage := c.switchOff(survivor)
	comeback.run()
	time.Sleep(25 * time.Second)
	if !slices.ContainsFunc(lost, c.isLeader) {
		c.violation("the nodes that were given up have no leader, so this test shows nothing")
	}
	for _, w := range c.workers {
		if w.keeper.hasLease() {
			c.violation("%s has a lease from a node that was given up", w)
		}
	}
	outage.run()
	for _, n := range lost {
		c.await(n.name+" to stop serving", func(context.Context) error {
			if !n.waiting.Load() {
				return errors.New("it does not know of the recovery")
			}
			return nil
		})
		c.switchOff(n)
	}
	c.awaitHealthy()
}

func TestRecoveryIsRefusedWhileAnotherNodeResponds(t *testing.T) {
	simulate(t, 1, func(c *cluster) {
		c.start(4, 0)
		c.loseQuorum(2)
		time.Sleep(5 * time.Second)
		c.checkRecoveryIsRefused(c.controls[2])
		c.checkRecoveryIsRefused(c.controls[3])
	})
}
