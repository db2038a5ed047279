package jobs_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/tools/testcluster/inprocess"
	"github.com/runink/runink/tools/testenv"
)

func (q *jobQueue) expectError(err error, want string) {
	q.T.Helper()
	if err == nil || !strings.Contains(err.Error(), want) {
		q.T.Errorf("got %v, want %q", err, want)
	}
}

func (q *jobQueue) tryPutSite(s *v1.Site) error {
	return inprocess.ErrOf(v1.NewSiteServiceClient(q.Operator()).Put(q.Context(), &v1.PutSiteRequest{Site: s}))
}

func TestBudgets(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	q := newJobQueue(t)
	budget := func(name string, seconds int64) *v1.Site {
		return &v1.Site{Budgets: []*v1.Budget{{Name: name, CpuSeconds: &seconds}}}
	}
	visible := func(uid uint32) []*v1.Budget {
		site, err := q.jobs.ListPartitions(q.Context(), &v1.ListPartitionsRequest{CallerUid: uid, Users: true})
		q.must(err)
		return site.Budgets
	}
	for _, name := range []string{"absent", "absent@analytics", "qos=absent"} {
		q.expectError(q.tryPutSite(budget(name, 1)), "absent")
	}
	q.subtest(t, "jobs", func(t *testing.T) {
		first := q.sbatch(&v1.JobSpec{TimeLimitSeconds: 3600})
		q.waitState(first, "RUNNING")
		q.putSite(budget("ada@analytics", 5000))
		second := q.sbatch(&v1.JobSpec{TimeLimitSeconds: 3000})
		q.waitState(second, "PENDING AssocGrpCPUMinutesLimit")
		q.waitState(q.sbatch(&v1.JobSpec{Name: "ok", TimeLimitSeconds: 60}), "COMPLETED")
		q.waitState(q.sbatchAs(bob, &v1.JobSpec{Name: "ok"}), "COMPLETED")
		q.Eventually("a charge for the job that is older than the budget", func() error {
			if b := visible(ada)[0]; b.GetUsedCpuSeconds() == 0 {
				return fmt.Errorf("the budget is %v", b)
			}
			return nil
		})
		if others := visible(eve); len(others) > 0 {
			t.Errorf("a user of another herd sees %v", others)
		}
		q.must(q.change(ada, "cancel", first, ""))
		q.waitState(second, "RUNNING")
	})
	used := visible(ada)[0].GetUsedCpuSeconds()
	q.pipelineSubtest(t, "pipelines", func(*testing.T) {
		q.putSite(budget("analytics", 0))
		run := q.submitPipeline(runsForever, 1000, nil)
		q.waitRunState(run, "pending", "budget analytics has no cpu time left")
		q.putSite(budget("analytics", 5000))
		q.waitAttempt(run, 1)
		q.Eventually("a charge for the pipeline", func() error {
			if b := visible(ada)[1]; b.GetUsedCpuSeconds() < 2 {
				return fmt.Errorf("the budget is %v", b)
			}
			return nil
		})
		q.putSite(budget("analytics", 1))
		if hint := q.waitRunState(run, "failed", "budget analytics is used up").Hint; !strings.Contains(hint, "budget") {
			t.Errorf("the hint is %q", hint)
		}
	})
	if now := visible(ada)[0].GetUsedCpuSeconds(); now != used {
		t.Errorf("ada's usage went from %d to %d after her jobs had ended", used, now)
	}
}

func TestBudgetStopsJobsThatGotTheirLimitLater(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	q := newJobQueue(t)
	site, err := v1.NewSiteServiceClient(q.Operator()).Get(q.Context(), &v1.GetSiteRequest{})
	q.must(err)
	for _, p := range site.Partitions {
		p.DefaultTimeSeconds, p.MaxTimeSeconds = 0, 0
	}
	q.putSite(&v1.Site{Partitions: site.Partitions})
	setBudget := func(seconds int64) {
		q.putSite(&v1.Site{Budgets: []*v1.Budget{{Name: "analytics", CpuSeconds: &seconds}}})
	}
	start := func(limit int64, updates ...int64) uint64 {
		setBudget(5000)
		id := q.sbatch(&v1.JobSpec{TimeLimitSeconds: limit})
		q.waitState(id, "RUNNING")
		for _, limit := range updates {
			q.must(inprocess.ErrOf(q.jobs.Change(q.Context(), &v1.ChangeJobRequest{CallerUid: ada, Action: "update", Id: id, Update: &v1.JobUpdate{TimeLimitSeconds: &limit}})))
		}
		return id
	}
	paid := start(3000, 2000)
	for _, updates := range [][]int64{nil, {99000}, {99000, 9000}} {
		id := start(0, updates...)
		setBudget(0)
		q.waitState(id, "PREEMPTED")
	}
	q.waitState(paid, "RUNNING")
}

func TestSubmitFilters(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	q := newJobQueue(t)
	for when, want := range map[string]string{"gpu > 0": "undeclared reference", "gpus": "instead of bool", "cpus == 'x'": "no matching overload", "name.matches('(')": "regexp"} {
		q.expectError(q.tryPutSite(&v1.Site{Filters: []*v1.SubmitFilter{{Name: "f", When: when, Message: "no"}}}), want)
	}
	q.putSite(&v1.Site{Filters: []*v1.SubmitFilter{
		{Name: "default", When: "minutes == 0 && name == 'quick'", Set: map[string]string{"time": "5"}, Message: "five minutes"},
		{Name: "large", When: "partition == 'batch' && cpus > 1 && minutes > 10", Message: "too large"},
		{Name: "comment", When: "comment == 'forbidden' || 'old' in constraints", Message: "not that"},
		{Name: "broken", When: "name == 'ratio' && cpus / gpus > 8", Message: "ratio"},
	}})
	q.expectRejected("too large", &v1.JobSpec{Tasks: 2})
	q.expectRejected("too large", &v1.JobSpec{Exclusive: true, Partition: "batch,batch"})
	q.expectRejected("division by zero", &v1.JobSpec{Name: "ratio"})
	later := time.Now().Unix() + 9999
	batch := []*v1.SubmitJobRequest{jobRequest(ada, &v1.JobSpec{Tasks: 2}), jobRequest(ada, &v1.JobSpec{Name: "quick", Tasks: 2, Array: "1-3", Begin: later})}
	batch[0].RequestId, batch[1].RequestId = "request-0", "request-1"
	resp, err := q.jobs.SubmitMany(q.Context(), &v1.SubmitManyJobsRequest{Jobs: batch})
	if err != nil || resp.Ids[0] != 0 || resp.Notices[1] != "five minutes" || q.listJobs(ada, resp.Ids[1])[0].Spec.TimeLimitSeconds != 300 {
		t.Fatalf("SubmitMany = %v, %v", resp, err)
	}
	for want, u := range map[string]*v1.JobUpdate{"too large": {TimeLimitSeconds: new(int64(3000))}, "not that": {Comment: new("forbidden")}} {
		for _, indexes := range []string{"", "2"} {
			q.expectError(inprocess.ErrOf(q.jobs.Change(q.Context(), &v1.ChangeJobRequest{CallerUid: ada, Action: "update", Id: resp.Ids[1], Indexes: indexes, Update: u})), want)
		}
	}
}

func TestSuspensionAndDeadlines(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	const root = 0
	q := newJobQueue(t)
	awaitAssignment := func(ok func(*v1.SliceAssignment) bool) {
		t.Helper()
		q.Eventually("the node's assignment", func() error {
			if all := q.worker.DesiredState().GetSlices(); !slices.ContainsFunc(all, ok) {
				return fmt.Errorf("the node has %v", all)
			}
			return nil
		})
	}
	first := q.sbatch(&v1.JobSpec{Tasks: 2})
	q.waitState(first, "RUNNING")
	second := q.sbatch(&v1.JobSpec{Tasks: 2})
	q.expectError(q.change(ada, "suspend", first, ""), "Access/permission denied")
	q.expectError(q.change(root, "suspend", second, ""), "Job is pending execution")
	q.expectError(q.change(root, "resume", first, ""), "Job is not suspended")
	q.must(q.change(root, "suspend", first, ""))
	q.waitState(first, "SUSPENDED")
	q.waitState(second, "RUNNING")
	awaitAssignment(func(a *v1.SliceAssignment) bool {
		return a.Suspended && a.TimeLimitSeconds == 0 && a.Limits.MilliCpu > 0
	})

	q.expectRejected("cannot end before its deadline", &v1.JobSpec{Deadline: time.Now().Unix() + 60})
	late := q.sbatch(&v1.JobSpec{TimeLimitSeconds: 60, Deadline: time.Now().Unix() + 3000})
	q.must(inprocess.ErrOf(q.jobs.Change(q.Context(), &v1.ChangeJobRequest{CallerUid: ada, Action: "update", Id: late, Update: &v1.JobUpdate{TimeLimitSeconds: new(int64(2999))}})))
	q.waitState(late, "DEADLINE DeadLine")

	q.must(q.change(root, "resume", first, ""))
	q.waitState(first, "RUNNING")
	paused := q.listJobs(ada, first)[0].SuspendedSeconds
	if all := q.listJobs(ada, first)[0].Suspensions; len(all) != 1 || all[0].Seconds != paused {
		t.Errorf("the suspensions are %v, want one of %d seconds", all, paused)
	}
	awaitAssignment(func(a *v1.SliceAssignment) bool { return !a.Suspended && a.TimeLimitSeconds == 3600+paused })
	third := q.sbatch(&v1.JobSpec{Name: "ok"})
	q.must(q.change(ada, "cancel", second, ""))
	q.waitState(second, "CANCELLED")
	q.waitState(third, "PENDING Resources")

	q.must(q.change(root, "suspend", first, ""))
	q.must(q.change(ada, "requeue", first, ""))
	q.waitState(first, "PENDING+ JobHeldUser")
	q.must(q.change(ada, "release", first, ""))
	q.waitState(first, "RUNNING+")
}

func (q *jobQueue) mustUpdate(uid uint32, id uint64, indexes string, u *v1.JobUpdate) {
	q.T.Helper()
	q.must(inprocess.ErrOf(q.jobs.Change(q.Context(), &v1.ChangeJobRequest{CallerUid: uid, Action: "update", Id: id, Indexes: indexes, Update: u})))
}

func TestUpdateToUnlimitedTimeSelectsTheMaximum(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	const root = 0
	q := newJobQueue(t)
	q.putSite(&v1.Site{Partitions: []*v1.Partition{{Name: "short", Selector: "node=w1", DefaultTimeSeconds: 60, MaxTimeSeconds: 600, MemoryPerCpu: 64 << 20, MilliCpu: 1000}}})
	for name, c := range map[string]struct {
		uid                       uint32
		partition, array, indexes string
	}{
		"a job":          {ada, "short", "", ""},
		"two partitions": {ada, "short,batch", "", ""},
		"an element":     {ada, "short", "1-3", "2"},
		"by root":        {root, "short", "", ""},
	} {
		id := q.sbatch(&v1.JobSpec{Partition: c.partition, Array: c.array, TimeLimitSeconds: 120, Begin: time.Now().Unix() + 9999})
		q.mustUpdate(c.uid, id, c.indexes, &v1.JobUpdate{TimeLimitSeconds: new(int64(0))})
		q.mustUpdate(ada, id, c.indexes, &v1.JobUpdate{Nice: new(int32(1))})
		if rows := q.listJobs(ada, id); !slices.ContainsFunc(rows, func(j *v1.Job) bool { return j.Spec.TimeLimitSeconds == 600 }) {
			t.Errorf("%s: got %v, want a limit of 600 seconds", name, rows)
		}
	}
}

func TestJobsOfADeletedPartition(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	q := newJobQueue(t)
	old := &v1.Site{Partitions: []*v1.Partition{{Name: "old", Selector: "node=w1", MemoryPerCpu: 64 << 20, MilliCpu: 1000}}}
	q.putSite(old)
	running := q.sbatch(&v1.JobSpec{Partition: "old", Tasks: 2})
	q.waitState(running, "RUNNING")
	moved, kept := q.sbatch(&v1.JobSpec{Name: "ok", Partition: "old"}), q.sbatch(&v1.JobSpec{Name: "ok", Partition: "old"})
	either := q.sbatch(&v1.JobSpec{Name: "ok", Partition: "old,batch"})
	q.must(inprocess.ErrOf(v1.NewSiteServiceClient(q.Operator()).Delete(q.Context(), &v1.DeleteFromSiteRequest{Kind: "partition", Name: "old"})))
	q.waitState(moved, "PENDING PartitionInactive")
	q.waitState(running, "RUNNING")
	q.must(q.change(ada, "cancel", running, ""))
	q.waitState(either, "COMPLETED")
	q.mustUpdate(ada, moved, "", &v1.JobUpdate{Partition: new("batch")})
	q.waitState(moved, "COMPLETED")
	why, err := q.jobs.Explain(q.Context(), &v1.ExplainJobRequest{CallerUid: ada, Id: kept})
	if err != nil || !strings.Contains(why.Summary, "partition old has been deleted") || !strings.Contains(why.Remedy, "Partition=NAME") {
		t.Errorf("Explain = %v, %v", why, err)
	}
	q.putSite(old)
	q.waitState(kept, "COMPLETED")
}
