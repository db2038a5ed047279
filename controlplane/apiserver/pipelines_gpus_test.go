package apiserver

import (
	"context"
	"slices"
	"testing"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/plan"
)

func TestGPUsOfPipelines(t *testing.T) {
	q := newJobQueue(t)
	started := make(chan *v1.SliceAssignment, 16)
	for name, gpus := range map[string][]string{"old": {"v100"}, "w2": {"h100", "a100"}} {
		w := q.testCluster.worker(name, newLiveSet())
		w.cap.MilliCpu, w.jobs, w.gpus, w.oldGPUs = 1800, true, gpus, name == "old"
		w.work = func(ctx context.Context, as *v1.SliceAssignment) simExit {
			started <- as
			<-ctx.Done()
			return success(nil)
		}
		w.start()
		q.ready(name)
	}
	q.put(&v1.Site{Partitions: []*v1.Partition{{Name: "gpu", Selector: "node=w2", MemoryPerCpu: 64 << 20, MilliCpu: 100}}})
	// request has one slice for each type, with one GPU.
	request := func(types ...string) *v1.SubmitRunRequest {
		p := slicesPlan(len(types), plan.Requires{GPUs: 1}, plan.Affinity{})
		for i, kind := range types {
			p.Slices[i].Requires.GPUType = kind
		}
		return q.request(p)
	}
	submit := func(types ...string) string {
		run, err := q.runs().Submit(q.ctx(), request(types...))
		q.must(err)
		return run.Id
	}
	next := func() *v1.SliceAssignment {
		q.t.Helper()
		select {
		case as := <-started:
			return as
		case <-q.ctx().Done():
			q.t.Fatal("no slice has started")
			return nil
		}
	}
	gets := func(run string, gpu int32) {
		q.t.Helper()
		if as := next(); as.Key.Run != run || !slices.Equal(as.Gpus, []int32{gpu}) {
			q.t.Fatalf("%v has started, want run %s with GPU %d", as, run, gpu)
		}
	}
	sbatch := func() (id uint64, run string) {
		id = q.sbatch(&v1.JobSpec{Partition: "gpu", PerNode: map[string]int64{"gpu": 1}})
		return id, q.rows(ada, id)[0].Run
	}

	q.part(t, "a slice without a type leaves the other its type", func(t *testing.T) {
		submit("", "h100")
		for _, as := range []*v1.SliceAssignment{next(), next()} {
			if want := map[bool]int32{true: 1, false: 0}[len(as.Inputs) > 0]; !slices.Equal(as.Gpus, []int32{want}) {
				t.Errorf("slice %s has GPUs %v, want %d", as.Key.Slice, as.Gpus, want)
			}
		}
	})
	q.part(t, "jobs and pipelines take turns", func(*testing.T) {
		job, jobRun := sbatch()
		gets(jobRun, 0)
		first := submit("")
		gets(first, 1)
		waiting := submit("")
		q.reaches(waiting, "pending", "fits on none")
		q.must(q.change(ada, "cancel", job, ""))
		gets(waiting, 0)
		job, jobRun = sbatch()
		q.becomes(job, "PENDING Resources")
		q.stop(first)
		gets(jobRun, 1)
	})
	q.part(t, "a node of the previous release gets none", func(t *testing.T) {
		run := submit("v100")
		q.reaches(run, "pending", "fits on none")
		if e := q.explainRun(run); !slices.ContainsFunc(e.Reasons, func(r *v1.PlacementReason) bool { return r.Node == "old" && r.Wanted == model.LabelGPUs }) {
			t.Errorf("it is explained as %v", e)
		}
	})
	q.part(t, "the quota of the herd", func(*testing.T) {
		q.herd("analytics", &v1.Resources{Named: map[string]int64{"gpu": 1}})
		q.refusesPipeline("region 0 needs gpu 2, and herd analytics may use 1", request("", ""))
		first := submit("a100")
		gets(first, 1)
		waiting := submit("")
		q.reaches(waiting, "pending", "gpu")
		q.stop(first)
		gets(waiting, 0)
	})
}
