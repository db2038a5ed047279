package utilization_test

import (
	"errors"
	"testing"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/runs"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/controlplane/services/utilization"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/tools/testcluster/inprocess"
	"github.com/runink/runink/tools/testenv"
)

// The history has the mean of each step, has no values for an outage, and survives a restart.
func TestHistory(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	servers := make(chan any, 2)
	c := inprocess.OneNode(t, func(all service.Set) {
		for i, d := range all {
			if d.Desc == &v1.UtilizationService_ServiceDesc {
				all[i].New = func(h *service.Host, r *runs.Manager) any {
					s := d.New(h, r)
					servers <- s
					return s
				}
			}
		}
	})
	server, start := <-servers, time.Now().Truncate(time.Hour).Add(-5*time.Hour)
	sample := func(after time.Duration) {
		t.Helper()
		if err := utilization.Sample(c.Context(), server, start.Add(after)); err != nil {
			t.Fatal(err)
		}
	}
	a := c.NewAgent(c.Nodes["n1"], inprocess.NewLiveSet())
	a.Work = inprocess.BlockUntil(nil, inprocess.Success(nil))
	a.Start()
	c.WaitReady("n1")
	sample(time.Hour - 30*24*time.Hour) // remains in the slot of the outage
	sample(0)
	c.WaitRunning(c.Submit(inprocess.SlicesPlan(1, plan.Requires{MilliCPU: 1000}, plan.Affinity{})).Id)
	sample(5 * time.Minute)
	sample(2 * time.Hour)
	if err := errors.Join(c.PowerCut("n1"), c.PowerOn(c.Context(), "n1")); err != nil {
		t.Fatal(err)
	}
	got, err := v1.NewUtilizationServiceClient(c.Operator()).Get(c.Context(), &v1.GetUtilizationRequest{Hours: 168})
	h := got.GetHistory()
	if err != nil || len(h) < 2 || got.StepSeconds != 3600 {
		t.Fatalf("got %v, %v; want two steps of an hour", got, err)
	}
	if h[0].Time != start.Unix() || h[0].AllocatedCpus != 0.5 || h[0].Cpus != 2 || h[1].Time != start.Unix()+7200 || h[1].AllocatedCpus != 1 {
		t.Errorf("got %v, want 0.5 of 2 CPUs, a gap, and 1 CPU", h)
	}
}
