package jobs_test

import (
	"context"
	"slices"
	"testing"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/scheduler"
	"github.com/runink/runink/tools/testcluster/inprocess"
	"github.com/runink/runink/tools/testenv"
)

// newTwoPartitionQueue returns a queue whose partition large has capacity for one job. The partition small is on the
// given node: w1 has capacity for a few jobs, and w2 for hundreds.
func newTwoPartitionQueue(t *testing.T, smallNode string) *jobQueue {
	testenv.Needs(t, testenv.Time)
	q := newJobQueue(t)
	w2 := q.Worker("w2", inprocess.NewLiveSet())
	w2.Jobs, w2.Capacity = true, &v1.Resources{MilliCpu: 1000_000, Memory: 1 << 40, Disk: 1 << 40}
	w2.Work = func(ctx context.Context, _ *v1.SliceAssignment) inprocess.Exit {
		<-ctx.Done()
		return inprocess.Success(nil)
	}
	w2.Start()
	q.WaitReady("w2")
	q.putSite(&v1.Site{
		Qos:      []*v1.QOS{{Name: "normal"}, {Name: "one", MaxJobsPerUser: 1}},
		Accounts: []*v1.JobAccount{{Name: "analytics", Qos: []string{"normal", "one"}}},
		Licences: []*v1.Licence{{Name: "matlab", Count: 1}},
		Partitions: []*v1.Partition{
			{Name: "large", Selector: "node=w1", MemoryPerCpu: q.worker.Capacity.Memory / 100 * 55, MilliCpu: 100},
			{Name: "small", Selector: "node=" + smallNode, MemoryPerCpu: 64 << 20, MilliCpu: 100},
		},
	})
	return q
}

func (q *jobQueue) sbatchToBoth(spec *v1.JobSpec) uint64 {
	spec.Partition, spec.TimeLimitSeconds = "large,small", 600
	return q.sbatch(spec)
}

func TestJobsAtALimitDoNotKeepOthersFromMoving(t *testing.T) {
	for name, c := range map[string]struct {
		jobs int
		spec *v1.JobSpec
	}{
		"an array":            {1, &v1.JobSpec{Array: "1-999", Qos: "one"}},
		"a licence":           {10, &v1.JobSpec{PerJob: map[string]int64{"licence/matlab": 1}}},
		"jobs in the backlog": {150, &v1.JobSpec{Qos: "one"}},
	} {
		t.Run(name, func(t *testing.T) {
			q := newTwoPartitionQueue(t, "w1")
			for range c.jobs {
				q.sbatchToBoth(c.spec)
			}
			q.waitRunning(q.sbatchToBoth(&v1.JobSpec{Array: "1-2"}), "1@small 2@small")
		})
	}
}

func TestElementsAtALimitStopMoving(t *testing.T) {
	q := newTwoPartitionQueue(t, "w2")
	id := q.sbatchToBoth(&v1.JobSpec{Array: "1-999", Qos: "one"})
	q.waitRunning(id, "1@large")
	for range 4 { // Each of these jobs starts only after another round of moves.
		q.waitState(q.sbatchToBoth(&v1.JobSpec{}), "RUNNING")
	}
	// One element runs, a window of them waits in large, and the others have moved.
	runs := len(slices.DeleteFunc(q.listJobs(ada, id), func(j *v1.Job) bool { return j.Run == "" }))
	if moved := runs - 1 - scheduler.Window; moved < 1 || moved > 2*scheduler.Window {
		t.Errorf("%d elements have moved, want 1 to %d", moved, 2*scheduler.Window)
	}
}

func TestReleaseDecidesOnThePartitionsOfAJobThatNeverStarted(t *testing.T) {
	q := newTwoPartitionQueue(t, "w1")
	id := q.sbatchToBoth(&v1.JobSpec{Begin: time.Now().Add(time.Hour).Unix()})
	q.must(q.change(ada, "cancel", id, ""))
	for release, want := range map[string][]string{"22.05": nil, "24.11": {"large", "small"}} {
		q.putSite(&v1.Site{Slurm: &v1.SlurmSettings{Release: release}})
		if got := q.listJobs(ada, id)[0].Partitions; !slices.Equal(got, want) {
			t.Errorf("release %s lists %q, want %q", release, got, want)
		}
	}
}

func TestInheritedTimeLimitFollowsThePartition(t *testing.T) {
	q := newJobQueue(t)
	q.putSite(&v1.Site{Partitions: []*v1.Partition{
		{Name: "long", Selector: "node=w1", MaxTimeSeconds: 7200, MemoryPerCpu: 64 << 20, MilliCpu: 100},
		{Name: "short", Selector: "node=w1", MaxTimeSeconds: 60, MemoryPerCpu: 64 << 20, MilliCpu: 100},
	}})
	move := func(id uint64, partition string) error {
		return inprocess.ErrOf(q.jobs.Change(q.Context(), &v1.ChangeJobRequest{CallerUid: ada, Id: id, Action: "update", Update: &v1.JobUpdate{Partition: &partition}}))
	}
	later := time.Now().Add(time.Hour).Unix()
	id := q.sbatch(&v1.JobSpec{Partition: "long", Begin: later})
	for _, to := range []*v1.Partition{{Name: "short", MaxTimeSeconds: 60}, {Name: "long", MaxTimeSeconds: 7200}} {
		q.must(move(id, to.Name))
		if got := q.listJobs(ada, id)[0].Spec.TimeLimitSeconds; got != to.MaxTimeSeconds {
			t.Errorf("in %s, the limit is %d, want %d", to.Name, got, to.MaxTimeSeconds)
		}
	}
	q.expectError(move(q.sbatch(&v1.JobSpec{Partition: "long", Begin: later, TimeLimitSeconds: 7200}), "short"), "allows at most")
}
