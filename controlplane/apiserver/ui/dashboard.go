package ui

import (
	"cmp"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"time"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/overview"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/internal/slurm/job"
)

// showDashboard shows the whole cluster. The size of the page does not depend on the number of nodes.
func (p *Pages) showDashboard(w http.ResponseWriter, r *http.Request, s *session) error {
	text := cmp.Or(r.URL.Query().Get("hours"), "24")
	hours, err := strconv.ParseInt(text, 10, 32)
	if err != nil {
		return errs.E(errs.Invalid, "", "invalid number of hours %q", text).WithHint("open /ui/cluster and choose a period")
	}
	use, err := p.utilization.Get(s.ctx, &v1.GetUtilizationRequest{Hours: int32(hours)})
	if err != nil {
		return err
	}
	list, err := p.nodes.List(s.ctx, &v1.ListNodesRequest{})
	if err != nil {
		return err
	}
	now := use.GetCluster()
	p.show(w, http.StatusOK, s.frame("Cluster"), h.H1(g.Text("Cluster")), refreshed("cluster", p.healthSummary(s, ""),
		h.Dl(h.Class("facts"), h.ID("totals"), fact("Workers ready", meter(now.ReadyNodes, now.Nodes, formatAmount)), fact("Host CPUs allocated", cpuMeter(now)),
			fact("Memory allocated", memoryMeter(now)), g.If(now.Gpus > 0, fact("GPUs allocated", gpuMeter(now)))),
		clusterHistory(use, hours), nodeMap(list.GetNodes()), partitionTable(use.GetPartitions()), nodeProblems(list.GetNodes())), connectionStatus())
	return nil
}

// allocationMeter also shows how much of the rest is unavailable, because it would otherwise look free.
func allocationMeter(allocated, unavailable, total float64, format func(float64) string) g.Node {
	return g.Group{meter(allocated, total, format), g.If(unavailable > 0, detail("%s unavailable", format(unavailable)))}
}

func cpuMeter(u *v1.Utilization) g.Node {
	return allocationMeter(u.AllocatedCpus, u.UnavailableCpus, u.Cpus, formatAmount)
}

func memoryMeter(u *v1.Utilization) g.Node {
	return allocationMeter(u.AllocatedMemory, u.UnavailableMemory, u.Memory, formatBytes)
}

func gpuMeter(u *v1.Utilization) g.Node {
	return allocationMeter(u.AllocatedGpus, u.UnavailableGpus, u.Gpus, formatAmount)
}

func clusterHistory(use *v1.GetUtilizationResponse, hours int64) g.Node {
	period := func(title string, n int64) g.Node {
		return h.A(h.Class("button"), h.Href(link("/ui/cluster", "hours", fmt.Sprint(n))), g.If(n == hours, h.Aria("current", "true")), g.Text(title))
	}
	now := time.Now().Unix()
	draw := func(title string, format func(float64) string, read func(*v1.Utilization) (value, limit float64)) g.Node {
		c := chart{title: title, format: format, from: now - 3600*hours, to: now, maxGap: use.StepSeconds}
		for _, u := range use.History {
			value, limit := read(u)
			c.points = append(c.points, chartPoint{u.Time, value, limit})
		}
		return g.Iff(slices.ContainsFunc(c.points, func(p chartPoint) bool { return p.value+p.limit > 0 }), c.html)
	}
	note := "Reserved by the jobs and pipelines of all herds. Dashed lines are totals. A gap is a time without a leader."
	if len(use.History) == 0 {
		note = "There are no samples for this period. The leader takes one every five minutes."
	}
	return h.Section(h.ID("history"), h.H2(g.Text("Use over time")),
		h.Nav(h.Class("columns"), h.Aria("label", "Period"), period("6 hours", 6), period("24 hours", 24), period("7 days", 7*24), period("30 days", 30*24)),
		h.Div(h.Class("charts"),
			draw("Host CPUs allocated", formatAmount, func(u *v1.Utilization) (float64, float64) { return u.AllocatedCpus, u.Cpus }),
			draw("Memory allocated", formatBytes, func(u *v1.Utilization) (float64, float64) { return u.AllocatedMemory, u.Memory }),
			draw("GPUs allocated", formatAmount, func(u *v1.Utilization) (float64, float64) { return u.AllocatedGpus, u.Gpus }),
			draw("Workers ready", formatAmount, func(u *v1.Utilization) (float64, float64) { return u.ReadyNodes, u.Nodes }),
			draw("Running or suspended jobs", formatAmount, func(u *v1.Utilization) (float64, float64) { return u.RunningJobs, 0 }),
			draw("Pending jobs", formatAmount, func(u *v1.Utilization) (float64, float64) { return u.PendingJobs, 0 })),
		mutedText(note))
}

func partitionTable(all map[string]*v1.Utilization) g.Node {
	columns := []string{"Partition", "Workers ready", "CPUs allocated", "Memory allocated|wide", "GPUs allocated|wide"}
	return g.If(len(all) > 0, g.Group{section("partitions", "Partitions", columns, g.Map(slices.Sorted(maps.Keys(all)), func(name string) g.Node {
		u := all[name]
		return h.Tr(rowHead(textLink(link("/ui/queue", "partition", name), name)), cell("", meter(u.ReadyNodes, u.Nodes, formatAmount)),
			cell("", cpuMeter(u)), cell("wide", memoryMeter(u)), cell("wide", gpuMeter(u)))
	})), mutedText("A node counts in each of its partitions, with everything that runs on it. CPUs are counted as in `sinfo`.")})
}

// maxSquares is the size of the node map. In a larger cluster, a square stands for several nodes.
const maxSquares = 200

func nodeMap(nodes []*v1.Node) g.Node {
	counts := map[string]int64{}
	for _, n := range nodes {
		counts[overview.StateOf(n)]++
	}
	perSquare := max(1, (len(nodes)+maxSquares-1)/maxSquares)
	var squares g.Group
	for group := range slices.Chunk(nodes, perSquare) {
		squares = append(squares, square(group, len(squares)*perSquare))
	}
	key := func(class, text string) g.Node { return h.Span(h.I(h.Class(class)), g.Text(" "+text)) }
	return h.Section(h.ID("nodes"), h.H2(g.Text("Nodes")),
		h.P(h.Class("badges"), g.Map(nodeStates(), func(state string) g.Node {
			c := overview.NodeState(state)
			c.Text = formatCount(counts[state]) + " " + state
			return g.If(counts[state] > 0, h.A(h.Href(link("/ui/nodes", "state", state)), valueOf(c)))
		})),
		h.Div(h.Class("map"), squares),
		h.P(h.Class("quiet key"), key("load0", "idle"), key("load1", "under 50 % allocated"), key("load2", "under 90 %"), key("load3", "full"), key("down", "has a problem"),
			g.If(perSquare > 1, h.Span(g.Textf("Each square is %d nodes, in name order.", perSquare)))))
}

// square draws consecutive nodes. offset is the position of the first one in the list of all nodes.
func square(nodes []*v1.Node, offset int) g.Node {
	load, problems := 0.0, 0
	for _, n := range nodes {
		load += allocatedShare(n)
		if hasProblem(n) {
			problems++
		}
	}
	load /= float64(len(nodes))
	class := "load3"
	switch {
	case load == 0:
		class = "load0"
	case load < 0.5:
		class = "load1"
	case load < 0.9:
		class = "load2"
	}
	title, href := nodes[0].GetName(), nodeURL(nodes[0].GetName())
	if len(nodes) > 1 {
		title, href = title+" to "+nodes[len(nodes)-1].GetName(), link("/ui/nodes", "after", strconv.Itoa(offset))
	}
	title += fmt.Sprintf(": %.0f %%", 100*load)
	if problems > 0 {
		class, title = class+" down", fmt.Sprintf("%s, %d with a problem", title, problems)
	}
	return h.A(h.Class(class), h.Href(href), h.Title(title), h.TabIndex("-1")) // keyboard users have the list of nodes
}

// allocatedShare returns the allocated fraction of a node's CPUs, memory or GPUs, whichever is highest.
func allocatedShare(n *v1.Node) float64 {
	share := func(amount func(*v1.Resources) int64) float64 {
		return float64(amount(n.GetAllocated())) / float64(max(amount(n.GetCapacity()), 1))
	}
	return max(share((*v1.Resources).GetMilliCpu), share((*v1.Resources).GetMemory), share(func(r *v1.Resources) int64 { return int64(job.GPUs(r.GetNamed())) }))
}

func hasProblem(n *v1.Node) bool {
	return len(overview.NodeProblems(n)) > 0
}

// nodeProblems lists the nodes with a problem whose state changed most recently.
func nodeProblems(nodes []*v1.Node) g.Node {
	const maxRows = 10
	nodes = slicesx.Filter(nodes, hasProblem)
	slices.SortStableFunc(nodes, func(a, b *v1.Node) int {
		return cmp.Compare(b.GetLastChange().GetSeconds(), a.GetLastChange().GetSeconds())
	})
	rows := g.Map(nodes[:min(len(nodes), maxRows)], func(n *v1.Node) g.Node {
		return h.Tr(rowHead(nodeLink(n.GetName())), cell("", valueOf(overview.NodeState(overview.StateOf(n)))), cell("wide", timestamp(n.GetLastChange())),
			cell("text", g.Map(overview.NodeProblems(n), func(s string) g.Node { return h.Div(g.Text(truncate(s, maxReasonLength))) })))
	})
	return g.If(len(nodes) > 0, g.Group{
		section("problems", "Nodes with problems", []string{"Node", "State", "Last change|wide", "Problem|fill"}, rows),
		g.If(len(nodes) > maxRows, mutedText(formatCount(int64(len(nodes)-maxRows))+" more nodes have problems. Select a state above the map to list its nodes.")),
	})
}
