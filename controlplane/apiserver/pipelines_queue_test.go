package apiserver

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/runs/lifecycle"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/plan"
)

// What the slices of a pipeline do in a jobQueue, as values of its parameter.
const succeeds, fails, gated, stays = "1", "2", "3", "4"

func (q *jobQueue) pipelineWork(ctx context.Context, as *v1.SliceAssignment) simExit {
	switch as.Params["min"] {
	case fails:
		return simExit{exit: &v1.SliceExit{Reason: "exit", Code: 1, Kind: "invalid"}}
	case gated:
		select {
		case <-q.gate:
		case <-ctx.Done():
		}
	case stays:
		<-ctx.Done()
	}
	parts := map[string]string{}
	for _, block := range as.Outputs {
		parts[block] = "a row\n"
	}
	return success(parts)
}

// pipelineRequest has two slices, which share so much CPU.
func (q *jobQueue) pipelineRequest(does string, milliCPU int64, terms *v1.RunTerms) *v1.SubmitRunRequest {
	req := q.request(slicesPlan(2, plan.Requires{MilliCPU: milliCPU / 2}, plan.Affinity{}))
	req.Params, req.Terms = map[string]string{"min": does}, terms
	return req
}

func (q *jobQueue) pipeline(does string, milliCPU int64, terms *v1.RunTerms) string {
	q.t.Helper()
	run, err := q.runs().Submit(q.ctx(), q.pipelineRequest(does, milliCPU, terms))
	q.must(err)
	return run.Id
}

func (q *jobQueue) refusesPipeline(want string, req *v1.SubmitRunRequest) {
	q.t.Helper()
	if _, err := q.runs().Submit(q.ctx(), req); err == nil || !strings.Contains(err.Error(), want) {
		q.t.Errorf("got %v, want %q", err, want)
	}
}

// reaches waits until a run has a state and a reason that contains a text.
func (q *jobQueue) reaches(id, state, reason string) *v1.Run {
	q.t.Helper()
	return q.await(id, state+" "+reason, func(r *v1.Run) bool { return r.State == state && strings.Contains(r.Reason, reason) })
}

// runsAttempt waits until an attempt of a run's first region is running.
func (q *jobQueue) runsAttempt(id string, epoch uint64) *v1.Run {
	q.t.Helper()
	return q.await(id, fmt.Sprint("attempt ", epoch), func(r *v1.Run) bool { return r.Regions[0].Epoch == epoch && r.Regions[0].State == "running" })
}

func (q *jobQueue) explainRun(id string) *v1.ExplainRunResponse {
	q.t.Helper()
	e, err := q.runs().Explain(q.ctx(), &v1.ExplainRunRequest{Id: id})
	q.must(err)
	return e
}

func (q *jobQueue) stop(id string) {
	q.t.Helper()
	q.must(second(q.runs().Cancel(q.ctx(), &v1.CancelRunRequest{Id: id})))
}

// part is sub for a part of a test that also runs pipelines.
func (q *jobQueue) part(t *testing.T, name string, fn func(t *testing.T)) {
	q.sub(t, name, func(t *testing.T) {
		fn(t)
		q.clear()
		q.eventually("the end of all runs", func() error {
			live, err := q.runs().List(q.ctx(), &v1.ListRunsRequest{Live: true})
			for _, r := range live.GetRuns() {
				_, err = q.runs().Cancel(q.ctx(), &v1.CancelRunRequest{Id: r.Id})
			}
			if err != nil {
				return err
			}
			w1, err := v1.NewNodeServiceClient(q.operator()).Get(q.ctx(), &v1.GetNodeRequest{Name: "w1"})
			if err == nil && len(live.Runs)+int(w1.Allocated.GetMilliCpu()) > 0 {
				err = fmt.Errorf("%d runs were live, and w1 has %v", len(live.Runs), w1.Allocated)
			}
			return err
		})
	})
}

// newSharedQueue is a jobQueue whose pipelines all run on w1, with a QOS of each kind.
func newSharedQueue(t *testing.T) *jobQueue {
	q := newJobQueue(t)
	q.put(&v1.Site{
		Qos: []*v1.QOS{
			{Name: "spot", Class: &v1.JobClass{Preempt: "requeue"}},
			{Name: "normal"},
			{Name: "high", Class: &v1.JobClass{Priority: 10}},
			{Name: "one", MaxJobsPerUser: 1, MaxTimeSeconds: 600, MaxPerUser: &v1.Resources{MilliCpu: 1000}},
			{Name: "urgent", Class: &v1.JobClass{Tier: 1}},
			{Name: "slow", Class: &v1.JobClass{Preempt: "requeue", GraceSeconds: 3600}},
			{Name: "scrap", Class: &v1.JobClass{Preempt: "cancel", GraceSeconds: 1}},
		},
		Accounts: []*v1.JobAccount{{Name: "analytics", Qos: []string{"spot", "normal", "high", "one", "urgent", "slow", "scrap"}}},
	})
	return q
}

func TestPipelinesInTheQueue(t *testing.T) {
	q := newSharedQueue(t)
	qos := func(name string) *v1.RunTerms { return &v1.RunTerms{Qos: name} }

	q.part(t, "refusals", func(*testing.T) {
		q.refusesPipeline(`has no QOS "gold"`, q.pipelineRequest(succeeds, 200, qos("gold")))
		q.refusesPipeline("QOS one allows at most 10m", q.pipelineRequest(succeeds, 200, &v1.RunTerms{Qos: "one", TimeLimitSeconds: 601}))
		q.refusesPipeline("QOS one allows at most 10m", func() *v1.SubmitRunRequest {
			req := q.request(slicesPlan(1, plan.Requires{TimeSec: 601}, plan.Affinity{}))
			req.Terms = qos("one")
			return req
		}())
		q.refusesPipeline("region 0 needs more cpu than QOS one allows", q.pipelineRequest(succeeds, 1200, qos("one")))
		q.refusesPipeline("nice", q.pipelineRequest(succeeds, 200, &v1.RunTerms{Nice: -1}))
	})

	q.part(t, "one order", func(t *testing.T) {
		first := q.pipeline(stays, 1800, nil)
		q.reaches(first, "running", "")
		nice := q.pipeline(stays, 1800, &v1.RunTerms{Nice: 20000})
		job := q.sbatch(&v1.JobSpec{Exclusive: true, Qos: "normal"})
		high := q.pipeline(stays, 1800, qos("high"))
		q.reaches(high, "pending", "fits on none")
		if p := q.explainRun(high).Priority; p.GetQos() != 10000 || p.GetQosName() != "high" {
			t.Errorf("its priority is %v", p)
		}
		q.stop(first)
		q.reaches(high, "running", "")
		q.stop(high)
		q.becomes(job, "RUNNING")
		q.must(q.change(ada, "cancel", job, ""))
		q.reaches(nice, "running", "")
	})

	q.part(t, "limits of a QOS", func(t *testing.T) {
		first := q.pipeline(stays, 200, qos("one"))
		if got := q.reaches(first, "running", "").Terms; got.GetTimeLimitSeconds() != 600 {
			t.Errorf("its terms are %v", got)
		}
		next := q.pipeline(succeeds, 200, qos("one"))
		q.reaches(next, "pending", "QOS one lets each user run 1 jobs at once")
		q.stop(first)
		q.succeeded(next)
	})

	q.part(t, "preemption uses no retry", func(t *testing.T) {
		spot := q.pipeline(gated, 1800, qos("spot"))
		var job uint64
		for epoch := range uint64(lifecycle.MaxRetries + 2) {
			q.runsAttempt(spot, epoch+1)
			job = q.sbatch(&v1.JobSpec{Name: "ok", Qos: "urgent"})
			q.becomes(job, "COMPLETED")
		}
		retries := q.runsAttempt(spot, lifecycle.MaxRetries+3).Regions[0].Retries
		want := fmt.Sprintf("attempt 5 of region 0 ended: preempted by run %s (job %d)", q.rows(ada, job)[0].Run, job)
		if got := q.explainRun(spot).Earlier; retries != 0 || !slices.Equal(got, []string{want}) {
			t.Errorf("it has %d retries and is explained as %q, want %q", retries, got, want)
		}
		q.gate <- struct{}{}
		q.gate <- struct{}{}
		q.succeeded(spot)
	})

	q.part(t, "a pipeline preempts both kinds", func(*testing.T) {
		job, scrap := q.sbatch(&v1.JobSpec{}), q.pipeline(stays, 800, qos("scrap"))
		q.becomes(job, "RUNNING")
		q.reaches(scrap, "running", "")
		urgent := q.pipeline(succeeds, 1800, qos("urgent"))
		q.succeeded(urgent)
		q.reaches(scrap, "failed", "preempted by run "+urgent)
		q.becomes(job, "RUNNING+")
	})

	q.part(t, "what ends within the grace time succeeds", func(t *testing.T) {
		slow := q.pipeline(gated, 1800, qos("slow"))
		q.runsAttempt(slow, 1)
		urgent := q.pipeline(succeeds, 1800, qos("urgent"))
		q.eventually("the warning", func() error {
			if e := q.explainRun(slow); !strings.Contains(e.Summary, "has to make room: preempted by run "+urgent) {
				return fmt.Errorf("it is explained as %v", e)
			}
			return nil
		})
		q.gate <- struct{}{}
		q.gate <- struct{}{}
		if got := q.succeeded(slow).Regions[0].Epoch; got != 1 {
			t.Errorf("it took %d attempts", got)
		}
		q.succeeded(urgent)
	})

	q.part(t, "a pipeline does not get the default QOS", func(t *testing.T) {
		plain := q.pipeline(stays, 1800, nil)
		q.runsAttempt(plain, 1)
		q.becomes(q.sbatch(&v1.JobSpec{Qos: "urgent"}), "PENDING Resources")
		q.reaches(q.pipeline(succeeds, 200, qos("urgent")), "pending", "fits on none")
		if run := q.runsAttempt(plain, 1); run.Terms != nil {
			t.Errorf("its terms are %v", run.Terms)
		}
	})
}

func TestRunningPipelinesCountForFairShare(t *testing.T) {
	q := newJobQueue(t)
	tied, loose := q.dialAs(q.account("ada", service.Runner)), q.dialAs(q.account("ci", service.Runner))
	q.put(&v1.Site{Users: []*v1.User{{Name: "ada", Uid: ada, Gid: 100, Home: "/home/ada", Herds: []string{"analytics"}, Logins: []string{"account:analytics/ada"}}}})
	adas, err := v1.NewRunServiceClient(tied).Submit(q.ctx(), q.pipelineRequest(stays, 1600, nil))
	q.must(err)
	q.must(second(v1.NewRunServiceClient(loose).Submit(q.ctx(), q.pipelineRequest(stays, 200, nil))))
	q.eventually("their use", func() error {
		answer, err := v1.NewJobServiceClient(q.operator()).Priorities(q.ctx(), &v1.JobPrioritiesRequest{})
		shares := map[string]*v1.FairShare{}
		for _, s := range answer.GetShares() {
			shares[s.Herd+" "+s.User] = s
		}
		byRank := []string{"other eve", "analytics bob", "analytics account:analytics/ci", "analytics ada"}
		for i, name := range byRank[1:] {
			if shares[name] == nil || shares[name].Factor >= shares[byRank[i]].GetFactor() || shares["analytics "].Usage == 0 {
				return fmt.Errorf("the shares are %v, %v", answer, err)
			}
		}
		return nil
	})
	q.put(&v1.Site{Licences: []*v1.Licence{{Name: "matlab", Count: 1}}}) // any change has the leader rank the users at once
	again, err := v1.NewRunServiceClient(tied).Submit(q.ctx(), q.pipelineRequest(stays, 1600, nil))
	q.must(err)
	bobs := q.sbatchAs(bob, &v1.JobSpec{})
	q.becomes(bobs, "PENDING Resources")
	q.stop(adas.Id)
	q.becomes(bobs, "RUNNING")
	q.reaches(again.Id, "pending", "fits on none")
}

// Replicas of state version 2 would drop the terms of a pipeline, and would not count its use.
func TestPipelinesHaveNoTermsAtStateVersion2(t *testing.T) {
	c := newTestCluster(t)
	n1 := c.node("n1", nil, "")
	n1.cfg.StateVersion = 2
	c.start(n1)
	q := &jobQueue{testCluster: c}
	q.must(second(c.found(n1, "bootstrap-1")))
	c.herd("analytics", &v1.Resources{})
	w1 := c.worker("w1", newLiveSet())
	w1.work = q.pipelineWork
	w1.start()
	q.refusesPipeline("needs state version 3", q.pipelineRequest(succeeds, 200, &v1.RunTerms{Nice: 1}))
	q.refusesPipeline("needs state version 3", q.request(slicesPlan(1, plan.Requires{GPUs: 1}, plan.Affinity{})))
	q.succeeded(q.pipeline(succeeds, 200, &v1.RunTerms{}))
	if state := c.snapshot(); !bytes.Contains(state, []byte(model.SpecPrefix)) || bytes.Contains(state, []byte("/job/")) {
		t.Error("the state lacks the run, or has a record of its use")
	}
}

func TestDependenciesOfPipelines(t *testing.T) {
	q := newJobQueue(t)
	on := func(all ...*v1.JobDependency) *v1.RunTerms { return &v1.RunTerms{Dependencies: all} }
	run := func(kind, id string) *v1.JobDependency { return &v1.JobDependency{Kind: kind, Run: id} }
	first, job := q.pipeline(gated, 200, nil), q.sbatch(&v1.JobSpec{})
	q.becomes(job, "RUNNING")
	q.refusesPipeline("there is no run", q.pipelineRequest(succeeds, 200, on(run("afterok", "0000000000000000"))))
	q.refusesPipeline("there is no job", q.pipelineRequest(succeeds, 200, on(&v1.JobDependency{Kind: "afterok", Job: q.sbatchAs(eve, &v1.JobSpec{Name: "ok"})})))
	q.refusesPipeline("belongs to a batch job", q.pipelineRequest(succeeds, 200, on(run("afterok", q.rows(ada, job)[0].Run))))
	q.succeeded(q.pipeline(succeeds, 200, on(run("after", first))))

	ok, never := q.pipeline(succeeds, 200, on(run("afterok", first))), q.pipeline(succeeds, 200, on(run("afternotok", first)))
	behindNever := q.pipeline(succeeds, 200, on(run("afterok", never)))
	both := q.pipeline(succeeds, 200, on(run("afterok", first), &v1.JobDependency{Kind: "afternotok", Job: job}))
	q.stop(q.pipeline(succeeds, 200, on(run("afterany", first))))
	q.reaches(ok, "pending", "it waits for afterok:"+first)
	q.gate <- struct{}{}
	q.gate <- struct{}{}
	q.succeeded(ok)
	q.reaches(never, "cancelled", "can never be satisfied: afternotok:"+first)
	q.reaches(behindNever, "cancelled", "can never be satisfied")
	q.reaches(q.pipeline(succeeds, 200, on(run("afterok", never))), "cancelled", "can never be satisfied")
	if e := q.explainRun(both); !strings.Contains(e.Summary, "it waits for") {
		t.Errorf("before the job's end, the run is explained as %v", e)
	}
	q.must(q.change(ada, "cancel", job, ""))
	q.succeeded(both)
}

func TestJobsWaitForPipelines(t *testing.T) {
	q := newJobQueue(t)
	after := func(kind, run string) *v1.JobSpec {
		return &v1.JobSpec{Name: "ok", Dependencies: []*v1.JobDependency{{Kind: kind, Run: run}}}
	}
	good, stopped := q.pipeline(gated, 200, nil), q.pipeline(stays, 200, nil)
	q.refuses("there is no run", after("afterok", "0000000000000000"))
	q.refuses("aftercorr is for arrays", after("aftercorr", good))
	if _, err := q.jobs.Submit(q.ctx(), jobRequest(eve, after("afterok", good))); err == nil || !strings.Contains(err.Error(), "there is no run") {
		t.Errorf("a job waits for the run of another herd: %v", err)
	}
	ok, never, cleanup := q.sbatch(after("afterok", good)), q.sbatch(after("afterok", stopped)), q.sbatch(after("afternotok", stopped))
	q.becomes(q.sbatch(after("after", good)), "COMPLETED")
	q.becomes(ok, "PENDING Dependency")
	q.gate <- struct{}{}
	q.gate <- struct{}{}
	q.becomes(ok, "COMPLETED")
	q.becomes(q.sbatch(after("afterok", good)), "COMPLETED")
	q.stop(stopped)
	q.becomes(cleanup, "COMPLETED")
	q.becomes(never, "PENDING DependencyNeverSatisfied")
}

func TestAccountingOfPipelines(t *testing.T) {
	q := newSharedQueue(t)
	// has waits until the rows of a run's slices read as want: the attempt and the state of each.
	has := func(run string, want ...string) {
		t.Helper()
		q.eventually("the rows of "+run, func() error {
			var got []string
			for _, row := range q.list(&v1.ListJobsRequest{CallerUid: bob, EndedSince: &timestamppb.Timestamp{}, Pipelines: true}) {
				if row.Run != run {
					continue
				}
				if row.MilliCpu != 900 || row.Spec.Herd != "analytics" || row.User == "" || row.Shares[0].Node != "w1" || row.Shares[0].Memory != plan.DefaultMemory {
					t.Fatalf("a row is %v", row)
				}
				got = append(got, fmt.Sprint(row.Restarts, " ", row.State))
			}
			if slices.Sort(got); !slices.Equal(got, want) {
				return fmt.Errorf("they are %q, want %q", got, want)
			}
			return nil
		})
	}
	spot := q.pipeline(stays, 1800, &v1.RunTerms{Qos: "spot"})
	q.runsAttempt(spot, 1)
	has(spot, "0 RUNNING", "0 RUNNING")
	urgent := q.pipeline(succeeds, 1800, &v1.RunTerms{Qos: "urgent"})
	has(urgent, "0 COMPLETED", "0 COMPLETED")
	q.runsAttempt(spot, 2)
	q.stop(spot)
	has(spot, "0 PREEMPTED", "0 PREEMPTED", "1 CANCELLED", "1 CANCELLED")
	for _, req := range []*v1.ListJobsRequest{{CallerUid: eve, Pipelines: true}, {CallerUid: bob}, {CallerUid: bob, Pipelines: true, Uids: []uint32{0}}} {
		if req.EndedSince = (&timestamppb.Timestamp{}); len(q.list(req)) > 0 {
			t.Errorf("%v has rows", req)
		}
	}
}
