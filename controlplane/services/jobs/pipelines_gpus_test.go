package jobs_test

import (
	"context"
	"slices"
	"testing"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/tools/testcluster/inprocess"
)

func TestGPUsOfPipelines(t *testing.T) {
	q := newJobQueue(t)
	started := make(chan *v1.SliceAssignment, 16)
	for name, gpus := range map[string][]string{"w2": {"h100", "a100"}} {
		w := q.Cluster.Worker(name, inprocess.NewLiveSet())
		w.Capacity.MilliCpu, w.Jobs, w.GPUs = 1800, true, gpus
		w.Work = func(ctx context.Context, as *v1.SliceAssignment) inprocess.Exit {
			started <- as
			<-ctx.Done()
			return inprocess.Success(nil)
		}
		w.Start()
		q.WaitReady(name)
	}
	q.putSite(&v1.Site{Partitions: []*v1.Partition{{Name: "gpu", Selector: "node=w2", MemoryPerCpu: 64 << 20, MilliCpu: 100}}})
	// request returns a submission that has one slice for each of the given GPU types. Each slice needs one GPU.
	request := func(types ...string) *v1.SubmitRunRequest {
		p := inprocess.SlicesPlan(len(types), plan.Requires{GPUs: 1}, plan.Affinity{})
		for i, kind := range types {
			p.Slices[i].Requires.GPUType = kind
		}
		return q.Request(p)
	}
	submit := func(types ...string) string {
		run, err := q.Runs().Submit(q.Context(), request(types...))
		q.must(err)
		return run.Id
	}
	next := func() *v1.SliceAssignment {
		q.T.Helper()
		select {
		case as := <-started:
			return as
		case <-q.Context().Done():
			q.T.Fatal("no slice has started")
			return nil
		}
	}
	expectStartOnGPU := func(run string, gpu int32) {
		q.T.Helper()
		if as := next(); as.Key.Run != run || !slices.Equal(as.Gpus, []int32{gpu}) {
			q.T.Fatalf("%v started, want run %s with GPU %d", as, run, gpu)
		}
	}
	sbatch := func() (id uint64, run string) {
		id = q.sbatch(&v1.JobSpec{Partition: "gpu", PerNode: map[string]int64{"gpu": 1}})
		return id, q.listJobs(ada, id)[0].Run
	}

	q.pipelineSubtest(t, "an untyped slice leaves the requested GPU type free", func(t *testing.T) {
		submit("", "h100")
		for _, as := range []*v1.SliceAssignment{next(), next()} {
			if want := map[bool]int32{true: 1, false: 0}[len(as.Inputs) > 0]; !slices.Equal(as.Gpus, []int32{want}) {
				t.Errorf("slice %s has GPUs %v, want %d", as.Key.Slice, as.Gpus, want)
			}
		}
	})
	q.pipelineSubtest(t, "jobs and pipelines take turns", func(*testing.T) {
		job, jobRun := sbatch()
		expectStartOnGPU(jobRun, 0)
		first := submit("")
		expectStartOnGPU(first, 1)
		waiting := submit("")
		q.waitRunState(waiting, "pending", "fits on none")
		q.must(q.change(ada, "cancel", job, ""))
		expectStartOnGPU(waiting, 0)
		job, jobRun = sbatch()
		q.waitState(job, "PENDING Resources")
		q.cancelRun(first)
		expectStartOnGPU(jobRun, 1)
	})
	q.pipelineSubtest(t, "the quota of the herd", func(*testing.T) {
		q.PutHerd("analytics", &v1.Resources{Named: map[string]int64{"gpu": 1}})
		q.expectPipelineRejected("region 0 needs gpu 2, but the quota of herd analytics is 1", request("", ""))
		first := submit("a100")
		expectStartOnGPU(first, 1)
		waiting := submit("")
		q.waitRunState(waiting, "pending", "gpu")
		q.cancelRun(first)
		expectStartOnGPU(waiting, 0)
	})
}
