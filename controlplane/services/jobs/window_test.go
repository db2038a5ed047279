package jobs_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/scheduler"
	"github.com/runink/runink/tools/testcluster/inprocess"
	"github.com/runink/runink/tools/testenv"
)

func TestUpdatesOfAWaitingArray(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	q := newJobQueue(t)
	q.putSite(&v1.Site{Partitions: []*v1.Partition{{Name: "small", Selector: "node=w1", MemoryPerCpu: 64 << 20, MilliCpu: 100}}})
	countRuns := func(id uint64) int {
		return len(slices.DeleteFunc(q.listJobs(ada, id), func(j *v1.Job) bool { return j.Run == "" || j.Ended != nil }))
	}
	for name, c := range map[string]struct {
		indexes string
		last    int32
		update  *v1.JobUpdate
	}{
		"fewer CPUs":         {"1000", 1000, &v1.JobUpdate{CpusPerTask: new(int32(1))}},
		"another partition":  {"2,500", 500, &v1.JobUpdate{Partition: new("small")}},
		"more than a window": {"100-170:2", 170, &v1.JobUpdate{Partition: new("small")}},
	} {
		q.subtest(t, name, func(t *testing.T) {
			q.waitState(q.sbatch(&v1.JobSpec{}), "RUNNING")
			id := q.sbatch(&v1.JobSpec{Name: "ok", Array: "1-1000", CpusPerTask: 2, TimeLimitSeconds: 60})
			after := q.sbatch(&v1.JobSpec{Name: "ok", TimeLimitSeconds: 60, Dependencies: []*v1.JobDependency{{Kind: "afterok", Job: id, Index: &c.last}}})
			q.mustUpdate(ada, id, c.indexes, c.update)
			q.waitState(after, "COMPLETED")
			q.mustUpdate(ada, id, "600-900", &v1.JobUpdate{Nice: new(int32(7))})
			resp, err := q.jobs.Priorities(q.Context(), &v1.JobPrioritiesRequest{CallerUid: ada, Jobs: true, Ids: []uint64{id}})
			q.must(err)
			if runs := countRuns(id); runs >= 3*scheduler.Window || len(resp.Jobs) != 2 || resp.Jobs[1].Nice != 7 {
				t.Errorf("the array has %d runs and the priorities %v", runs, resp.Jobs)
			}
			q.must(q.change(ada, "cancel", id, ""))
		})
	}
	for name, throttle := range map[string]int32{"a new throttle": 0, "a lower throttle": 2, "a throttle that was not reached": 9} {
		q.subtest(t, name, func(*testing.T) {
			full := q.sbatch(&v1.JobSpec{Exclusive: true})
			q.waitState(full, "RUNNING")
			id := q.sbatch(&v1.JobSpec{Array: "1-3", Throttle: throttle})
			q.mustUpdate(ada, id, "", &v1.JobUpdate{Throttle: new(int32(1))})
			q.must(q.change(ada, "cancel", full, ""))
			q.waitState(id, "1 RUNNING; 2 PENDING JobArrayTaskLimit; 3 PENDING JobArrayTaskLimit")
			q.mustUpdate(ada, id, "", &v1.JobUpdate{Throttle: new(int32(2))})
			q.waitState(id, "1 RUNNING; 2 RUNNING; 3 PENDING JobArrayTaskLimit")
		})
	}
	q.subtest(t, "circular dependencies", func(*testing.T) {
		on := func(kind string, id uint64, index *int32) []*v1.JobDependency {
			return []*v1.JobDependency{{Kind: kind, Job: id, Index: index}}
		}
		a := q.sbatch(&v1.JobSpec{Array: "1-9", Begin: time.Now().Unix() + 9999})
		b := q.sbatch(&v1.JobSpec{Array: "1-9", Dependencies: on("aftercorr", a, nil)})
		c := q.sbatch(&v1.JobSpec{Dependencies: on("afterok", b, new(int32(3)))})
		update := func(indexes string, list []*v1.JobDependency) error {
			u := &v1.JobUpdate{Dependencies: &v1.JobDependencies{List: list}}
			return inprocess.ErrOf(q.jobs.Change(q.Context(), &v1.ChangeJobRequest{CallerUid: ada, Action: "update", Id: a, Indexes: indexes, Update: u}))
		}
		q.expectError(update("", on("afterany", b, nil)), "Circular")
		q.expectError(update("2-3", on("afterok", c, nil)), "Circular")
		q.must(update("4", on("afterok", c, nil)))
		q.expectError(update("3", on("afterok", b, new(int32(4)))), "Circular")
	})
}

// waitRunning waits until exactly the given elements run. Each is written as INDEX@PARTITION.
func (q *jobQueue) waitRunning(id uint64, want string) {
	q.T.Helper()
	q.Eventually(want, func() error {
		var running []string
		for _, j := range q.listJobs(ada, id) {
			if j.State == "RUNNING" {
				running = append(running, j.Indexes+"@"+j.Spec.Partition)
			}
		}
		if slices.Sort(running); strings.Join(running, " ") != want {
			return fmt.Errorf("%v are running", running)
		}
		return nil
	})
}

func TestElementsStartWhereTheyFit(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	q := newJobQueue(t)
	// One CPU of batch leaves capacity for two of small.
	q.putSite(&v1.Site{Partitions: []*v1.Partition{{Name: "small", Selector: "node=w1", MemoryPerCpu: 64 << 20, MilliCpu: 400}}})
	for throttle, want := range map[int32][2]string{
		1: {"97@small", "98@small"}, 2: {"97@small 98@small", "98@small 99@small"}, 20: {"97@small 98@small", "98@small 99@small"},
	} {
		q.subtest(t, fmt.Sprint("moved under a throttle of ", throttle), func(*testing.T) {
			q.waitState(q.sbatch(&v1.JobSpec{}), "RUNNING")
			id := q.sbatch(&v1.JobSpec{Array: "1-99", CpusPerTask: 2, Throttle: throttle, TimeLimitSeconds: 60})
			q.mustUpdate(ada, id, "97-99", &v1.JobUpdate{Partition: new("small"), CpusPerTask: new(int32(1))})
			q.waitRunning(id, want[0])
			q.must(q.change(ada, "cancel", id, "97"))
			q.waitRunning(id, want[1])
			q.must(q.change(ada, "cancel", id, ""))
		})
	}
	for name, spec := range map[string]*v1.JobSpec{
		"in order if all variants fit": {Throttle: 1}, "in order if one fits": {Throttle: 2, CpusPerTask: 2}, "in order without a throttle": {CpusPerTask: 2},
	} {
		q.subtest(t, name, func(*testing.T) {
			spec.Array = "1-40"
			id := q.sbatch(spec)
			q.waitRunning(id, "1@batch")
			q.mustUpdate(ada, id, "40", &v1.JobUpdate{Name: new("last")})
			q.must(q.change(ada, "hold", id, "2"))
			q.must(q.change(ada, "release", id, "2"))
			for _, next := range []int{2, 38, 39, 40} {
				q.must(q.change(ada, "cancel", id, fmt.Sprint("1-", next-1)))
				q.waitRunning(id, fmt.Sprint(next, "@batch"))
			}
		})
	}
}

func TestArrayUsesAllItsPartitions(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	q := newJobQueue(t)
	// The worker has memory for one element of large and two of small.
	q.putSite(&v1.Site{Partitions: []*v1.Partition{
		{Name: "large", Selector: "node=w1", MemoryPerCpu: q.worker.Capacity.Memory / 100 * 55, MilliCpu: 100},
		{Name: "small", Selector: "node=w1", MemoryPerCpu: q.worker.Capacity.Memory / 100 * 17, MilliCpu: 100},
	}})
	for throttle, want := range map[int32]string{0: "2@small 3@small", 2: "2@small", 9: "2@small 3@small"} {
		q.subtest(t, fmt.Sprint("throttle ", throttle), func(*testing.T) {
			id := q.sbatch(&v1.JobSpec{Array: "1-99", Partition: "large,small", Throttle: throttle, TimeLimitSeconds: 600})
			q.waitRunning(id, "1@large "+want)
			q.mustUpdate(ada, id, "", &v1.JobUpdate{Throttle: new(int32(3))})
			q.must(q.change(ada, "cancel", id, "2"))
			q.waitRunning(id, "1@large 3@small 4@small")
			q.must(q.change(ada, "cancel", id, ""))
		})
	}
	q.subtest(t, "updated elements", func(t *testing.T) {
		id := q.sbatch(&v1.JobSpec{Array: "1-3", Partition: "large,small", TimeLimitSeconds: 600, Begin: time.Now().Unix() + 9999})
		q.mustUpdate(ada, id, "2", &v1.JobUpdate{Name: new("own")})
		q.mustUpdate(ada, id, "2", &v1.JobUpdate{TimeLimitSeconds: new(int64(60))})
		q.must(q.change(ada, "hold", id, "2-3"))
		q.mustUpdate(ada, id, "", &v1.JobUpdate{Begin: new(int64(0))})
		q.waitRunning(id, "1@large")
		q.must(q.change(ada, "release", id, "2-3"))
		q.waitRunning(id, "1@large 2@small 3@small")
		for _, j := range q.listJobs(ada, id) {
			if updated := j.Indexes == "2"; (j.Spec.Name == "own") != updated || (j.Spec.TimeLimitSeconds == 60) != updated {
				t.Errorf("element %s has the name %q and the limit %d", j.Indexes, j.Spec.Name, j.Spec.TimeLimitSeconds)
			}
		}
	})
}

func TestWithdrawnRunsHoldNoNodes(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	q := newJobQueue(t)
	for name, c := range map[string]struct{ array, indexes string }{"a job": {}, "an array": {array: "1-3"}, "elements": {"1-3", "1-3"}} {
		q.subtest(t, name, func(*testing.T) {
			q.waitState(q.sbatch(&v1.JobSpec{TimeLimitSeconds: 600}), "RUNNING")
			large, small := q.sbatch(&v1.JobSpec{Array: c.array, CpusPerTask: 2}), q.sbatch(&v1.JobSpec{Nice: 9})
			q.waitState(small, "PENDING Priority")
			q.mustUpdate(ada, large, c.indexes, &v1.JobUpdate{Begin: new(time.Now().Unix() + 9999)})
			q.waitState(small, "RUNNING")
		})
	}
}

func TestRequeuesRespectALoweredThrottle(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	q := newJobQueue(t)
	for name, requeue := range map[string]func(id uint64){
		"an element":  func(id uint64) { q.must(q.change(ada, "requeue", id, "2")) },
		"the array":   func(id uint64) { q.must(q.change(ada, "requeue", id, "")) },
		"a lost node": func(uint64) { q.worker.Reboot("w1-boot-2") },
	} {
		q.subtest(t, name, func(*testing.T) {
			id := q.sbatch(&v1.JobSpec{Array: "1-2"})
			q.waitState(id, "1 RUNNING; 2 RUNNING")
			q.mustUpdate(ada, id, "", &v1.JobUpdate{Throttle: new(int32(1))})
			requeue(id)
			q.Eventually("one element is throttled", func() error {
				if rows := q.listJobs(ada, id); len(rows) != 2 || rows[0].State != "RUNNING" || rows[1].Reason != "JobArrayTaskLimit" || rows[1].Restarts != 1 {
					return fmt.Errorf("the rows are %v", rows)
				}
				return nil
			})
			q.mustUpdate(ada, id, "", &v1.JobUpdate{Throttle: new(int32(2))})
			q.waitRunning(id, "1@batch 2@batch")
		})
	}
}

func TestForecastSkipsBlockedElements(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	for name, block := range map[string]func(q *jobQueue, id uint64){
		"held":           func(q *jobQueue, id uint64) { q.must(q.change(ada, "hold", id, "51-60")) },
		"held with runs": func(q *jobQueue, id uint64) { q.must(q.change(ada, "hold", id, "30-39")) },
		"deferred": func(q *jobQueue, id uint64) {
			q.mustUpdate(ada, id, "51-60", &v1.JobUpdate{Begin: new(time.Now().Unix() + 99999)})
		},
	} {
		t.Run(name, func(t *testing.T) {
			q := newJobQueue(t)
			id := q.sbatch(&v1.JobSpec{Array: "1-60", CpusPerTask: 2, TimeLimitSeconds: 600})
			q.waitRunning(id, "1@batch")
			block(q, id)
			last := q.sbatch(&v1.JobSpec{CpusPerTask: 2})
			q.waitState(last, "PENDING Priority")
			q.Eventually("the job starts after 50 elements", func() error {
				if wait := q.explain(last).ExpectedStart.GetSeconds() - q.listJobs(ada, id)[0].Started.Seconds; wait != 50*600 {
					return fmt.Errorf("it waits for %d seconds", wait)
				}
				return nil
			})
		})
	}
}

func TestRunningJobsHaveAPriority(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	q := newJobQueue(t)
	for state, spec := range map[string]*v1.JobSpec{"RUNNING": {}, "1 RUNNING": {Array: "1", Nice: 99999}, "1 RUNNING; 2 RUNNING": {Array: "1-2"}} {
		q.subtest(t, state, func(t *testing.T) {
			id := q.sbatch(spec)
			q.waitState(id, state)
			for _, row := range q.listJobs(ada, id) {
				if row.Priority == 0 {
					t.Errorf("job %d has the priority of a held job", row.Id)
				}
			}
		})
	}
}
