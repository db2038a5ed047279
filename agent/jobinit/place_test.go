package jobinit

import (
	"fmt"
	"testing"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/slurm/job/plain"
)

func TestStepGPUsOnUnevenNodes(t *testing.T) {
	j := &v1.Job{Spec: &v1.JobSpec{}}
	for i, n := range []int32{4, 1} {
		j.Shares = append(j.Shares, &v1.JobShare{Node: fmt.Sprint("n", i), Tasks: n, Cpus: n, Named: map[string]int64{"gpu": int64(n)}})
	}
	for gpus, want := range map[int32]string{2: "1 1", 3: "2 1", 5: "4 1", 6: "the step requests more GPUs than the job has"} {
		r, err := newRequest(j, &v1.StepShape{Gpus: gpus})
		got := fmt.Sprint(err)
		if err == nil {
			_, taken := r.allocate(jobResources(j))
			got = fmt.Sprint(len(taken[0].gpus), len(taken[1].gpus))
		}
		if got != want {
			t.Errorf("--gpus=%d gives %s, want %s", gpus, got, want)
		}
	}
}

func TestStepSize(t *testing.T) {
	j := &v1.Job{Spec: &v1.JobSpec{Tasks: 6}}
	for i := range 3 {
		j.Shares = append(j.Shares, &v1.JobShare{Node: fmt.Sprint("n", i), Tasks: 2, Cpus: 4, Memory: 100, Named: map[string]int64{"gpu": 2}})
	}
	six := &v1.StepShape{Tasks: 6}
	for shape, want := range map[*v1.StepShape]string{ // tasks, memory, GPUs and warnings
		{Nodes: 2, Inherited: six}:                   "6 200 4 1",
		{Nodes: 2, Inherited: six, MemoryPerCpu: 10}: "6 60 4 1",
		{Nodes: 1, Inherited: six, Overcommit: true}: "6 100 2 1",
		{Nodes: 1, Inherited: six}:                   "2 100 2 1",
		{Nodes: 2, Inherited: six, GpusPerTask: 1}:   "4 200 4 1",
		{Nodes: 2, Inherited: six, TasksPerNode: 1}:  "2 200 4 0",
		{Nodes: 2, NoGpus: true}:                     "4 200 0 0",
		{Nodes: 2, GpusPerNode: 1, Memory: 30}:       "4 60 2 0",
	} {
		r, err := newRequest(j, shape)
		if err != nil {
			t.Fatal(err)
		}
		tasks, taken := r.allocate(jobResources(j))
		memory, gpus := r.totals(taken)
		if got := fmt.Sprint(len(tasks), memory, gpus, len(r.notices)); got != want {
			t.Errorf("%v gives %s, want %s", shape, got, want)
		}
	}
}

func TestStepGetsAllTasksOrNone(t *testing.T) {
	for _, tc := range []struct{ nodes, perNode int32 }{{512, 192}, {2, 40000}, {1024, 65}, {512, 128}} {
		j := &v1.Job{Spec: &v1.JobSpec{TasksPerNode: tc.perNode}}
		for i := range tc.nodes {
			j.Shares = append(j.Shares, &v1.JobShare{Node: fmt.Sprint("n", i), Tasks: tc.perNode, Cpus: tc.perNode})
		}
		r, err := newRequest(j, &v1.StepShape{})
		if want := tc.nodes * tc.perNode; (err != nil) != (want > maxTasks) || err == nil && r.Tasks != want {
			t.Errorf("%d nodes with %d tasks each: got %v, %v", tc.nodes, tc.perNode, r, err)
		}
	}
}

func TestReleaseDecidesOnAStepThatCannotHoldAllTasks(t *testing.T) {
	j := &v1.Job{Spec: &v1.JobSpec{Tasks: 4}, Shares: []*v1.JobShare{{Node: "n1", Tasks: 2, Cpus: 2}, {Node: "n2", Tasks: 2, Cpus: 2}}}
	inherited := &v1.StepShape{Tasks: 4}
	for shape, fits := range map[*v1.StepShape]bool{
		{Nodes: 1, Inherited: inherited}:                   false,
		{Nodes: 1, Inherited: inherited, Cyclic: true}:     false,
		{Nodes: 1, Inherited: inherited, Overcommit: true}: true,
		{Nodes: 1, Inherited: inherited, Tasks: 2}:         true,
		{Nodes: 2, Inherited: inherited}:                   true,
	} {
		_, older := environment{JobLaunch: &v1.JobLaunch{Job: j}}.requestOf(shape)
		_, newer := environment{JobLaunch: &v1.JobLaunch{Job: j, SlurmRelease: plain.Release2411}}.requestOf(shape)
		if older != nil || (newer == nil) != fits {
			t.Errorf("%v: got %v with 22.05 and %v with 24.11", shape, older, newer)
		}
	}
}
