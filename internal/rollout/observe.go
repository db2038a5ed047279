package rollout

import (
	"fmt"
	"slices"
	"time"
)

// healthWatchSeconds is how long after its restart an unhealthy node is blamed on the rollout. A lost node is blamed only
// during the soak time, because a large site loses nodes every day.
const healthWatchSeconds = 3600

// observe updates a step with what has happened to its node.
func (d *decision) observe(s *Step) {
	n, exists := d.Nodes[s.Name]
	switch {
	case !exists && Remains(s):
		d.move(s, Skipped, "the node was removed")
	case !exists, s.Phase == Skipped, s.Phase == Failed:
	case s.Phase == Overdue:
		if n.isSettled() {
			d.move(s, Failed, s.Detail)
		}
	case s.Phase == Restarting:
		d.observeRestart(s, n)
	case s.Phase == Done:
		d.observeHealth(s, n)
	default:
		d.observeWait(s, n)
	}
}

func (d *decision) observeWait(s *Step, n Node) {
	if d.r.Kind == Reboot && s.BootId == "" && n.BootId != "" { // from now on, any reboot counts
		s.BootId = n.BootId
		d.changed[s] = true
	}
	switch {
	case !IsOnline(n.Node):
		d.move(s, Offline, "the node is "+n.State)
	case !n.isSettled() || d.isHeldElsewhere(n):
	case hasArrived(d.r, s, n):
		d.move(s, Done, "")
	default:
		if reason := whySkipped(d.r, n, d.StateVersion); reason != "" {
			d.move(s, Skipped, reason)
		} else if s.Phase == Offline {
			d.move(s, Pending, "")
		}
	}
}

func (d *decision) observeRestart(s *Step, n Node) {
	p, settled := n.GetProgram(), n.isSettled()
	arrived := settled && hasArrived(d.r, s, n)
	timeout := d.r.Limits.TimeoutSeconds
	switch {
	case p.GetFailed() == s.Order && (d.r.Kind == Reboot || s.Netboot):
		d.move(s, Failed, "could not reboot: "+p.Failure)
	case p.GetFailed() == s.Order:
		// An image records its failure before it reboots into the old one. Until then, it must not get work.
		if settled && (!p.Image || n.ImageDigest != d.wanted(s)) || d.isLate(s) {
			d.move(s, Failed, "rolled back to its old release: "+p.Failure)
		}
	case arrived && (s.WasUnhealthy || !n.isUnhealthy()) && !slices.Contains(d.Away, s.Name):
		s.WasUnhealthy = n.isUnhealthy()
		d.move(s, Done, "")
	case settled && !arrived && s.Netboot && n.BootId != s.BootId:
		d.move(s, Failed, "booted image "+p.GetDigest()+": its boot server or medium must have "+d.wanted(s))
	case d.isLate(s):
		s.TimedOut = true
		d.move(s, Overdue, fmt.Sprintf("did not return within %s: %s", time.Duration(timeout)*time.Second, d.describe(n)))
	}
}

func (d *decision) isLate(s *Step) bool {
	return d.Now > max(s.Since, d.Since)+d.r.Limits.TimeoutSeconds
}

func (d *decision) wanted(s *Step) string {
	if d.r.Kind == Undo {
		return s.Wanted
	}
	return d.r.Target.GetDigest()
}

func (d *decision) describe(n Node) string {
	switch {
	case !n.Connected:
		return "the node is " + n.State + " and has no session"
	case slices.Contains(d.Away, n.Name):
		return "the node does not vote"
	}
	return "the node is " + n.State
}

func (d *decision) observeHealth(s *Step, n Node) {
	if !isEvidence(s) || IsFinished(d.r) || d.r.State == Waiting || d.isHeldElsewhere(n) {
		return
	}
	age, soak := d.Now-s.Since, d.r.Limits.SoakSeconds
	lost := n.State == "lost" && !IsControl(n.Node) // one missed probe makes a control node lost, and canSpare covers it
	if n.isUnhealthy() && age <= max(soak, healthWatchSeconds) || lost && age <= soak {
		d.move(s, Failed, "became "+n.State+" after its restart")
	}
}

// isEvidence reports whether the node's health says something about the target.
func isEvidence(s *Step) bool { return s.Phase == Done && s.Order != "" && !s.WasUnhealthy }

func (d *decision) isHeldElsewhere(n Node) bool { return n.Rollout != 0 && n.Rollout != d.r.Id }
