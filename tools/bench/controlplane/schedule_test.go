package controlplane

import (
	"fmt"
	"runtime"
	"testing"
	"time"

	"github.com/runink/runink/controlplane/scheduler"
	"github.com/runink/runink/tools/bench/gobench"
)

// BenchmarkSchedule measures the scheduler in isolation, without the Raft log, the network or agents.
func BenchmarkSchedule(b *testing.B) {
	pending := 1_000_000
	if testing.Short() {
		pending = 20_000
	}
	for _, nodes := range []int{10, 1_000, 10_000} {
		name := fmt.Sprint(nodes, "-nodes")
		gobench.Median(b, name, "placements/s", func(b *testing.B) float64 { return drainQueue(b, nodes, pending) })
		gobench.Median(b, name+"/queue", "placements/s", func(b *testing.B) float64 { return refill(b, nodes, pending) })
		gobench.Median(b, name+"/jobs", "placements/s", func(b *testing.B) float64 { return drainJobs(b, nodes, min(pending, 100*nodes)) })
	}
}

// regionsPerDecision is the number of regions passed to one call of the scheduler. It equals the number of regions
// in one Raft log entry.
const regionsPerDecision = 64

// simulatedCluster returns the scheduler state for a cluster of simulated nodes.
func simulatedCluster(nodes int) *scheduler.State {
	st := scheduler.NewState()
	for i := range nodes {
		st.SetNode(scheduler.Node{
			Name:     fmt.Sprintf("n%05d", i),
			Capacity: scheduler.Resources{MilliCPU: 64_000, Memory: 256 << 30, Disk: 1 << 40},
			Labels:   map[string]string{"rack": fmt.Sprintf("r%03d", i/40), "disk": []string{"ssd", "hdd"}[i%2]},
		})
	}
	st.SetHerd("bench", scheduler.Resources{})
	return st
}

// region returns the i-th region in the queue. Its slices need 0.1 to 0.8 CPUs. Every fourth region has two slices,
// every tenth requires a label, and every twentieth is spread across nodes.
func region(i int) scheduler.Group {
	s := scheduler.Slice{
		Name:  "a",
		Needs: scheduler.Resources{MilliCPU: int64(100 + i*7919%8*100), Memory: int64(64+i*104729%4*64) << 20},
	}
	if i%10 == 0 {
		s.Labels = []string{"disk=ssd"}
	}
	g := scheduler.Group{Run: fmt.Sprintf("r%07d", i), Herd: "bench", Slices: []scheduler.Slice{s}}
	if i%4 == 0 {
		o := s
		o.Name, o.Labels, o.SpreadNode = "b", nil, i%20 == 0
		g.Slices = append(g.Slices, o)
	}
	return g
}

// drainQueue places the given number of slices, region by region, and finishes the oldest slices whenever the
// cluster is full. It returns the slices placed per second.
func drainQueue(b *testing.B, nodes, pending int) float64 {
	st := simulatedCluster(nodes)
	var running []scheduler.Placed
	var busy time.Duration
	placed, next := 0, 0
	var queue []scheduler.Group
	for placed < pending {
		for len(queue) < regionsPerDecision {
			queue = append(queue, region(next))
			next++
		}
		begin := time.Now()
		placements, unplaced := scheduler.Place(st, queue)
		byRun := map[string]*scheduler.Group{}
		for i := range queue {
			byRun[queue[i].Run] = &queue[i]
		}
		for _, p := range placements {
			g := byRun[p.Run]
			for i, a := range p.Assign {
				placement := scheduler.Placed{Run: p.Run, Herd: g.Herd, Node: a.Node, Slice: g.Slices[i]}
				st.Use(placement)
				running = append(running, placement)
				placed++
			}
		}
		busy += time.Since(begin)
		var retry []scheduler.Group
		for _, u := range unplaced {
			retry = append(retry, *byRun[u.Run])
		}
		queue = retry
		if len(unplaced) == 0 {
			continue
		}
		if len(running) == 0 {
			b.Fatalf("region %s does not fit on an empty cluster: %s", unplaced[0].Run, unplaced[0].Summary)
		}
		begin = time.Now() // finish a tenth of the running slices
		n := max(len(running)/10, 1)
		for _, p := range running[:n] {
			st.Release(p.Run, p.Slice.Name)
		}
		running = running[n:]
		busy += time.Since(begin)
	}
	return float64(placed) / busy.Seconds()
}

// refill queues the given number of slices for a full cluster. The running slices then finish one at a time, and
// the freed capacity goes to the oldest pending slices that fit. It returns the slices placed per second.
func refill(b *testing.B, nodes, pending int) float64 {
	st, q := simulatedCluster(nodes), scheduler.NewQueue()
	const perNode = 8
	runningSlice := func(n int) scheduler.Placed {
		return scheduler.Placed{Run: fmt.Sprintf("full%06d", n), Herd: "bench", Node: fmt.Sprintf("n%05d", n%nodes), Slice: scheduler.Slice{
			Name: "s", Needs: scheduler.Resources{MilliCPU: 64_000 / perNode},
		}}
	}
	for i := range nodes * perNode {
		st.Use(runningSlice(i))
	}
	groups := map[string]scheduler.Group{}
	slices := 0
	for i := 0; slices < pending; i++ {
		g := region(i)
		slices += len(g.Slices)
		q.Add(int64(i), g, true)
		groups[g.Run] = g
	}
	q.Pass(st)
	finished := min(nodes*perNode, 1000, pending/100) // Some regions of each shape remain pending.
	placed := 0
	begin := time.Now()
	for i := range finished {
		st.Release(runningSlice(i).Run, runningSlice(i).Slice.Name)
		q.Released(runningSlice(i))
		_, placements, _ := q.Pass(st)
		for _, p := range placements {
			for k, a := range p.Assign {
				st.Use(scheduler.Placed{Run: p.Run, Herd: "bench", Node: a.Node, Slice: groups[p.Run].Slices[k]})
				placed++
			}
		}
	}
	if placed < finished {
		b.Fatalf("%d slices finished, but only %d were placed", finished, placed)
	}
	return float64(placed) / time.Since(begin).Seconds()
}

// drainJobs queues the given number of batch jobs and simulates the cluster until all of them have started. Jobs
// need 1 to 16 CPUs, except that every thousandth needs four entire nodes. Each runs for between half and all of its
// time limit. It returns the slices placed per second.
func drainJobs(b *testing.B, nodes, pending int) float64 {
	const start = 1_000_000
	st, q := simulatedCluster(nodes), scheduler.NewQueue()
	st.SetTime(start)
	st.SetPolicy(&scheduler.Policy{Weights: scheduler.Weights{Age: 1000, FairShare: 10000, MaxAge: 86400}})
	for i := range pending {
		kind := i * 7919 % 20
		width, cpus := 1, int64(1)<<(kind%5)
		if i%1000 == 0 {
			width, cpus = 4, 64
		}
		g := scheduler.Group{Run: fmt.Sprintf("r%07d", i), Herd: "bench", Terms: &scheduler.Terms{User: fmt.Sprint("u", kind), CPUs: int64(width) * cpus, Limit: 600 * int64(1+kind%3)}}
		for n := range width {
			g.Slices = append(g.Slices, scheduler.Slice{Name: fmt.Sprint("s", n), Needs: scheduler.Resources{MilliCPU: 1000 * cpus, Memory: cpus << 30}})
		}
		q.Add(start*1e9+int64(i), g, true)
	}
	placed := 0
	s := scheduler.NewSimulation(st, q)
	s.Started = func(g *scheduler.Group, now int64) int64 {
		placed += len(g.Slices)
		return now + g.Terms.Limit - int64(placed)*104729%(g.Terms.Limit/2)
	}
	runtime.GC() // collect the garbage from filling the queue
	begin := time.Now()
	for q.Len() > 0 {
		if !s.Step(scheduler.Never) && q.Len() > 0 {
			b.Fatalf("%d jobs can never start", q.Len())
		}
	}
	return float64(placed) / time.Since(begin).Seconds()
}
