package multinode

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"

	"github.com/runink/runink/tools/bench/measure"
	"github.com/runink/runink/tools/testcluster/namespaces"
)

// nodeCPU is the CPU time of a node's processes, in seconds.
type nodeCPU struct{ slices, agent, tunnel float64 }

func (c nodeCPU) total() float64 { return c.slices + c.agent + c.tunnel }

func (c nodeCPU) minus(earlier nodeCPU) nodeCPU {
	return nodeCPU{c.slices - earlier.slices, c.agent - earlier.agent, c.tunnel - earlier.tunnel}
}

func (c nodeCPU) String() string {
	return fmt.Sprintf("%.2f s (slices %.2f, agent and keeper %.2f, tunnel %.2f)", c.total(), c.slices, c.agent, c.tunnel)
}

// cpuByNode returns the CPU time that each node has used so far, without the server and the slices that are running.
func (s *scaleBench) cpuByNode() (all []nodeCPU, _ error) {
	for _, n := range s.c.Nodes {
		var c nodeCPU
		for _, name := range []string{namespaces.Keeper, namespaces.Agent, namespaces.Tunnel} {
			if !n.Running(name) { // A kernel with WireGuard needs no tunnel process.
				continue
			}
			tree, err := measure.TreeCPU("/proc", n.PID(name))
			if err != nil {
				return nil, err
			}
			c.slices, c.agent = c.slices+tree.ByRole["slices"], c.agent+tree.ByRole["agent"]+tree.ByRole["keeper"]
			if name == namespaces.Tunnel {
				c.tunnel = tree.Total
			}
		}
		all = append(all, c)
	}
	return all, nil
}

func (r scaleRun) busiestNode() nodeCPU {
	return slices.MaxFunc(r.byNode, func(a, b nodeCPU) int { return cmp.Compare(a.total(), b.total()) })
}

// measureSpeedup also reports the CPU time of the busiest node. That bounds the run time, and tolerates other load.
func (s *scaleBench) measureSpeedup(ctx context.Context) error {
	var wall, busiest [2][]float64
	for _, query := range s.Queries {
		var runs [2]scaleRun
		for i, nodes := range []int{1, 6} {
			var err error
			if runs[i], err = s.run(ctx, query+".sql", nodes, nil); err != nil {
				return err
			}
			wall[i], busiest[i] = append(wall[i], runs[i].wall), append(busiest[i], runs[i].busiestNode().total())
		}
		one, six := runs[0], runs[1]
		fmt.Fprintf(os.Stderr, "   %s: %.1f s on one node, %.1f s on six: %.2f times as fast; CPU of one node %s, of the busiest of six %s\n",
			query, one.wall, six.wall, one.wall/six.wall, one.busiestNode(), six.busiestNode())
	}
	note := fmt.Sprintf("geometric mean of %d TPC-H queries in SQL, on six nodes with %g CPUs each", len(s.Queries), nodeCPUs)
	versusOne := func(name, what string, seconds [2][]float64) measure.Result {
		return measure.Result{Name: name, Value: geometricMean(seconds[1]), Unit: "s", Note: note + "; " + what}.WithPeer("one node", geometricMean(seconds[0]), measure.LowerIsBetter)
	}
	return s.report(versusOne("speedup", "from submission to commit", wall), versusOne("speedup/busiest", "CPU time of the busiest node", busiest))
}
