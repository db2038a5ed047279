package health

import (
	"strings"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/diskspace"
)

// LowDisk is what an agent lists among its failing duties while its state disk is filling up.
const LowDisk = Disks + ": the state disk is filling up"

// IsDiskLow reports whether free space has become low, and has not returned to 20% since. The thresholds differ
// because an agent opens a new session for each change.
func IsDiskLow(free, size int64, wasLow bool) bool {
	return diskspace.IsLow(free, size) || wasLow && free < size/100*20
}

// LowDiskOf returns the problem of a node whose agent reports LowDisk.
func LowDiskOf(node string) *v1.HealthProblem {
	return &v1.HealthProblem{
		Check: Disks, Severity: Warning, Node: node, Subject: "worker", Reason: "the state disk is filling up on " + node,
		Advice: "enlarge the disk, or stop placing work on the node", Command: "runink node drain " + node + " --reason disk",
	}
}

// IsOfNode reports whether a problem is of a kind that OfNode finds.
func IsOfNode(p *v1.HealthProblem) bool {
	return p.Check == Nodes && p.Node != "" || p.Check == Duties || p.Check == Clocks
}

// OfNode returns the problems that a node's record shows.
func OfNode(n *v1.Node) (problems []*v1.HealthProblem) {
	if p := stateProblem(n); p != nil {
		problems = append(problems, p)
	}
	for _, entry := range n.Failing {
		problems = append(problems, dutyProblem(n.Name, entry))
	}
	if n.ClockAhead != nil {
		problems = append(problems, &v1.HealthProblem{
			Check: Clocks, Severity: Critical, Node: n.Name,
			Reason:  "the clock of " + n.Name + " is " + ClockDifference(n),
			Advice:  "set NTP servers with runink.ntp, or check the time service of a regular host; the node's log says why the clock is not synchronised",
			Command: "runink node support " + n.Name,
		})
	}
	return problems
}

func stateProblem(n *v1.Node) *v1.HealthProblem {
	if n.Rollout != 0 && !n.Cordoned && n.State != "unhealthy" { // the check of rollouts reports a node that is late
		return nil
	}
	p := &v1.HealthProblem{Check: Nodes, Severity: Warning, Node: n.Name, Subject: n.State, Reason: n.Name + " is " + n.State}
	switch n.State {
	case "draining", "drained":
		p.Advice = "when the node is fit for work, resume it"
		p.Command = "runink node resume " + n.Name
	case "joining":
		p.Advice = "the agent has not reported yet, so check the node's console; only if the machine is gone for good, remove it"
		p.Command = "runink node remove " + n.Name
	case "lost":
		p.Severity = Critical
		p.Reason = n.Name + " has been lost since " + n.LastChange.AsTime().Format(time.RFC3339)
		p.Advice = "restart the machine, or drain it for repair; only if it is gone for good, remove it"
		p.Command = "runink node remove " + n.Name
		if n.Allocated.GetMemory() > 0 { // A node with jobs cannot be removed.
			p.Advice = "its jobs may still be running; if the machine is off, requeue them"
			p.Command = "runink node drain " + n.Name + " --down --reason lost"
		}
	case "unhealthy":
		p.Severity = Critical
		p.Advice = "the node returns to service when the cause is gone; if the cause persists, reboot it"
		p.Command = "runink node reboot " + n.Name
	default:
		return nil
	}
	if n.Cordoned { // An operator knows of the problem. Large sites always have such a node.
		p.Severity = Warning
	}
	if n.DrainReason != "" {
		p.Reason += ": " + n.DrainReason
	}
	return p
}

func dutyProblem(node, entry string) *v1.HealthProblem {
	duty, _, _ := strings.Cut(entry, ": ")
	return &v1.HealthProblem{
		Check: Duties, Severity: Warning, Node: node, Subject: duty, Reason: node + ": " + entry,
		Advice: "the rest of the node is working; its console and its log have instructions", Command: "runink node support " + node,
	}
}

// ClockDifference describes how a node's clock differs from the leader's.
func ClockDifference(n *v1.Node) string {
	d := n.GetClockAhead().AsDuration()
	if d < 0 {
		return d.Abs().Round(time.Second).String() + " behind the leader's"
	}
	return d.Round(time.Second).String() + " ahead of the leader's"
}
