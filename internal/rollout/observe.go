package rollout

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// observe updates a step with what has happened to its node.
func (d *decision) observe(s *Step) {
	n, exists := d.Nodes[s.Name]
	switch {
	case !exists && Remains(s):
		d.move(s, Skipped, "the node was removed")
	case !exists, !Remains(s), s.Phase == Failed:
	case s.Phase == Overdue:
		if n.isSettled() {
			d.move(s, Failed, "did not finish its restart in time, and is no longer held out of service")
		}
	case s.Phase == Restarting:
		d.observeRestart(s, n)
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
		s.Netboot = n.Program.GetNetboot() && d.r.Target.GetNetboot() // so that an undo includes it
		d.move(s, Done, "")
	default:
		if reason := whySkipped(d.r, n, d.StateVersion); reason != "" {
			d.move(s, Skipped, reason)
		} else if IsAwaited(s) {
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
		if settled && (!p.Image || n.BootId == s.BootId || n.ImageDigest != d.wanted(s)) || d.isLate(s) {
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
		return cmp.Or(s.Wanted, "the previous image")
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

func (d *decision) isHeldElsewhere(n Node) bool { return n.Rollout != 0 && n.Rollout != d.r.Id }
