package pipelines_test

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/runs"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/internal/overview"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/tools/testcluster/inprocess"
	"github.com/runink/runink/tools/testenv"
)

const mib = 1 << 20

// scalingCluster has simulated nodes of 1 GiB. The first attempt of a run with a task size asks to be resized. A
// coordinator or a resized slice ends with the exit that the test sends. Other slices run until they are killed.
type scalingCluster struct {
	*inprocess.Cluster
	agents map[string]*inprocess.Agent
	resize *v1.Resize
	exits  chan inprocess.Exit
	crash  chan struct{} // ends one worker with an error
}

func newScalingCluster(c *inprocess.Cluster, nodes int, tune func(*inprocess.Agent)) *scalingCluster {
	s := &scalingCluster{c, map[string]*inprocess.Agent{}, &v1.Resize{InputBytes: 10 << 30}, make(chan inprocess.Exit), make(chan struct{})}
	live := inprocess.NewLiveSet()
	c.T.Cleanup(func() { live.Check(c.T) })
	for i := range nodes {
		a := c.Worker(fmt.Sprint("w", i+1), live)
		a.Workers, a.Work, s.agents[a.Name] = true, s.work, a
		if tune != nil {
			tune(a)
		}
		c.WaitReady(a.Start().Name)
	}
	return s
}

func (s *scalingCluster) work(ctx context.Context, a *v1.SliceAssignment) inprocess.Exit {
	exits, crash := s.exits, s.crash
	switch role := a.Scaling.GetRole(); {
	case role == "first" && a.Scaling.TaskBytes > 0:
		return inprocess.Exit{Exit: &v1.SliceExit{Reason: "success", Resize: s.resize}}
	case role == "first":
		exits, crash = nil, nil
	case role == "worker":
		exits = nil
	default:
		crash = nil
	}
	select {
	case e := <-exits:
		return e
	case <-crash:
		return inprocess.Exit{Exit: &v1.SliceExit{Reason: "exit", Code: 1, Kind: "invalid"}, Counts: map[string]*v1.BlockCount{"in": {Out: 1000}}}
	case <-ctx.Done():
		return inprocess.Exit{}
	}
}

// start submits a run with a large input and waits until its resized attempt is running.
func (s *scalingCluster) start(requires plan.Requires) *v1.Run {
	s.T.Helper()
	return s.startPlan(inprocess.SlicesPlan(1, requires, plan.Affinity{}))
}

func (s *scalingCluster) startPlan(p *plan.Plan) *v1.Run {
	s.T.Helper()
	req := s.Request(p)
	req.TaskBytes = 4096
	run, err := s.Runs().Submit(s.Context(), req)
	if err != nil {
		s.T.Fatal(err)
	}
	return s.awaitEpoch(run, 2)
}

func (s *scalingCluster) awaitEpoch(run *v1.Run, epoch uint64) *v1.Run {
	s.T.Helper()
	return s.AwaitRun(run.Id, fmt.Sprint("runs at epoch ", epoch), func(r *v1.Run) bool { return r.Regions[0].Epoch == epoch && r.Regions[0].State == "running" })
}

func (s *scalingCluster) report(run *v1.Run, tasks *v1.TaskReport) {
	s.agents[run.Regions[0].Slices[0].Node].ReportTasks(&v1.SliceKey{Run: run.Id, Slice: "s0", Epoch: run.Regions[0].Epoch}, tasks)
}

// awaitWorkers waits until the run has n running workers, and no others that are alive.
func (s *scalingCluster) awaitWorkers(run *v1.Run, n int) *v1.Run {
	s.T.Helper()
	return s.AwaitRun(run.Id, fmt.Sprint("has ", n, " workers"), func(r *v1.Run) bool {
		alive := slices.DeleteFunc(slices.Clone(r.Regions[1:]), func(w *v1.RunRegion) bool { return w.State == "done" || w.State == "failed" })
		return int(r.Scaling.Workers) == n && len(alive) == n
	})
}

// awaitAssignment waits until a slice has an assignment that is in the state that ok checks for.
func (s *scalingCluster) awaitAssignment(slice *v1.RunSlice, ok func(*v1.SliceScaling) bool) (found *v1.SliceAssignment) {
	s.T.Helper()
	s.Eventually("assignment of "+slice.Name, func() error {
		all := s.agents[slice.Node].DesiredState().GetSlices()
		for _, found = range all {
			if found.Key.Run == slice.Status.Run && found.Key.Slice == slice.Name && ok(found.Scaling) {
				return nil
			}
		}
		return fmt.Errorf("the node has %v", all)
	})
	return found
}

func (s *scalingCluster) drain(node string) {
	s.T.Helper()
	if _, err := v1.NewNodeServiceClient(s.Operator()).Drain(s.Context(), &v1.DrainNodeRequest{RequestId: apiclient.NewRequestID(), Name: node, Reason: "test"}); err != nil {
		s.T.Fatal(err)
	}
}

func TestWorkersFollowDemand(t *testing.T) {
	c := inprocess.OneNode(t)
	s := newScalingCluster(c, 4, func(a *inprocess.Agent) { a.Workers = a.Name != "w4" })
	run := s.start(plan.Requires{})
	coordinator := run.Regions[0].Slices[0]
	if coordinator.Role != "coordinator" || run.Scaling.Memory != 512*mib || run.Regions[0].Retries != 0 || run.Reason != "" {
		t.Fatalf("resized run = %v; want a coordinator with half of a node and no retries", run)
	}
	s.report(run, &v1.TaskReport{Want: 5})
	run = s.awaitWorkers(run, 2)
	if nodes := inprocess.NodesOf(run); run.Reason != "" || len(slices.Compact(slices.Sorted(maps.Values(nodes)))) != 3 || slices.Contains(slices.Collect(maps.Values(nodes)), "w4") {
		t.Errorf("nodes = %v, reason = %q; want one slice on each node that supports workers", nodes, run.Reason)
	}
	own := s.awaitAssignment(coordinator, func(x *v1.SliceScaling) bool { return len(x.Workers) == 2 && len(x.Peers) == 3*16 })
	worker := s.awaitAssignment(run.Regions[1].Slices[0], func(x *v1.SliceScaling) bool { return len(x.Peers) == 3*16 })
	if len(worker.Outputs) != 0 || worker.Inputs[0].Digest != own.Inputs[0].Digest || worker.Limits.Memory != own.Limits.Memory || worker.IdleMilliCpu == 0 ||
		worker.Scaling.Coordinator.Address != own.Address || worker.Scaling.Coordinator.Epoch != 2 || worker.Scaling.TaskBytes != 4096 {
		t.Errorf("worker = %v\ncoordinator = %v", worker, own)
	}

	for done := range int32(5) {
		s.report(run, &v1.TaskReport{Want: 5, Stages: []*v1.Stage{{Number: 1, Tasks: 9, Done: done}}})
		now := s.AwaitRun(run.Id, "shows the stage", func(r *v1.Run) bool { return len(r.Scaling.Stages) == 1 && r.Scaling.Stages[0].Done == done })
		if now.Revision != run.Revision {
			t.Errorf("a progress report changed the revision from %d to %d", run.Revision, now.Revision)
		}
	}

	s.report(run, &v1.TaskReport{Want: 1, Release: []*v1.SliceKey{{Slice: "worker-2", Epoch: 1}}})
	run = s.awaitWorkers(run, 1)
	s.awaitAssignment(run.Regions[1].Slices[0], func(x *v1.SliceScaling) bool { return len(x.Peers) == 2*16 })
	s.crash <- struct{}{}
	s.AwaitRun(run.Id, "replaces the worker", func(r *v1.Run) bool { return r.Regions[1].Epoch == 2 && r.Regions[1].State == "running" })

	s.agents[coordinator.Node].ReportTasks(own.Key, &v1.TaskReport{Want: 2})
	run = s.awaitWorkers(run, 2)
	s.agents[run.Regions[1].Slices[0].Node].SetPartitioned(true) // the commit must not wait for this worker
	done := inprocess.Success(map[string]string{"out": "row\n"})
	done.Counts, done.Tasks = map[string]*v1.BlockCount{"in": {Out: 1}}, &v1.TaskReport{Stages: []*v1.Stage{{Number: 1, Tasks: 9, Done: 9}}}
	s.exits <- done
	run = s.WaitSucceeded(run.Id)
	if run.Counts["in"].Out != 1 || len(run.Outputs[0].Parts) != 1 || run.Scaling.Stages[0].Done != 9 || run.Regions[1].State != "stopping" {
		t.Errorf("finished run = %v; want the coordinator's results, and a worker that is still stopping", run)
	}
}

func TestResizedRunStaysOneSlice(t *testing.T) {
	for name, test := range map[string]struct {
		tune     func(*inprocess.Agent)
		resize   *v1.Resize
		requires plan.Requires
		quota    *v1.Resources
		memory   int64
		reason   string
	}{
		"unsplittable":     {resize: &v1.Resize{InputBytes: 256 * mib, Unsplittable: "a step keeps state"}, memory: 320 * mib, reason: "a step keeps state"},
		"one capable node": {tune: func(a *inprocess.Agent) { a.Workers = a.Name == "w1" }, memory: 512 * mib, reason: "fewer than two nodes"},
		"no WireGuard":     {tune: func(a *inprocess.Agent) { a.NotEnforced = []string{nodecfg.NoWireGuardPrefix} }, memory: 512 * mib, reason: "fewer than two nodes"},
		"explicit memory":  {requires: plan.Requires{Memory: 100 * mib, Labels: []string{"node=w2"}}, memory: 100 * mib, reason: "fewer than two nodes"},
		"small quota":      {resize: &v1.Resize{InputBytes: 1 << 40, Unsplittable: "x"}, quota: &v1.Resources{Memory: 256 * mib}, memory: 128 * mib, reason: "x"},
	} {
		t.Run(name, func(t *testing.T) {
			c := inprocess.OneNode(t)
			c.PutHerd("analytics", test.quota)
			s := newScalingCluster(c, 2, test.tune)
			s.resize = cmp.Or(test.resize, s.resize)
			run := s.start(test.requires)
			a := s.awaitAssignment(run.Regions[0].Slices[0], func(x *v1.SliceScaling) bool { return x == nil })
			why, err := s.Runs().Explain(s.Context(), &v1.ExplainRunRequest{Id: run.Id})
			if err != nil || a.Limits.Memory != test.memory || !strings.Contains(why.Scaling.SingleReason, test.reason) || len(why.Earlier) > 0 {
				t.Errorf("memory = %d MiB, Explain = %v, %v; want %d MiB and %q", a.Limits.Memory/mib, why, err, test.memory/mib, test.reason)
			}
		})
	}
}

func TestResizingDoesNotWaitForMemory(t *testing.T) {
	s := newScalingCluster(inprocess.OneNode(t), 1, nil)
	s.WaitRunning(s.Submit(inprocess.SlicesPlan(1, plan.Requires{Memory: 800 * mib}, plan.Affinity{})).Id)
	if run := s.start(plan.Requires{}); run.Scaling.Memory != 160*mib {
		t.Errorf("memory = %d MiB, want 160", run.Scaling.Memory/mib)
	}
}

func TestWorkersGiveWay(t *testing.T) {
	s := newScalingCluster(inprocess.OneNode(t), 4, nil)
	run := s.start(plan.Requires{})
	s.report(run, &v1.TaskReport{Want: 3})
	s.awaitWorkers(run, 3)

	large := s.Submit(inprocess.SlicesPlan(1, plan.Requires{Memory: 900 * mib}, plan.Affinity{}))
	s.WaitRunning(large.Id)
	s.awaitWorkers(run, 2)
	if _, err := s.Runs().Cancel(s.Context(), &v1.CancelRunRequest{Id: large.Id}); err != nil {
		t.Fatal(err)
	}
	s.awaitWorkers(run, 3)

	s.PutHerd("analytics", &v1.Resources{Memory: 1536 * mib})
	s.awaitWorkers(run, 2)
	s.WaitRunning(s.Submit(inprocess.SlicesPlan(1, plan.Requires{}, plan.Affinity{})).Id) // needs the quota
	run = s.awaitWorkers(run, 1)

	s.drain(run.Regions[0].Slices[0].Node)
	for _, w := range run.Regions[1:] {
		s.drain(w.Slices[0].Node)
	}
	if run = s.awaitWorkers(run, 0); run.Regions[0].Epoch != 2 || run.Regions[0].State != "running" {
		t.Errorf("coordinator = %v, want it undisturbed", run.Regions[0])
	}
}

func TestCrashingWorkersAreNotReplacedForever(t *testing.T) {
	s := newScalingCluster(inprocess.OneNode(t), 2, nil)
	run := s.start(plan.Requires{})
	s.report(run, &v1.TaskReport{Want: 1})
	s.crash <- struct{}{}
	s.crash <- struct{}{}
	s.AwaitRun(run.Id, "has a third worker", func(r *v1.Run) bool { return r.Regions[1].Epoch == 3 })
	s.report(run, &v1.TaskReport{Want: 1, Release: []*v1.SliceKey{{Slice: "worker-1", Epoch: 3}}})
	s.awaitWorkers(run, 0)

	// The next coordinator gets workers again. Their epoch shows that the previous one got no more.
	s.exits <- inprocess.Exit{Exit: &v1.SliceExit{Reason: "exit", Code: 1}}
	run = s.awaitEpoch(run, 3)
	s.report(run, &v1.TaskReport{Want: 1})
	if run = s.awaitWorkers(run, 1); run.Regions[1].Epoch != 4 {
		t.Errorf("worker = %v, want epoch 4", run.Regions[1])
	}
	s.exits <- inprocess.Exit{Exit: &v1.SliceExit{Reason: "failed", Kind: "internal"}}
	s.awaitEpoch(run, 4)
	s.awaitWorkers(run, 0)
}

func TestWorkersSurviveAnElection(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	c := inprocess.New(t) // with leases that outlast an election
	c.Leases = runs.DefaultTiming(1)
	c.StartThreeVoters()
	c.PutHerd("analytics", nil)
	s := newScalingCluster(c, 3, nil)
	run := s.start(plan.Requires{})
	s.report(run, &v1.TaskReport{Want: 1})
	s.awaitWorkers(run, 1)
	s.Leader().Stop(t)
	s.AwaitRun(run.Id, "has its demand again", func(r *v1.Run) bool { return r.Scaling.WantedWorkers == 1 })
	s.report(run, &v1.TaskReport{Want: 2})
	if run = s.awaitWorkers(run, 2); run.Regions[0].Epoch != 2 || run.Regions[1].Epoch != 1 {
		t.Errorf("regions = %v, want no restarts", run.Regions)
	}
}

func TestLostWorkerIsReplacedAndAccounted(t *testing.T) {
	s := newScalingCluster(inprocess.OneNode(t), 3, nil)
	run := s.start(plan.Requires{})
	s.report(run, &v1.TaskReport{Want: 1})
	lost := s.awaitWorkers(run, 1).Regions[1].Slices[0].Node
	s.agents[lost].SetPartitioned(true)
	s.AwaitRun(run.Id, "replaces the worker", func(r *v1.Run) bool { return r.Regions[1].Epoch == 2 && r.Regions[1].State == "running" })
	s.exits <- inprocess.Success(map[string]string{"out": "row\n"})
	s.WaitSucceeded(run.Id)
	s.Eventually("accounting", func() error {
		stream, err := v1.NewJobServiceClient(s.Operator()).List(s.Context(), &v1.ListJobsRequest{EndedSince: run.Submitted, Details: true, Pipelines: true})
		var got []string
		for err == nil {
			var batch *v1.ListJobsResponse
			batch, err = stream.Recv()
			for _, j := range batch.GetJobs() {
				got = append(got, j.Slice+" "+j.State)
			}
		}
		if slices.Sort(got); !slices.Equal(got, []string{"s0 COMPLETED", "s0 COMPLETED", "worker-1 COMPLETED", "worker-1 NODE_FAIL"}) {
			return fmt.Errorf("the records are %q (%w)", got, err)
		}
		return nil
	})
}

// startTwoSlices submits a run whose plan has the slices s0 and s1, and waits until its resized attempt is running.
func (s *scalingCluster) startTwoSlices() *v1.Run {
	s.T.Helper()
	p := inprocess.SlicesPlan(2, plan.Requires{}, plan.Affinity{})
	p.Slices[1].Requires.Memory = 100 * mib
	req := s.Request(p)
	req.TaskBytes = 4096
	run, err := s.Runs().Submit(s.Context(), req)
	if err != nil {
		s.T.Fatal(err)
	}
	return s.awaitEpoch(run, 2)
}

func TestEachSliceHasItsOwnWorkers(t *testing.T) {
	s := newScalingCluster(inprocess.OneNode(t), 3, nil)
	run := s.startTwoSlices()
	if homes := run.Regions[0].Slices; homes[0].Role != "coordinator" || homes[1].Role != "home" || run.Regions[0].Retries != 0 {
		t.Fatalf("resized run = %v; want a coordinator, a home and no retries", run)
	}
	s.report(run, &v1.TaskReport{Want: 5, Idle: []string{"s1"}})
	s.awaitWorkers(run, 2)
	s.report(run, &v1.TaskReport{Want: 5})
	run = s.awaitWorkers(run, 4)
	placed := map[string]bool{} // by slice of the plan and node
	for _, region := range run.Regions {
		for _, slice := range region.Slices {
			a := s.awaitAssignment(slice, func(x *v1.SliceScaling) bool { return len(x.Peers) == 6*16 })
			home := cmp.Or(a.Scaling.Home, slice.Name)
			placed[home+" on "+slice.Node] = true
			if memory := map[string]int64{"s0": 256 * mib, "s1": 100 * mib}[home]; a.Limits.Memory != memory || len(a.Inputs) > 0 != (home == "s0") ||
				len(a.Outputs) > 0 != (slice.Name == "s1") || len(a.Edges) > 0 || len(a.Scaling.Homes) != 1 {
				t.Errorf("%s does not have the settings of slice %s alone: %v", slice.Name, home, a)
			}
		}
	}
	if len(placed) != 6 {
		t.Errorf("placements = %v, want each slice once on each node", placed)
	}
}

func TestRunWithoutSpaceIsRetriedWithMoreMemory(t *testing.T) {
	for _, exit := range []*v1.SliceExit{{Reason: "oom"}, {Reason: "failed", Kind: "exhausted"}} {
		s := newScalingCluster(inprocess.OneNode(t), 2, nil)
		s.resize = &v1.Resize{InputBytes: mib}
		run := s.start(plan.Requires{})
		for _, memory := range []int64{512 * mib, 1024 * mib, 1024 * mib} {
			s.exits <- inprocess.Exit{Exit: exit}
			run = s.awaitEpoch(run, run.Regions[0].Epoch+1)
			if run.Scaling.Memory != memory || run.Regions[0].Slices[0].Role != "coordinator" {
				t.Fatalf("after %v: run = %v, want a coordinator with %d MiB", exit, run, memory/mib)
			}
		}
		s.exits <- inprocess.Exit{Exit: exit}
		s.AwaitRun(run.Id, "fails", func(r *v1.Run) bool { return r.State == "failed" })
	}
}

// A run that uses the nodes' engine gets only workers of its coordinator's release.
func TestWorkersOfAMixedCluster(t *testing.T) {
	all := []string{"w1", "w2", "w3", "w4"}
	for _, upgraded := range [][]string{{"w1", "w4"}, {"w2", "w3"}} {
		for _, hasBinary := range []bool{false, true} {
			s := newScalingCluster(inprocess.OneNode(t), len(all), func(a *inprocess.Agent) {
				a.NotUpgraded = !slices.Contains(upgraded, a.Name)
			})
			p := inprocess.SlicesPlan(1, plan.Requires{}, plan.Affinity{})
			p.Native = hasBinary
			run, want := s.startPlan(p), all
			if !hasBinary {
				isUpgraded := slices.Contains(upgraded, run.Regions[0].Slices[0].Node)
				want = slices.DeleteFunc(slices.Clone(all), func(node string) bool { return slices.Contains(upgraded, node) != isUpgraded })
			}
			s.report(run, &v1.TaskReport{Want: 3})
			run = s.AwaitRun(run.Id, "has workers", func(r *v1.Run) bool { return int(r.Scaling.Workers) >= len(want)-1 })
			if got := slices.Sorted(maps.Values(inprocess.NodesOf(run))); !slices.Equal(got, want) {
				t.Errorf("upgraded %v, own binary %v: nodes = %v, want %v", upgraded, hasBinary, got, want)
			}
		}
	}
}

func TestResizingIsNotAnAttempt(t *testing.T) {
	s := newScalingCluster(inprocess.OneNode(t), 2, nil)
	run := s.start(plan.Requires{})
	if attempt := overview.Attempt(run.Regions[0]); attempt != 1 {
		t.Errorf("the resized run shows attempt %d", attempt)
	}
	s.exits <- inprocess.Exit{Exit: &v1.SliceExit{Reason: "exit", Code: 1}}
	run = s.awaitEpoch(run, 3)
	why, err := s.Runs().Explain(s.Context(), &v1.ExplainRunRequest{Id: run.Id})
	if err != nil || overview.Attempt(run.Regions[0]) != 2 || len(why.Earlier) != 1 || !strings.HasPrefix(why.Earlier[0], "attempt 1 ") {
		t.Errorf("after one failure: region = %v, Explain = %v, %v", run.Regions[0], why, err)
	}
}

// @parallel limits the workers, and lets them share nodes unless they are spread.
func TestPoolSize(t *testing.T) {
	for name, test := range map[string]struct {
		nodes   int
		spread  bool
		workers int
	}{
		"one node":  {nodes: 1, workers: 4},
		"two nodes": {nodes: 2, workers: 4},
		"spread":    {nodes: 3, spread: true, workers: 2},
	} {
		t.Run(name, func(t *testing.T) {
			s := newScalingCluster(inprocess.OneNode(t), test.nodes, nil)
			p := inprocess.SlicesPlan(1, plan.Requires{}, plan.Affinity{SpreadNode: test.spread})
			p.Version, p.Blocks[0].Workers = 5, 5
			req := s.Request(p)
			req.TaskBytes = 4096
			run, err := s.Runs().Submit(s.Context(), req)
			if err != nil {
				t.Fatal(err)
			}
			run = s.awaitEpoch(run, 2)
			s.report(run, &v1.TaskReport{Want: 9})
			run = s.awaitWorkers(run, test.workers)
			if nodes := slices.Compact(slices.Sorted(maps.Values(inprocess.NodesOf(run)))); len(nodes) != test.nodes {
				t.Errorf("the run uses the nodes %v, want %d", nodes, test.nodes)
			}
		})
	}
}
