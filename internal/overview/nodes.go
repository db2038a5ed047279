package overview

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/health"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/units"
)

// Summary describes the cluster as a whole.
func Summary(c *v1.ClusterStatusResponse) []Fact {
	return []Fact{
		{"Cluster", c.GetName()},
		{"Leader", cmp.Or(c.GetLeader(), "none")},
		{"Term", fmt.Sprint(c.GetTerm())},
		{"Nodes ready", fmt.Sprintf("%d of %d", c.GetNodesReady(), c.GetNodes())},
		{"Voters", fmt.Sprint(c.GetVoters())},
	}
}

// StateOf returns the state to display for a node. A ready node has a drain reason only in a maintenance window.
func StateOf(n *v1.Node) string {
	if n.GetState() == "ready" && n.GetDrainReason() != "" {
		return "maintenance"
	}
	return n.GetState()
}

// NodeState returns a node's state, with a tone that shows whether the node needs attention.
func NodeState(state string) Cell {
	switch state {
	case "ready", "asleep":
		return Cell{Text: state, Tone: Good}
	case "control":
		return Cell{Text: state}
	case "lost", "unhealthy":
		return Cell{Text: state, Tone: Bad}
	}
	return Cell{Text: state, Tone: Warning}
}

// NodeProblems describes what is wrong with a node, or why it is in maintenance.
func NodeProblems(n *v1.Node) (reasons []string) {
	for _, p := range health.OfNode(n) {
		reasons = append(reasons, p.Reason)
	}
	if StateOf(n) == "maintenance" {
		reasons = append(reasons, n.DrainReason)
	}
	return reasons
}

// Nodes returns a table of nodes with their allocated resources and problems.
func Nodes(nodes []*v1.Node) Table {
	t := Table{
		Columns: append([]Column{{Title: "Node"}, {Title: "State"}, {Title: "Role", Minor: true}}, resourceColumns()...),
		Empty:   "The cluster has no nodes.",
	}
	for _, n := range nodes {
		row := Row{ID: n.GetName(), Problems: NodeProblems(n)}
		row.Cells = append([]Cell{{Text: n.GetName()}, NodeState(StateOf(n)), {Text: n.GetRole()}},
			resourceCells(n.GetAllocated(), n.GetCapacity(), "")...)
		if namedUsage := FormatNamedUsage(n.GetAllocated(), n.GetCapacity()); namedUsage != "" {
			row.Notes = append(row.Notes, namedUsage)
		}
		for key, value := range mapsx.Sorted(n.GetLabels()) {
			row.Notes = append(row.Notes, "label "+key+"="+value)
		}
		for _, limitName := range n.GetNotEnforced() {
			row.Notes = append(row.Notes, "not enforced: "+limitName)
		}
		t.Rows = append(t.Rows, row)
	}
	return t
}

// Herds returns a table that shows how much of its quota each herd has reserved.
func Herds(herds []*v1.Herd) Table {
	t := Table{Columns: append([]Column{{Title: "Herd"}}, resourceColumns()...), Empty: "There are no herds yet. Create one with `runink herd put NAME`."}
	for _, h := range herds {
		t.Rows = append(t.Rows, Row{ID: h.GetName(), Cells: append([]Cell{{Text: h.GetName()}}, resourceCells(h.GetUsed(), h.GetQuota(), ", no limit")...)})
	}
	return t
}

func resourceColumns() []Column {
	return []Column{{Title: "CPU", Number: true}, {Title: "Memory", Number: true, Minor: true}, {Title: "Disk", Number: true, Minor: true}}
}

// nearlyFull is the fraction of a capacity or quota at which usage is flagged.
const nearlyFull = 0.9

func resourceCells(used, limit *v1.Resources, unlimitedSuffix string) []Cell {
	cell := func(used, limit int64, format func(int64) string) Cell {
		if limit == 0 {
			return Cell{Text: format(used) + unlimitedSuffix, Value: used}
		}
		share := float64(used) / float64(limit)
		c := Cell{Text: fmt.Sprintf("%s of %s (%.0f%%)", format(used), format(limit), 100*share), Value: used}
		if share >= nearlyFull {
			c.Tone = Warning
		}
		return c
	}
	return []Cell{
		cell(used.GetMilliCpu(), limit.GetMilliCpu(), func(n int64) string { return fmt.Sprintf("%g", float64(n)/1000) }),
		cell(used.GetMemory(), limit.GetMemory(), units.HumanSize), cell(used.GetDisk(), limit.GetDisk(), units.HumanSize),
	}
}

// Members returns a table that shows each Raft member's role, health and replication lag.
func Members(members []*v1.Member, now time.Time) Table {
	t := Table{Columns: []Column{
		{Title: "Node"}, {Title: "Role"}, {Title: "Health"}, {Title: "Entries behind", Number: true, Minor: true}, {Title: "Version", Minor: true}, {Title: "Certificate expires", Minor: true},
	}}
	for _, m := range members {
		role := "catching up"
		switch {
		case m.GetLeader():
			role = "leader"
		case m.GetVoter():
			role = "voter"
		case m.GetSpare():
			role = "spare"
		}
		row := Row{ID: m.GetRaftId(), Cells: []Cell{{Text: cmp.Or(m.GetNode(), m.GetRaftId())}, {Text: role}, {Text: "no response", Tone: Bad}, {}, {}, {}}}
		if h := m.GetHealth(); h != nil {
			copy(row.Cells[2:], []Cell{
				{Text: "responding", Tone: Good}, {Text: fmt.Sprint(h.GetBehind()), Value: h.GetBehind()}, {Text: h.GetVersion()}, timeCell(h.GetCertificateEnds()),
			})
			for _, p := range health.NodeCertificate(m.GetNode(), apiclient.Time(h.GetCertificateEnds()), now) {
				row.Problems = append(row.Problems, p.Reason)
			}
		}
		t.Rows = append(t.Rows, row)
	}
	return t
}

// FormatNamedUsage formats the usage of each named resource, such as "gpu 1 of 2".
func FormatNamedUsage(used, limit *v1.Resources) string {
	var parts []string
	for _, name := range slices.Sorted(maps.Keys(limit.GetNamed())) {
		parts = append(parts, fmt.Sprintf("%s %d of %d", name, used.GetNamed()[name], limit.Named[name]))
	}
	return strings.Join(parts, ", ")
}
