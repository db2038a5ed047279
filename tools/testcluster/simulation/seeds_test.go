package simulation

import (
	"context"
	"fmt"
	"testing"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/tools/testenv"
)

// releasedVersion is the state version and the plan version of the previous release.
const releasedVersion = barn.MinStateVersion

// TestSeeds runs RUNINK_SEEDS simulations, with consecutive seeds from RUNINK_SEED.
func TestSeeds(t *testing.T) {
	const kinds = 4 // the first four kinds of schedule, which include every fault
	first, count := testenv.Uint(t, "RUNINK_SEED", 16), testenv.Uint(t, "RUNINK_SEEDS", kinds)
	faults := 0
	for seed := first; seed < first+count; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			if seed > first {
				testenv.Needs(t, testenv.Time)
			}
			simulate(t, seed, func(c *cluster) {
				c.runSeed()
				faults += c.faults
			})
		})
	}
	t.Logf("seeds %d to %d: %d faults", first, first+count-1, faults)
}

// runSeed injects two rounds of faults under a workload, and then checks the results.
func (c *cluster) runSeed() {
	const round = 2 * time.Minute
	began, s := time.Now(), c.chooseSchedule()
	if c.random.IntN(4) == 0 {
		c.stateVersion = releasedVersion
	}
	c.start(3, 3)
	w := c.newWorkload()
	w.start(c.seed%2 == 0)
	c.injectFaults(s, round)

	c.stateVersion = 0 // from now on, a restart is an upgrade
	if c.random.IntN(3) == 0 {
		c.replaceControl(c.pickControl())
	}
	c.injectFaults(s, round)

	w.stop()
	c.awaitHealthy()
	w.checkLinearizable()
	w.checkStream()
	w.checkRuns()
	w.checkJobs()
	w.awaitIdle()
	if c.random.IntN(3) == 0 {
		c.finishUpgrade()
		w.restoreUnderFaults(upTo(c.random, 10*time.Second), func() { c.injectFaults(s, 20*time.Second) })
	}
	c.t.Logf("%d faults, %d jobs, %d runs and %d calls on the register in %v", c.faults, len(w.jobs), len(w.runs), len(w.operations), time.Since(began).Round(time.Second))
}

// replaceControl follows docs/operate/control-nodes.md.
func (c *cluster) replaceControl(old *controlNode) {
	defer c.oracle.disrupt()()
	c.awaitHealthy()
	c.addControl()
	c.awaitHealthy()
	c.awaitBlobCopies()
	c.removeControl(old)
}

func (c *cluster) awaitBlobCopies() {
	c.await("the copies of the blobs", func(ctx context.Context) error {
		store, err := v1.NewArtifactServiceClient(c.api).GetStore(ctx, &v1.GetBlobStoreRequest{})
		if len(store.GetBacklogs()) > 0 {
			return fmt.Errorf("these remain: %v", store.Backlogs)
		}
		return err
	})
}

// finishUpgrade restarts the control nodes that still run the previous release.
func (c *cluster) finishUpgrade() {
	defer c.oracle.disrupt()()
	for _, n := range c.controls {
		if n.config.StateVersion == releasedVersion {
			n.killProcess()
			n.startProcess()
		}
	}
	c.await("the newest state version", func(ctx context.Context) error {
		status, err := v1.NewClusterServiceClient(c.api).Status(ctx, &v1.ClusterStatusRequest{})
		if err == nil && status.StateVersion != barn.StateVersion {
			return fmt.Errorf("it is %d", status.StateVersion)
		}
		return err
	})
}
