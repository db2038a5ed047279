package pipelines_test

import (
	"context"
	"slices"
	"strings"
	"sync"
	"testing"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicechan"
	"github.com/runink/runink/tools/testcluster/inprocess"
)

// parallelPlan returns a batch plan whose source feeds the copies of a step.
func parallelPlan(copies int) *plan.Plan {
	p := inprocess.SlicesPlan(2, plan.Requires{}, plan.Affinity{})
	step := p.Slices[1]
	p.Slices, p.Edges[0].Spread, p.Regions[0].Slices = p.Slices[:1], plan.SpreadEven, []string{"s0"}
	for i := range copies {
		step.Name, step.Copy, step.Copies = plan.CopyName("s1", i, copies), i, copies
		p.Slices, p.Regions[0].Slices = append(p.Slices, step), append(p.Regions[0].Slices, step.Name)
	}
	return p
}

// The slices on each node run in one process, which reserves their resources and links to the other processes. The
// output has the parts of the copies in order.
func TestSlicesShareProcesses(t *testing.T) {
	t.Parallel()
	const copies = 7
	c := inprocess.New(t)
	c.Bootstrap()
	c.PutHerd("analytics", &v1.Resources{})
	var mu sync.Mutex
	assigned := map[string]*v1.SliceAssignment{} // by node
	live := inprocess.NewLiveSet()
	for _, name := range []string{"w1", "w2"} {
		w := c.Worker(name, live)
		w.Work = func(_ context.Context, as *v1.SliceAssignment) inprocess.Exit {
			mu.Lock()
			defer mu.Unlock()
			if assigned[name] != nil {
				t.Errorf("node %s has a second process: %v", name, as)
			}
			assigned[name] = as
			parts := map[string]string{}
			for _, output := range as.Outputs {
				member, _, _ := slicechan.SplitOutput(output)
				parts[output] = strings.Repeat("x", 1+slices.Index(parallelPlan(copies).Regions[0].Slices, member))
			}
			return inprocess.Success(parts)
		}
		w.Start()
		c.WaitReady(name)
	}
	run := c.WaitSucceeded(c.Submit(parallelPlan(copies)).Id)

	mu.Lock()
	defer mu.Unlock()
	a, b := assigned["w1"], assigned["w2"]
	if len(a.GetMembers())+len(b.GetMembers()) != 1+copies || len(run.Regions[0].Slices) != 2 {
		t.Fatalf("want all slices in one process on each of w1 and w2, got %v and %v", assigned, run.Regions)
	}
	for _, as := range assigned {
		var sum int64
		for _, m := range as.Members {
			sum += m.Limits.Memory
		}
		if as.Limits.Memory != sum || as.Limits.MilliCpu != int64(len(as.Members))*plan.DefaultMilliCPU {
			t.Errorf("the limits of the process are not the sum of its members: %v", as)
		}
	}
	if len(a.Edges) != 1 || len(b.Edges) != 1 || a.Edges[0].Id != b.Edges[0].Id || a.Edges[0].Out == b.Edges[0].Out || a.Edges[0].PeerAddress != b.Address {
		t.Errorf("want the two ends of one link, got %v and %v", a.Edges, b.Edges)
	}
	var sizes []int64
	for _, part := range run.Outputs[0].Parts {
		sizes = append(sizes, part.Bytes)
	}
	if len(sizes) != copies || !slices.IsSorted(sizes) {
		t.Errorf("the parts have sizes %v, want %d parts in the order of their copies", sizes, copies)
	}
}
