package simulation

import (
	"slices"
	"testing"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
)

func TestWorkerOutlivesTheNodeThatAdmittedIt(t *testing.T) {
	simulate(t, 1, func(c *cluster) {
		c.start(3, 1)
		time.Sleep(3 * time.Second) // a heartbeat
		c.switchOff(c.controls[0])
		c.switchOff(c.workers[0]).run()
		time.Sleep(time.Minute)
		if !c.workers[0].keeper.hasLease() {
			c.violation("the worker has not found the other control nodes")
		}
	})
}

func TestAllControlNodesAreReplaced(t *testing.T) {
	simulate(t, 1, func(c *cluster) {
		ctx := c.t.Context()
		c.start(3, 2)
		w, idle := c.newWorkload(), c.dialAsOperator()
		c.background.Go(func() { idle.KeepLearning(ctx) })
		id, err := w.submitJob(ctx, fencedPartition, 2, time.Minute)
		c.must(err)
		_, err = w.submitRun(ctx, w.bundles[0], 1)
		c.must(err)
		w.checkRuns()
		for _, old := range slices.Clone(c.controls) {
			c.replaceControl(old)
			time.Sleep(5 * time.Second)
		}
		w.checkRuns() // the output has moved to the new nodes
		if w.checkJobs()[0].Restarts != 0 {
			c.violation("job %d has restarted", id)
		}
		c.switchOff(c.workers[0]).run()
		c.awaitHealthy()
		_, err = v1.NewClusterServiceClient(idle).Status(ctx, &v1.ClusterStatusRequest{})
		c.must(err)
	})
}
