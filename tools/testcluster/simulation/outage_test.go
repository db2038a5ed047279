package simulation

import (
	"testing"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/tools/testenv"
)

// loseQuorum switches off the given number of control nodes.
func (c *cluster) loseQuorum(nodes int) (r repairs) {
	for _, n := range c.controls[:nodes] {
		r = append(r, c.switchOff(n)...)
	}
	return r
}

// checkRanOnce checks that the work has had one attempt.
func (c *cluster) checkRanOnce(work string) {
	c.t.Helper()
	if n := c.oracle.attemptsOf(work); n != 1 {
		c.violation("%s has run %d times", work, n)
	}
}

func TestOutageOfFiveMinutes(t *testing.T) {
	simulate(t, 1, func(c *cluster) {
		ctx := c.t.Context()
		c.start(3, 3)
		w := c.newWorkload()
		run, err := w.submitRun(ctx, w.bundles[1], 30)
		c.must(err)
		continuing, err := w.submitJob(ctx, continuingPartition, 2, 2*time.Minute)
		c.must(err)
		fenced, err := w.submitJob(ctx, fencedPartition, 1, 2*time.Minute)
		c.must(err)
		time.Sleep(5 * time.Second)

		outage := c.loseQuorum(2)
		time.Sleep(outageTimeout - 5*time.Second)
		if c.oracle.executionsOf(jobName(fenced))[0].exit != nil {
			c.violation("the fenced job was killed before its timeout")
		}
		time.Sleep(11 * time.Second)
		if c.oracle.executionsOf(jobName(fenced))[0].exit == nil {
			c.violation("the fenced job has outlived its timeout")
		}
		time.Sleep(5*time.Minute - outageTimeout)
		outage.run()

		w.checkRuns()
		w.checkJobs()
		c.checkRanOnce(run)
		c.checkRanOnce(jobName(continuing))
	})
}

// All certificates expire during the outage. One job ends after that, and the other outlasts the outage. checkJobs
// compares their recorded ends with the true ones.
//
//test:covers agent controlplane/apiserver controlplane/identity controlplane/runs internal/apiclient internal/trust
func TestOutageOf48Hours(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	simulate(t, 1, func(c *cluster) {
		c.start(3, 1)
		w, worker := c.newWorkload(), c.workers[0]
		for _, length := range []time.Duration{30 * time.Hour, 48*time.Hour + 4*time.Minute} {
			_, err := w.submitJob(c.t.Context(), continuingPartition, 1, length)
			c.must(err)
		}
		time.Sleep(10 * time.Second)

		outage := c.loseQuorum(3)
		time.Sleep(27 * time.Hour)
		chain, err := worker.identity().Chain()
		c.must(err)
		if time.Now().Before(chain[0].NotAfter) {
			c.violation("the worker's certificate is valid until %v", chain[0].NotAfter)
		}
		worker.killProcess()
		worker.startProcess()
		time.Sleep(21 * time.Hour)
		defer c.oracle.disrupt()() // sessions fail until the certificate is renewed
		outage.run()

		for _, j := range w.checkJobs() {
			c.checkRanOnce(jobName(j.Id))
		}
		w.awaitIdle()
	})
}

// Two jobs end during an outage, and a third is still running when their node reboots.
func TestRebootDuringOutage(t *testing.T) {
	simulate(t, 1, func(c *cluster) {
		c.start(1, 1)
		w := c.newWorkload()
		submit := func(partition string, length time.Duration) string {
			id, err := w.submitJob(c.t.Context(), partition, 1, length)
			c.must(err)
			return jobName(id)
		}
		continuing, fenced := submit(continuingPartition, 10*time.Second), submit(fencedPartition, 10*time.Second)
		interrupted := submit(continuingPartition, time.Minute)
		time.Sleep(5 * time.Second)

		outage := c.loseQuorum(1)
		time.Sleep(30 * time.Second)
		c.switchOff(c.workers[0]).run()
		outage.run()

		w.checkJobs()
		c.checkRanOnce(continuing)
		c.checkRanOnce(fenced)
		if n := c.oracle.attemptsOf(interrupted); n != 2 {
			c.violation("the interrupted job has run %d times", n)
		}
		w.awaitIdle()
	})
}

// The partitions exchange their policies under running jobs, and the restarted agent gets its assignments again.
func TestAttemptKeepsItsPolicy(t *testing.T) {
	simulate(t, 1, func(c *cluster) {
		ctx := c.t.Context()
		c.start(1, 1)
		w, sites := c.newWorkload(), v1.NewSiteServiceClient(c.api)
		continuing, err := w.submitJob(ctx, continuingPartition, 1, 3*outageTimeout)
		c.must(err)
		fenced, err := w.submitJob(ctx, fencedPartition, 1, 3*outageTimeout)
		c.must(err)
		time.Sleep(5 * time.Second)

		site, err := call(ctx, sites.Get, &v1.GetSiteRequest{})
		c.must(err)
		a, b := site.Partitions[0], site.Partitions[1]
		a.OutagePolicy, b.OutagePolicy = b.OutagePolicy, a.OutagePolicy
		_, err = call(ctx, sites.Put, &v1.PutSiteRequest{Site: &v1.Site{Partitions: site.Partitions}})
		c.must(err)
		defer c.oracle.disrupt()()
		c.workers[0].killProcess()
		c.workers[0].startProcess()
		time.Sleep(5 * time.Second)

		outage := c.loseQuorum(1)
		time.Sleep(2 * outageTimeout)
		if c.oracle.executionsOf(jobName(fenced))[0].exit == nil {
			c.violation("the job that started as fenced has outlived its timeout")
		}
		outage.run()
		w.checkJobs()
		c.checkRanOnce(jobName(continuing))
	})
}
