package simulation

import (
	"testing"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
)

// A job ends early in an outage. Until its node reports that, the budget seems to be used up.
func TestBudgetAfterOutage(t *testing.T) {
	for name, nodesLate := range map[string]time.Duration{"at once": 0, "within the lease": 8 * time.Second, "lost": outageTimeout / 2} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 1, func(c *cluster) {
				ctx := c.t.Context()
				c.start(1, 2)
				w, site := c.newWorkload(), v1.NewSiteServiceClient(c.api)
				_, err := call(ctx, site.Put, &v1.PutSiteRequest{Site: &v1.Site{Budgets: []*v1.Budget{{Name: herd, CpuSeconds: new(int64(300))}}}})
				c.must(err)
				_, err = w.submitJob(ctx, continuingPartition, 2, 10*time.Second)
				c.must(err)
				_, err = w.submitJob(ctx, continuingPartition, 1, 200*time.Second)
				c.must(err)
				time.Sleep(5 * time.Second)

				outage := c.loseQuorum(1)
				time.Sleep(2 * time.Minute)
				cut := c.cutOneWay([]*node{c.workers[0].node, c.workers[1].node}, c.nodes())
				outage.run()
				time.Sleep(nodesLate)
				cut.run()

				w.checkJobs()
				stored, err := call(ctx, site.Get, &v1.GetSiteRequest{})
				c.must(err)
				if used := stored.Budgets[0].GetUsedCpuSeconds(); used < 215 || used > 230 {
					c.violation("the jobs used 220 CPU seconds, but were charged %d", used)
				}
			})
		})
	}
}
