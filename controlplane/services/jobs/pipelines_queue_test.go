package jobs_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/runs/lifecycle"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/tools/testcluster/inprocess"
	"github.com/runink/runink/tools/testenv"
)

// These values of the pipeline parameter "min" select how the pipeline's slices behave in a jobQueue.
const succeeds, fails, gated, runsForever = "1", "2", "3", "4"

func (q *jobQueue) pipelineWork(ctx context.Context, as *v1.SliceAssignment) inprocess.Exit {
	switch as.Params["min"] {
	case fails:
		return inprocess.Exit{Exit: &v1.SliceExit{Reason: "exit", Code: 1, Kind: "invalid"}}
	case gated:
		select {
		case <-q.gate:
		case <-ctx.Done():
		}
	case runsForever:
		<-ctx.Done()
	}
	parts := map[string]string{}
	for _, block := range as.Outputs {
		parts[block] = "a row\n"
	}
	return inprocess.Success(parts)
}

// pipelineRequest returns a submission with two slices, each of which needs half of milliCPU.
func (q *jobQueue) pipelineRequest(behaviour string, milliCPU int64, terms *v1.RunTerms) *v1.SubmitRunRequest {
	p := inprocess.SlicesPlan(2, plan.Requires{MilliCPU: milliCPU / 2}, plan.Affinity{})
	p.Version = 5 // Workers of the previous release run it too.
	req := q.Request(p)
	req.Params, req.Terms = map[string]string{"min": behaviour}, terms
	return req
}

func (q *jobQueue) submitPipeline(behaviour string, milliCPU int64, terms *v1.RunTerms) string {
	q.T.Helper()
	run, err := q.Runs().Submit(q.Context(), q.pipelineRequest(behaviour, milliCPU, terms))
	q.must(err)
	return run.Id
}

func (q *jobQueue) expectPipelineRejected(want string, req *v1.SubmitRunRequest) {
	q.T.Helper()
	if _, err := q.Runs().Submit(q.Context(), req); err == nil || !strings.Contains(err.Error(), want) {
		q.T.Errorf("got %v, want %q", err, want)
	}
}

// waitRunState waits until a run is in the given state and its reason contains the given text.
func (q *jobQueue) waitRunState(id, state, reason string) *v1.Run {
	q.T.Helper()
	return q.AwaitRun(id, state+" "+reason, func(r *v1.Run) bool { return r.State == state && strings.Contains(r.Reason, reason) })
}

// waitAttempt waits until the given attempt of a run's first region is running.
func (q *jobQueue) waitAttempt(id string, epoch uint64) *v1.Run {
	q.T.Helper()
	return q.AwaitRun(id, fmt.Sprint("attempt ", epoch), func(r *v1.Run) bool { return r.Regions[0].Epoch == epoch && r.Regions[0].State == "running" })
}

func (q *jobQueue) explainRun(id string) *v1.ExplainRunResponse {
	q.T.Helper()
	e, err := q.Runs().Explain(q.Context(), &v1.ExplainRunRequest{Id: id})
	q.must(err)
	return e
}

func (q *jobQueue) cancelRun(id string) {
	q.T.Helper()
	q.must(inprocess.ErrOf(q.Runs().Cancel(q.Context(), &v1.CancelRunRequest{Id: id})))
}

// pipelineSubtest is like subtest, but also cancels the pipelines that the subtest leaves behind.
func (q *jobQueue) pipelineSubtest(t *testing.T, name string, fn func(t *testing.T)) {
	q.subtest(t, name, func(t *testing.T) {
		fn(t)
		q.cancelAllJobs()
		q.Eventually("the end of all runs", func() error {
			live, err := q.Runs().List(q.Context(), &v1.ListRunsRequest{Live: true})
			for _, r := range live.GetRuns() {
				_, err = q.Runs().Cancel(q.Context(), &v1.CancelRunRequest{Id: r.Id})
			}
			if err != nil {
				return err
			}
			w1, err := v1.NewNodeServiceClient(q.Operator()).Get(q.Context(), &v1.GetNodeRequest{Name: "w1"})
			if err == nil && len(live.Runs)+int(w1.Allocated.GetMilliCpu()) > 0 {
				err = fmt.Errorf("%d runs were live, and w1 has %v", len(live.Runs), w1.Allocated)
			}
			return err
		})
	})
}

// newSharedQueue returns a jobQueue whose pipelines all run on w1. Its QOS definitions cover priorities, limits and
// each preemption mode.
func newSharedQueue(t *testing.T) *jobQueue {
	q := newJobQueue(t)
	q.putSite(&v1.Site{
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
	testenv.Needs(t, testenv.Time)
	q := newSharedQueue(t)
	qos := func(name string) *v1.RunTerms { return &v1.RunTerms{Qos: name} }

	q.pipelineSubtest(t, "rejections", func(*testing.T) {
		q.expectPipelineRejected(`has no QOS "gold"`, q.pipelineRequest(succeeds, 200, qos("gold")))
		q.expectPipelineRejected("QOS one allows at most 10m", q.pipelineRequest(succeeds, 200, &v1.RunTerms{Qos: "one", TimeLimitSeconds: 601}))
		q.expectPipelineRejected("QOS one allows at most 10m", func() *v1.SubmitRunRequest {
			req := q.Request(inprocess.SlicesPlan(1, plan.Requires{TimeSec: 601}, plan.Affinity{}))
			req.Terms = qos("one")
			return req
		}())
		q.expectPipelineRejected("region 0 needs more cpu than QOS one allows", q.pipelineRequest(succeeds, 1200, qos("one")))
		q.expectPipelineRejected("nice", q.pipelineRequest(succeeds, 200, &v1.RunTerms{Nice: -1}))
	})

	q.pipelineSubtest(t, "jobs and pipelines share one order", func(t *testing.T) {
		first := q.submitPipeline(runsForever, 1800, nil)
		q.waitRunState(first, "running", "")
		nice := q.submitPipeline(runsForever, 1800, &v1.RunTerms{Nice: 20000})
		job := q.sbatch(&v1.JobSpec{Exclusive: true, Qos: "normal"})
		high := q.submitPipeline(runsForever, 1800, qos("high"))
		q.waitRunState(high, "pending", "fits on none")
		if p := q.explainRun(high).Priority; p.GetQos() != 10000 || p.GetQosName() != "high" {
			t.Errorf("unexpected priority %v", p)
		}
		q.cancelRun(first)
		q.waitRunState(high, "running", "")
		q.cancelRun(high)
		q.waitState(job, "RUNNING")
		q.must(q.change(ada, "cancel", job, ""))
		q.waitRunState(nice, "running", "")
	})

	q.pipelineSubtest(t, "limits of a QOS", func(t *testing.T) {
		first := q.submitPipeline(runsForever, 200, qos("one"))
		if got := q.waitRunState(first, "running", "").Terms; got.GetTimeLimitSeconds() != 600 {
			t.Errorf("scheduling options = %v, want the QOS's time limit of 600 seconds", got)
		}
		next := q.submitPipeline(succeeds, 200, qos("one"))
		q.waitRunState(next, "pending", "QOS one lets each user run 1 jobs at once")
		q.cancelRun(first)
		q.WaitSucceeded(next)
	})

	q.pipelineSubtest(t, "preemption uses no retry", func(t *testing.T) {
		spot := q.submitPipeline(gated, 1800, qos("spot"))
		var job uint64
		for epoch := range uint64(lifecycle.MaxRetries + 2) {
			q.waitAttempt(spot, epoch+1)
			job = q.sbatch(&v1.JobSpec{Name: "ok", Qos: "urgent"})
			q.waitState(job, "COMPLETED")
		}
		retries := q.waitAttempt(spot, lifecycle.MaxRetries+3).Regions[0].Retries
		want := fmt.Sprintf("attempt 5 of region 0 ended: preempted by run %s (job %d)", q.listJobs(ada, job)[0].Run, job)
		if got := q.explainRun(spot).Earlier; retries != 0 || !slices.Equal(got, []string{want}) {
			t.Errorf("got %d retries and explanation %q, want no retries and %q", retries, got, want)
		}
		q.gate <- struct{}{}
		q.gate <- struct{}{}
		q.WaitSucceeded(spot)
	})

	q.pipelineSubtest(t, "a pipeline preempts both kinds", func(*testing.T) {
		job, scrap := q.sbatch(&v1.JobSpec{}), q.submitPipeline(runsForever, 800, qos("scrap"))
		q.waitState(job, "RUNNING")
		q.waitRunState(scrap, "running", "")
		urgent := q.submitPipeline(succeeds, 1800, qos("urgent"))
		q.WaitSucceeded(urgent)
		q.waitRunState(scrap, "failed", "preempted by run "+urgent)
		q.waitState(job, "RUNNING+")
	})

	q.pipelineSubtest(t, "a run that finishes within the grace period succeeds", func(t *testing.T) {
		slow := q.submitPipeline(gated, 1800, qos("slow"))
		q.waitAttempt(slow, 1)
		urgent := q.submitPipeline(succeeds, 1800, qos("urgent"))
		q.Eventually("the warning", func() error {
			if e := q.explainRun(slow); !strings.Contains(e.Summary, "is being preempted: preempted by run "+urgent) {
				return fmt.Errorf("unexpected explanation %v", e)
			}
			return nil
		})
		q.gate <- struct{}{}
		q.gate <- struct{}{}
		if got := q.WaitSucceeded(slow).Regions[0].Epoch; got != 1 {
			t.Errorf("the run took %d attempts, want 1", got)
		}
		q.WaitSucceeded(urgent)
	})

	q.pipelineSubtest(t, "a pipeline does not get the default QOS", func(t *testing.T) {
		plain := q.submitPipeline(runsForever, 1800, nil)
		q.waitAttempt(plain, 1)
		q.waitState(q.sbatch(&v1.JobSpec{Qos: "urgent"}), "PENDING Resources")
		q.waitRunState(q.submitPipeline(succeeds, 200, qos("urgent")), "pending", "fits on none")
		if run := q.waitAttempt(plain, 1); run.Terms != nil {
			t.Errorf("scheduling options = %v, want none", run.Terms)
		}
	})
}

func TestRunningPipelinesCountForFairShare(t *testing.T) {
	q := newJobQueue(t)
	adaClient, ciClient := q.DialAs(q.CreateAccount("ada", service.Runner)), q.DialAs(q.CreateAccount("ci", service.Runner))
	q.putSite(&v1.Site{Users: []*v1.User{{Name: "ada", Uid: ada, Gid: 100, Home: "/home/ada", Herds: []string{"analytics"}, Logins: []string{"account:analytics/ada"}}}})
	adaRun, err := v1.NewRunServiceClient(adaClient).Submit(q.Context(), q.pipelineRequest(runsForever, 1600, nil))
	q.must(err)
	q.must(inprocess.ErrOf(v1.NewRunServiceClient(ciClient).Submit(q.Context(), q.pipelineRequest(runsForever, 200, nil))))
	q.Eventually("their use", func() error {
		answer, err := v1.NewJobServiceClient(q.Operator()).Priorities(q.Context(), &v1.JobPrioritiesRequest{})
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
	q.putSite(&v1.Site{Licences: []*v1.Licence{{Name: "matlab", Count: 1}}}) // any site change makes the leader re-rank the users immediately
	again, err := v1.NewRunServiceClient(adaClient).Submit(q.Context(), q.pipelineRequest(runsForever, 1600, nil))
	q.must(err)
	bobJob := q.sbatchAs(bob, &v1.JobSpec{})
	q.waitState(bobJob, "PENDING Resources")
	q.cancelRun(adaRun.Id)
	q.waitState(bobJob, "RUNNING")
	q.waitRunState(again.Id, "pending", "fits on none")
}

func TestDependenciesOfPipelines(t *testing.T) {
	q := newJobQueue(t)
	dependsOn := func(all ...*v1.JobDependency) *v1.RunTerms { return &v1.RunTerms{Dependencies: all} }
	run := func(kind, id string) *v1.JobDependency { return &v1.JobDependency{Kind: kind, Run: id} }
	first, job := q.submitPipeline(gated, 200, nil), q.sbatch(&v1.JobSpec{})
	q.waitState(job, "RUNNING")
	q.expectPipelineRejected(`run "0000000000000000" not found`, q.pipelineRequest(succeeds, 200, dependsOn(run("afterok", "0000000000000000"))))
	foreign := q.sbatchAs(eve, &v1.JobSpec{Name: "ok"})
	q.expectPipelineRejected(fmt.Sprintf("job %d not found", foreign), q.pipelineRequest(succeeds, 200, dependsOn(&v1.JobDependency{Kind: "afterok", Job: foreign})))
	q.expectPipelineRejected("belongs to a batch job", q.pipelineRequest(succeeds, 200, dependsOn(run("afterok", q.listJobs(ada, job)[0].Run))))
	q.WaitSucceeded(q.submitPipeline(succeeds, 200, dependsOn(run("after", first))))

	ok, never := q.submitPipeline(succeeds, 200, dependsOn(run("afterok", first))), q.submitPipeline(succeeds, 200, dependsOn(run("afternotok", first)))
	afterNever := q.submitPipeline(succeeds, 200, dependsOn(run("afterok", never)))
	both := q.submitPipeline(succeeds, 200, dependsOn(run("afterok", first), &v1.JobDependency{Kind: "afternotok", Job: job}))
	q.cancelRun(q.submitPipeline(succeeds, 200, dependsOn(run("afterany", first))))
	q.waitRunState(ok, "pending", "waiting for afterok:"+first)
	q.gate <- struct{}{}
	q.gate <- struct{}{}
	q.WaitSucceeded(ok)
	q.waitRunState(never, "cancelled", "can never be satisfied: afternotok:"+first)
	q.waitRunState(afterNever, "cancelled", "can never be satisfied")
	q.waitRunState(q.submitPipeline(succeeds, 200, dependsOn(run("afterok", never))), "cancelled", "can never be satisfied")
	if e := q.explainRun(both); !strings.Contains(e.Summary, "waiting for") {
		t.Errorf("unexpected explanation before the job has finished: %v", e)
	}
	q.must(q.change(ada, "cancel", job, ""))
	q.WaitSucceeded(both)
}

func TestJobsWaitForPipelines(t *testing.T) {
	q := newJobQueue(t)
	after := func(kind, run string) *v1.JobSpec {
		return &v1.JobSpec{Name: "ok", Dependencies: []*v1.JobDependency{{Kind: kind, Run: run}}}
	}
	good, stopped := q.submitPipeline(gated, 200, nil), q.submitPipeline(runsForever, 200, nil)
	q.expectRejected(`run "0000000000000000" not found`, after("afterok", "0000000000000000"))
	q.expectRejected("aftercorr applies only to job arrays", after("aftercorr", good))
	if _, err := q.jobs.Submit(q.Context(), jobRequest(eve, after("afterok", good))); err == nil || !strings.Contains(err.Error(), fmt.Sprintf("run %q not found", good)) {
		t.Errorf("dependency on another herd's run: %v", err)
	}
	ok, never, cleanup := q.sbatch(after("afterok", good)), q.sbatch(after("afterok", stopped)), q.sbatch(after("afternotok", stopped))
	q.waitState(q.sbatch(after("after", good)), "COMPLETED")
	q.waitState(ok, "PENDING Dependency")
	q.gate <- struct{}{}
	q.gate <- struct{}{}
	q.waitState(ok, "COMPLETED")
	q.waitState(q.sbatch(after("afterok", good)), "COMPLETED")
	q.cancelRun(stopped)
	q.waitState(cleanup, "COMPLETED")
	q.waitState(never, "PENDING DependencyNeverSatisfied")
}

func TestAccountingOfPipelines(t *testing.T) {
	q := newSharedQueue(t)
	// waitRows waits until the accounting rows of a run's slices match want. Each element of want has a row's
	// restart count and state.
	waitRows := func(run string, want ...string) {
		t.Helper()
		q.Eventually("the rows of "+run, func() error {
			var got []string
			for _, row := range q.list(&v1.ListJobsRequest{CallerUid: bob, EndedSince: &timestamppb.Timestamp{}, Pipelines: true}) {
				if row.Run != run {
					continue
				}
				if row.MilliCpu != 900 || row.Spec.Herd != "analytics" || row.User == "" || row.Shares[0].Node != "w1" || row.Shares[0].Memory != plan.DefaultMemory {
					t.Fatalf("unexpected row %v", row)
				}
				got = append(got, fmt.Sprint(row.Restarts, " ", row.State))
			}
			slices.Sort(got)
			if !slices.Equal(got, want) {
				return fmt.Errorf("got rows %q, want %q", got, want)
			}
			return nil
		})
	}
	spot := q.submitPipeline(runsForever, 1800, &v1.RunTerms{Qos: "spot"})
	q.waitAttempt(spot, 1)
	waitRows(spot, "0 RUNNING", "0 RUNNING")
	urgent := q.submitPipeline(succeeds, 1800, &v1.RunTerms{Qos: "urgent"})
	waitRows(urgent, "0 COMPLETED", "0 COMPLETED")
	q.waitAttempt(spot, 2)
	q.cancelRun(spot)
	waitRows(spot, "0 PREEMPTED", "0 PREEMPTED", "1 CANCELLED", "1 CANCELLED")
	for _, req := range []*v1.ListJobsRequest{{CallerUid: eve, Pipelines: true}, {CallerUid: bob}, {CallerUid: bob, Pipelines: true, Uids: []uint32{0}}} {
		req.EndedSince = &timestamppb.Timestamp{}
		if len(q.list(req)) > 0 {
			t.Errorf("request %v returned rows, want none", req)
		}
	}
}
