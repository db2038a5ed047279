package simulation

import (
	"slices"
	"testing"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/trust/pki"
)

// A switch cuts off three workers that each run a job.
func TestMassLossRaisesAlertAndRequeuesSlowly(t *testing.T) {
	simulate(t, 1, func(c *cluster) {
		const workers = 3
		ctx := c.t.Context()
		c.start(1, 0)
		w := c.newWorkload()
		var rack []*node
		for i := range workers {
			c.addWorker()
			c.awaitHealthy()
			rack = append(rack, c.workers[i].node)
			_, err := w.submitJob(ctx, continuingPartition, 1, 200*time.Second, rack[i].name)
			c.must(err)
		}
		time.Sleep(5 * time.Second)

		cut := c.cutOneWay(rack, c.nodes())
		time.Sleep(outageTimeout - 10*time.Second)
		c.checkGauge("nodes_lost_together", workers)
		for want := workers; want >= 0; want-- {
			if got := w.countRunningJobs(); got != want {
				c.violation("%d jobs are running, want %d", got, want)
			}
			time.Sleep(32 * time.Second)
		}
		cut.run()
		w.checkJobs()
		c.checkGauge("nodes_lost_together", 0)
	})
}

func (w *workload) countRunningJobs() (n int) {
	pages, err := receiveAll(v1.NewJobServiceClient(w.api).List(w.t.Context(), &v1.ListJobsRequest{}))
	w.must(err)
	for _, page := range pages {
		for _, j := range page.Jobs {
			if j.State == "RUNNING" {
				n++
			}
		}
	}
	return n
}

func (c *cluster) checkGauge(name string, want float64) {
	api := c.dial(pki.ClientOptions{Root: c.root.Cert(), Now: time.Now, Certificate: c.controls[0].identity().TLSCertificate})
	resp, err := call(c.t.Context(), v1.NewGaugeServiceClient(api).Read, &v1.ReadGaugesRequest{})
	c.must(err)
	if !slices.ContainsFunc(resp.Gauges, func(g *v1.Gauge) bool { return g.Name == name && g.Value == want }) {
		c.violation("%s is not %v: %v", name, want, resp.Gauges)
	}
}
