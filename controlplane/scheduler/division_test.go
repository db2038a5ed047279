package scheduler

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

// tasksJob returns a job of one-CPU tasks that prefers a single node.
func tasksJob(run string, terms Terms, tasks int, edits ...func(*Division)) Group {
	g := jobGroup(run, "h", terms, 1, int64(tasks))
	g.Division = &Division{Tasks: tasks, MinNodes: 1, MaxNodes: tasks, PerTask: Resources{MilliCPU: 1000}}
	for _, edit := range edits {
		edit(g.Division)
	}
	g.Slices[0].Needs = g.Division.Needs([]int{tasks})[0]
	g.Slices[0].Labels = g.Division.LabelsAt(0, nil)
	return g
}

func (f *testCluster) editNodes(edit func(i int, n *Node)) *testCluster {
	for i := range len(f.st.nodes) {
		n := f.st.nodes[fmt.Sprint("n", i)].Node
		edit(i, &n)
		f.st.SetNode(n)
	}
	return f
}

func TestTasksFillFragments(t *testing.T) {
	gpus := func(n int64) Named { return NamedOf(map[string]int64{"gpu": n}) }
	for name, c := range map[string]struct {
		tasks int
		edit  func(*Division)
		want  string
	}{
		"one node if possible":       {3, func(*Division) {}, "j@n2"},
		"the smallest last node":     {5, func(*Division) {}, "j@n3+n0"},
		"every fragment":             {10, func(*Division) {}, "j@n3+n2+n1+n0"},
		"too many tasks":             {11, func(*Division) {}, ""},
		"at most two nodes":          {8, func(d *Division) { d.MaxNodes = 2 }, ""},
		"at least three nodes":       {5, func(d *Division) { d.MinNodes = 3 }, "j@n3+n2+n0"},
		"a GPU for each task":        {2, func(d *Division) { d.PerTask.Named = gpus(1) }, "j@n0+n1"},
		"memory for each task":       {4, func(d *Division) { d.PerTask.Memory = 4 }, "j@n1+n2"},
		"memory within the quota":    {7, func(d *Division) { d.PerNode.Memory = 8 }, "j@n3+n2"},
		"memory beyond the quota":    {8, func(d *Division) { d.PerNode.Memory = 8 }, ""},
		"a GPU on each node":         {5, func(d *Division) { d.PerNode.Named = gpus(1) }, "j@n3+n0"},
		"two tasks on a node":        {6, func(d *Division) { d.MaxPerNode = 2 }, "j@n1+n2+n3"},
		"a required node":            {5, func(d *Division) { d.Required = []string{"n1"} }, "j@n1+n2"},
		"a required node is missing": {5, func(d *Division) { d.Required = []string{"n9"} }, ""},
		"a licence is charged once":  {7, func(d *Division) { d.Licences = NamedOf(map[string]int64{"licence/x": 1}) }, "j@n3+n2"},
	} {
		t.Run(name, func(t *testing.T) {
			f := newTestCluster(&Policy{Licences: NamedOf(map[string]int64{"licence/x": 1})}, 1, 2, 3, 4)
			f.editNodes(func(_ int, n *Node) { n.Capacity.Memory, n.Capacity.Named = 8, gpus(1) })
			f.st.SetHerd("h", Resources{Memory: 16})
			f.submit(tasksJob("j", Terms{}, c.tasks, c.edit))
			f.expectStarts(t, strings.Fields(c.want)...)
		})
	}
}

func TestSplitUsesTheFewestNodes(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		d := &Division{Tasks: rapid.IntRange(1, 20).Draw(t, "tasks")}
		d.MinNodes = rapid.IntRange(1, min(4, d.Tasks)).Draw(t, "min")
		d.MaxNodes = rapid.IntRange(d.MinNodes, 7).Draw(t, "max")
		capacities := rapid.SliceOfN(rapid.IntRange(0, 8), 0, 7).Draw(t, "capacities")
		required := rapid.IntRange(0, d.MinNodes).Draw(t, "required")
		for i := range required {
			d.Required = append(d.Required, strconv.Itoa(i))
		}
		fewest := 0
		for subset := range 1 << len(capacities) {
			count, sum, found := 0, 0, 0
			for i, c := range capacities {
				if subset>>i&1 == 1 && c > 0 {
					count, sum, found = count+1, sum+c, found+b2i(i < required)
				}
			}
			if found == required && sum >= d.Tasks && count >= d.MinNodes && count <= d.MaxNodes && (fewest == 0 || count < fewest) {
				fewest = count
			}
		}
		chosen, tasks := d.Split(capacities, strconv.Itoa)
		if len(chosen) != fewest || fewest > 0 && !d.Allows(tasks) {
			t.Fatalf("Split = %v, %v; want %d nodes", chosen, tasks, fewest)
		}
		for i, at := range chosen {
			if tasks[i] > capacities[at] || slices.Index(chosen, at) != i || i < required && at != i || i > required && tasks[i] > tasks[i-1] {
				t.Fatalf("Split = %v, %v", chosen, tasks)
			}
		}
	})
}

func TestFragmentsAreHeld(t *testing.T) {
	f := newTestCluster(&Policy{}, 4, 4)
	f.submit(jobGroup("long", "h", Terms{Limit: 1000}, 2, 2), jobGroup("short", "h", Terms{Limit: 100}, 1, 2), tasksJob("tasks", Terms{}, 4))
	f.submit(jobGroup("late", "h", Terms{Limit: 101}, 1, 1), jobGroup("early", "h", Terms{Limit: 100}, 1, 1))
	if starts := Forecast(t.Context(), f.st, f.q, nil); starts["tasks"] != epoch+100 || starts["early"] != epoch || starts["late"] != epoch+1000 {
		t.Errorf("start times = %v", starts)
	}
}

func TestDividedJobPreemptsOnlyWhatItLacks(t *testing.T) {
	f := newTestCluster(&Policy{QOS: map[string]QOS{"spot": {Class: Class{Preempt: "requeue"}}, "urgent": {Class: Class{Tier: 1}}}}, 4, 3)
	for i := range 4 {
		g := jobGroup(fmt.Sprint("spot", i), "h", Terms{QOS: "spot"}, 1, 1)
		g.Slices[0].Labels = []string{"node=n0"}
		f.submit(g)
	}
	f.pass()
	f.submit(tasksJob("urgent", Terms{QOS: "urgent"}, 4))
	f.expectStarts(t)
	if got := f.q.Preemptions(); len(got) != 1 {
		t.Fatalf("preempted %v, want one job", got)
	}
	f.end("spot3")
	f.expectStarts(t, "urgent@n1+n0")
}

func TestTasksAvoidUnlinkedNodes(t *testing.T) {
	f := newTestCluster(&Policy{}, 3, 2, 2).editNodes(func(i int, n *Node) { n.Unlinked = i == 0 })
	f.submit(tasksJob("j", Terms{}, 4))
	f.expectStarts(t, "j@n1+n2")
}

func TestRequiredNodeIsAwaitedAndChoosesTheSwitch(t *testing.T) {
	f := newTestCluster(&Policy{}, 2, 2, 4, 4).editNodes(func(i int, n *Node) {
		n.Labels = map[string]string{NodeLabel: n.Name, "switch-0": strconv.Itoa(i / 2)}
	})
	f.submit(jobGroup("first", "h", Terms{Limit: 100}, 1, 2), tasksJob("j", Terms{}, 4, func(d *Division) { d.Required = []string{"n0"} }))
	f.expectStarts(t, "first@n0")
	if w, _ := f.q.WaitOf("j"); w.Start != epoch+100 {
		t.Errorf("WaitOf(j) = %+v", w)
	}
	f.end("first")
	f.expectStarts(t, "j@n0+n1")
}

func TestGatheredTasksFitTheirCPUs(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		gpus := rapid.SliceOfN(rapid.IntRange(1, 8), 1, 6).Draw(t, "gpus")
		g := Gathering{Tasks: rapid.IntRange(len(gpus), 100).Draw(t, "tasks")}
		allGPUs, allTasks := 0, 0
		for _, count := range gpus {
			allGPUs += count
		}
		for i, tasks := range g.TasksOn(gpus) {
			allTasks += tasks
			if most := gpus[i] * ((g.Tasks + allGPUs - 1) / allGPUs); tasks < 1 || tasks > most {
				t.Errorf("node %d has %d tasks, want 1 to %d", i, tasks, most)
			}
		}
		if allTasks != g.Tasks {
			t.Errorf("got %d tasks, want %d", allTasks, g.Tasks)
		}
	})
}
