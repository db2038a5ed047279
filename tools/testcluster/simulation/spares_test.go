package simulation

import (
	"testing"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
)

// Two voters fail one after the other, and no operator helps.
func TestSpareReplacesAVoter(t *testing.T) {
	forSeeds(t, 2, func(c *cluster) {
		ctx := c.t.Context()
		c.start(4, 1)
		w := c.newWorkload()
		defer c.oracle.disrupt()()
		quorum := &v1.Quorum{Voters: new(int32(3 * (c.seed % 2))), ReplaceAfterSeconds: new(int64(10))}
		_, err := v1.NewClusterServiceClient(c.api).SetQuorum(ctx, &v1.SetQuorumRequest{Quorum: quorum})
		c.must(err)
		var failures repairs
		for _, n := range shuffled(c.random, c.controls[:3])[:2] {
			time.Sleep(2 * time.Second)
			if c.random.IntN(2) == 0 {
				failures = append(failures, c.switchOff(n)...)
			} else {
				failures = append(failures, c.failSyncs(n)...)
			}
			_, err = w.submitRun(ctx, w.bundles[0], 1)
			c.must(err)
			w.checkRuns()
			time.Sleep(20 * time.Second)
		}
		failures.run()
		c.awaitHealthy()
	})
}
