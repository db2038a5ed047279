package jobs_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/slurm/job"
	"github.com/runink/runink/tools/testcluster/inprocess"
	"github.com/runink/runink/tools/testenv"
)

// expectShares checks a job's shares, each given as NODE:TASKS/CPUS/MIB/GPUS.
func (q *jobQueue) expectShares(id uint64, state, want string) {
	q.T.Helper()
	q.waitState(id, state)
	var got []string
	for _, s := range q.listJobs(ada, id)[0].Shares {
		got = append(got, fmt.Sprintf("%s:%d/%d/%d/%d", s.Node, s.Tasks, s.Cpus, s.Memory>>20, job.GPUs(s.Named)))
	}
	if strings.Join(got, " ") != want {
		q.T.Errorf("job %d has %v, want %s", id, got, want)
	}
}

func TestTasksAreDividedAtPlacement(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	q := newJobQueue(t)
	for _, name := range []string{"w2", "w3"} {
		w := q.Worker(name, inprocess.NewLiveSet())
		w.Capacity.MilliCpu, w.Jobs, w.GPUs = 3600, true, []string{"h100", "h100"}
		w.Work = func(ctx context.Context, as *v1.SliceAssignment) inprocess.Exit {
			if l, err := v1.NewJobServiceClient(w.API).Launch(ctx, &v1.LaunchJobRequest{Key: as.Key}); err == nil {
				s := l.Job.Shares[l.Share]
				if s.Node != name || s.Memory != as.Limits.Memory || 900*int64(s.Cpus) != as.Limits.MilliCpu || int(job.GPUs(s.Named)) != len(as.Gpus) || len(l.Addresses) != len(l.Job.Shares) {
					t.Errorf("%s received assignment %v and launch response %v", name, as, l)
				}
			}
			<-ctx.Done()
			return inprocess.Success(nil)
		}
		w.Start()
	}
	q.WaitReady("w2", "w3")
	q.putSite(&v1.Site{Partitions: []*v1.Partition{{Name: "batch", Selector: "runs-jobs", IsDefault: true, MemoryPerCpu: 64 << 20, MilliCpu: 1000}}})
	gpu := map[string]int64{"gpu": 1}
	fragment := func() uint64 {
		id := q.sbatch(&v1.JobSpec{NodeNames: []string{"w2", "w3"}, CpusPerTask: 3, PerNode: gpu})
		q.waitState(id, "RUNNING")
		return id
	}
	q.subtest(t, "each attempt is divided anew", func(*testing.T) {
		other := fragment()
		id := q.sbatch(&v1.JobSpec{Tasks: 4})
		q.expectShares(id, "RUNNING", "w1:2/2/128/0 w2:1/1/64/0 w3:1/1/64/0")
		q.must(q.change(ada, "requeue", id, ""))
		q.expectShares(id, "RUNNING+", "w1:2/2/128/0 w2:1/1/64/0 w3:1/1/64/0")
		q.must(q.change(ada, "requeuehold", id, ""))
		q.expectShares(id, "PENDING++ JobHeldUser", ":4/4/256/0")
		q.must(q.change(ada, "cancel", other, ""))
		q.waitState(other, "CANCELLED")
		q.must(q.change(ada, "release", id, ""))
		q.expectShares(id, "RUNNING++", "w2:4/4/256/0")
	})
	q.subtest(t, "GPUs follow the tasks", func(*testing.T) {
		fragment()
		id := q.sbatch(&v1.JobSpec{Tasks: 2, PerTask: gpu, Memory: 100 << 20})
		q.waitState(id, "RUNNING")
		q.must(q.change(ada, "cancel", id, ""))
		q.expectShares(id, "CANCELLED", "w2:1/1/100/1 w3:1/1/100/1")
	})
	q.subtest(t, "GPU types are recorded", func(t *testing.T) {
		for spec, want := range map[*v1.JobSpec]int64{
			{Nodes: 2, PerNode: gpu}: 2,
			{Tasks: 3, PerTask: gpu}: 3,
			{NodeNames: []string{"w2"}, Exclusive: true, PerNode: map[string]int64{"gpu/h100": 1}}: 2,
		} {
			id := q.sbatch(spec)
			q.waitState(id, "RUNNING")
			q.must(q.change(ada, "requeuehold", id, ""))
			q.waitState(id, "PENDING+ JobHeldUser")
			pending := job.Total(q.listJobs(ada, id)[0]).Named["gpu/h100"]
			q.must(q.change(ada, "release", id, ""))
			q.waitState(id, "RUNNING+")
			q.must(q.change(ada, "cancel", id, ""))
			q.waitState(id, "CANCELLED+")
			j := q.listJobs(ada, id)[0]
			if job.Total(j).Named["gpu/h100"] != want || job.Requested(j).Named["gpu/h100"] != pending || pending != spec.PerNode["gpu/h100"] {
				t.Errorf("%v: %d of type h100 while pending, then %v; want %d allocated", spec, pending, j.Shares, want)
			}
		}
	})
	q.subtest(t, "options that restrict the layout", func(*testing.T) {
		fragment()
		for spec, want := range map[*v1.JobSpec]string{
			{Tasks: 2, PerNode: gpu}:                            "w2:1/1/64/1 w3:1/1/64/1",
			{Tasks: 2, PerJob: map[string]int64{"gpu/h100": 2}}: "w2:1/1/64/1 w3:1/1/64/1",
			{Tasks: 4, TasksPerNode: 2}:                         "w1:2/2/128/0 w2:1/1/64/0 w3:1/1/64/0",
			{Tasks: 3, NodeNames: []string{"w3"}}:               "w3:1/1/64/0 w1:2/2/128/0",
			{Tasks: 4, NodeNames: []string{"w3", "w2"}}:         "w3:1/1/64/0 w2:1/1/64/0 w1:2/2/128/0",
		} {
			id := q.sbatch(spec)
			q.expectShares(id, "RUNNING", want)
			q.must(q.change(ada, "requeue", id, ""))
			q.expectShares(id, "RUNNING+", want)
			q.must(q.change(ada, "cancel", id, ""))
			q.waitState(id, "CANCELLED+")
		}
	})
	q.subtest(t, "a list with surplus nodes", func(*testing.T) {
		both := []string{"w2", "w3"}
		q.expectRejected("lists 2 nodes", &v1.JobSpec{Tasks: 1, NodeNames: both})
		q.putSite(&v1.Site{Slurm: &v1.SlurmSettings{Release: "24.11"}})
		defer q.putSite(&v1.Site{Slurm: &v1.SlurmSettings{}})
		q.expectRejected(`cannot use node "w9"`, &v1.JobSpec{Nodes: 1, NodeNames: []string{"w2", "w9"}})
		first := q.sbatch(&v1.JobSpec{CpusPerTask: 4, NodeNames: both[:1]})
		q.waitState(first, "RUNNING")
		q.expectShares(q.sbatch(&v1.JobSpec{Nodes: 1, CpusPerTask: 4, NodeNames: both}), "RUNNING", "w3:1/4/256/0")
		last := q.sbatch(&v1.JobSpec{Tasks: 1, NodeNames: both}) // It would fit on w1.
		q.waitState(last, "PENDING Resources")
		q.must(q.change(ada, "cancel", first, ""))
		q.expectShares(last, "RUNNING", "w2:1/1/64/0")
	})
	q.subtest(t, "tasks that share a GPU stay together", func(*testing.T) {
		q.waitState(q.sbatch(&v1.JobSpec{Nodes: 2, PerNode: gpu}), "RUNNING")
		q.expectShares(q.sbatch(&v1.JobSpec{Tasks: 4, PerJob: map[string]int64{"gpu": 2}}), "RUNNING", "w2:2/2/128/1 w3:2/2/128/1")
	})
	q.subtest(t, "options and filters that fix the layout", func(*testing.T) {
		fragment()
		const tooLarge = "name == 'filtered' && (nodes > 2 || gpus > 1 || memory_mib >= 400)"
		q.putSite(&v1.Site{Filters: []*v1.SubmitFilter{{Name: "size", When: tooLarge, Message: "too large"}}})
		for _, spec := range []*v1.JobSpec{
			{Tasks: 3, Nodes: 1},
			{Tasks: 4, Nodes: 1, MaxNodes: 2},
			{Tasks: 2, TasksPerNode: 2, PerNode: gpu},
			{Tasks: 2, PerJob: gpu},
			{Tasks: 3, MinCpus: 2},
			{Name: "filtered", Tasks: 4},
			{Name: "filtered", Tasks: 2, PerNode: gpu},
			{Name: "filtered", Tasks: 3, Memory: 200 << 20},
		} {
			id := q.sbatch(spec)
			q.Eventually("the job's reasons", func() error {
				if e := q.explain(id); len(e.Reasons) == 0 {
					return fmt.Errorf("%v: %v", spec, e)
				}
				return nil
			})
			q.must(q.change(ada, "cancel", id, ""))
		}
		rename := &v1.ChangeJobRequest{CallerUid: ada, Action: "update", Id: q.sbatch(&v1.JobSpec{Tasks: 5}), Update: &v1.JobUpdate{Name: new("filtered")}}
		q.expectError(inprocess.ErrOf(q.jobs.Change(q.Context(), rename)), "the job may get 3 nodes")
	})
	q.subtest(t, "nodes of different sizes", func(*testing.T) {
		q.expectShares(q.sbatch(&v1.JobSpec{Tasks: 10}), "RUNNING", "w2:4/4/256/0 w3:4/4/256/0 w1:2/2/128/0")
	})
	q.subtest(t, "memory of exclusive jobs", func(*testing.T) {
		all := q.worker.Capacity.Memory
		for spec, want := range map[*v1.JobSpec]int64{
			{}:                                      256,
			{MemoryPerCpu: 100 << 20}:               400,
			{MemoryPerGpu: 100 << 20, PerNode: gpu}: 200,
			{Memory: 100 << 20}:                     100,
			{MemoryPerCpu: all / 2}:                 all >> 20,
		} {
			spec.Exclusive, spec.NodeNames = true, []string{"w2"}
			id := q.sbatch(spec)
			q.expectShares(id, "RUNNING", fmt.Sprintf("w2:1/4/%d/2", want))
			q.must(q.change(ada, "cancel", id, ""))
		}
	})
	q.subtest(t, "switches", func(*testing.T) {
		for node, leaf := range map[string]string{"w1": "a", "w2": "b", "w3": "a"} {
			q.must(inprocess.ErrOf(v1.NewNodeServiceClient(q.Operator()).Label(q.Context(), &v1.LabelNodeRequest{Name: node, Set: map[string]string{"switch-0": leaf}})))
		}
		q.expectShares(q.sbatch(&v1.JobSpec{Nodes: 2}), "RUNNING", "w1:1/1/64/0 w3:1/1/64/0")
		patient := q.sbatch(&v1.JobSpec{Nodes: 3, Switches: 1})
		q.waitState(q.sbatch(&v1.JobSpec{Nodes: 3, Switches: 1, SwitchWaitSeconds: 1}), "RUNNING")
		q.waitState(patient, "PENDING Resources")
	})
	q.subtest(t, "updated switches", func(t *testing.T) {
		q.must(inprocess.ErrOf(v1.NewNodeServiceClient(q.Operator()).Label(q.Context(), &v1.LabelNodeRequest{Name: "w2", Set: map[string]string{"switch-0": "b"}})))
		for _, u := range []*v1.JobUpdate{{Switches: new(int32(0))}, {Switches: new(int32(2))}, {Switches: new(int32(1)), SwitchWaitSeconds: 1}} {
			id := q.sbatch(&v1.JobSpec{Nodes: 3, Switches: 1})
			q.waitState(id, "PENDING Resources")
			if resp, err := q.jobs.Change(q.Context(), &v1.ChangeJobRequest{CallerUid: ada, Action: "update", Id: id, Update: u}); !resp.GetSwitchesApply() {
				t.Fatalf("update %v: %v, %v", u, resp, err)
			}
			q.waitState(id, "RUNNING")
			q.must(q.change(ada, "cancel", id, ""))
		}
	})
}

func TestLongVariedQueue(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	q := newJobQueue(t)
	ids := []uint64{q.sbatch(&v1.JobSpec{Exclusive: true})}
	q.waitState(ids[0], "RUNNING")
	for i := range int64(50) {
		ids = append(ids, q.sbatch(&v1.JobSpec{Memory: (64 + i) << 20, TimeLimitSeconds: 60 + i}))
	}
	q.waitState(ids[50], "PENDING Priority")
	if e := q.explain(ids[50]); !strings.Contains(e.Summary, "cpu on 1") {
		t.Errorf("the last job is explained as %v", e)
	}
	for _, columns := range []bool{false, true} {
		stream, err := q.jobs.List(q.Context(), &v1.ListJobsRequest{CallerUid: ada, Brief: true, SizeColumns: columns})
		q.must(err)
		m, err := stream.Recv()
		q.must(err)
		for i, j := range q.listJobs(ada) {
			if b := m.Brief; job.SizeAt(b, i) != job.SizeOf(j) || b.Kinds[b.Kind[i]].Reason != j.Reason || (b.Priority[i] > 0) != (j.Priority > 0) || columns != (len(b.Kinds) == 3) {
				t.Fatalf("row %d of %v differs from %v", i, b, j)
			}
		}
	}
	others := []uint64{q.sbatchAs(bob, &v1.JobSpec{}), q.sbatchAs(eve, &v1.JobSpec{}), q.sbatch(&v1.JobSpec{Array: "1"}), 9999}
	resp, err := q.jobs.CancelMany(q.Context(), &v1.CancelManyJobsRequest{CallerUid: ada, Ids: slices.Concat(ids, others, ids[:2])})
	if err != nil || !slices.Equal(resp.Remaining, others) {
		t.Fatalf("CancelMany = %v, %v; want %v to remain", resp, err, others)
	}
	for _, j := range q.listJobs(ada, ids[1:]...) {
		if j.State != job.Cancelled || j.Started != nil {
			t.Errorf("unexpected job %v", j)
		}
	}
	if detail := q.AuditDetail(t, "jobs.cancel"); len(strings.Fields(detail["job"])) != len(ids)+2 {
		t.Errorf("the audit record has %v", detail)
	}
}
