package simulate

import (
	"fmt"
	"math"
	"math/rand/v2"
	"testing"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/scheduler"
	"github.com/runink/runink/internal/rollout"
	"github.com/runink/runink/tools/testenv"
)

// The model of docs/reference/benchmarks.md. Times are in seconds.
const (
	shortestJob  = 5 * 60
	longestJob   = 12 * 3600
	rebootTime   = 5 * 60
	decisionTime = 30
	nodeCPUs     = 8
)

// busyCluster runs the real scheduler on a queue that never empties.
type busyCluster struct {
	random  *rand.Rand
	state   *scheduler.State
	queue   *scheduler.Queue
	sim     *scheduler.Simulation
	now     int64
	jobs    int
	backlog int              // how many jobs wait
	lengths map[string]int64 // of the waiting jobs
	running map[string]int64 // the same for those that have started
}

func newBusyCluster(seed uint64) *busyCluster {
	c := &busyCluster{random: rand.New(rand.NewPCG(seed, 0)), state: scheduler.NewState(), queue: scheduler.NewQueue(), lengths: map[string]int64{}, running: map[string]int64{}}
	c.sim = scheduler.NewSimulation(c.state, c.queue)
	c.sim.Started = func(g *scheduler.Group, now int64) int64 {
		c.running[g.Run] = c.lengths[g.Run]
		delete(c.lengths, g.Run)
		return now + c.running[g.Run]
	}
	c.sim.Ended = func(p *scheduler.Placed, _ int64) { delete(c.running, p.Run) }
	return c
}

func (c *busyCluster) submit() {
	c.jobs++
	length := int64(shortestJob*math.Pow(longestJob/shortestJob, c.random.Float64())) / decisionTime * decisionTime
	limit, cpus := int64(15*60), int64(2<<c.random.IntN(3))
	for guess := length * (1 + c.random.Int64N(3)); limit < guess; {
		limit *= 2
	}
	g := scheduler.Group{Run: fmt.Sprint(c.jobs), Herd: "lab", Terms: &scheduler.Terms{User: "ada", Limit: limit}}
	for i := range []int{1, 1, 1, 4}[c.random.IntN(4)] {
		g.Slices = append(g.Slices, scheduler.Slice{Name: fmt.Sprint(i), Needs: scheduler.Resources{MilliCPU: 1000 * cpus}})
		g.Terms.CPUs += cpus
	}
	c.lengths[g.Run] = length
	c.queue.Add(c.now*1e9, g, true)
}

func (c *busyCluster) advance() {
	for c.queue.Len() < c.backlog {
		c.submit()
	}
	c.now += decisionTime
	for more := true; more; {
		more = c.sim.Step(c.now)
	}
}

func (c *busyCluster) setNode(s *rollout.Step, backfill int64) {
	n := scheduler.Node{Name: s.Name, Capacity: scheduler.Resources{MilliCPU: 1000 * nodeCPUs}}
	switch s.Phase {
	case rollout.Draining:
		n.Backfill = backfill
	case rollout.Restarting:
		n.Excluded = scheduler.Rebooting
	}
	c.state.SetNode(n)
	c.queue.Invalidate()
}

// TestRolloutDuration reboots RUNINK_NODES busy nodes, with no limit on draining and otherwise the CLI's defaults.
func TestRolloutDuration(t *testing.T) {
	nodes := int32(testenv.Uint(t, "RUNINK_NODES", 100))
	c := newBusyCluster(testenv.Uint(t, "RUNINK_SEED", 1))
	c.backlog = int(nodes) / 2
	r := &v1.Rollout{Kind: rollout.Reboot, State: rollout.Running, Limits: &v1.RolloutLimits{MaxUnavailable: nodes, Canaries: 1, SoakSeconds: 60, TimeoutSeconds: 600, BackfillSeconds: 1800}}
	view := &rollout.Cluster{Nodes: map[string]rollout.Node{}}
	for i := range nodes {
		s := &rollout.Step{Name: fmt.Sprintf("n%04d", i), Phase: rollout.Pending}
		r.Nodes = append(r.Nodes, s)
		view.Nodes[s.Name] = rollout.Node{Connected: true, Node: &v1.Node{Name: s.Name, State: "ready", BootId: "first", Program: &v1.Program{System: "linux/amd64", Reboots: true}}}
		c.setNode(s, 0)
	}
	for c.now < longestJob {
		c.advance()
	}
	var longest, busy, samples, backfills int64
	for _, length := range c.running {
		longest = max(longest, length)
	}
	began, used := c.now, map[string]int64{}
	for ; r.State == rollout.Running && c.now < began+3*longestJob; c.advance() {
		for _, s := range r.Nodes {
			n, cpus := view.Nodes[s.Name], c.state.Used(s.Name).MilliCPU/1000
			if s.Phase == rollout.Draining && cpus > used[s.Name] {
				backfills++
			}
			if s.Phase == rollout.Restarting && c.now >= s.Since+rebootTime {
				n.BootId = "second"
			}
			used[s.Name] = cpus
			n.Idle = cpus == 0
			view.Nodes[s.Name] = n
			busy += cpus
			samples += nodeCPUs
		}
		view.Now = c.now
		for _, s := range rollout.Decide(r, view) {
			c.setNode(s, r.Limits.BackfillSeconds)
		}
	}
	ratio := float64(c.now-began) / float64(longest)
	t.Logf("%.2f times the longest job; %d%% of the CPUs in use; draining nodes took short jobs at least %d times", ratio, 100*busy/samples, backfills)
	if r.State != rollout.Done || ratio > 1.2 || backfills == 0 {
		t.Errorf("the rollout is %s; want it done within 1.2 times the longest job, with backfill", r.State)
	}
}
