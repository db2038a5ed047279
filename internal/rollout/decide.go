package rollout

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/slicesx"
)

// The details of a node whose wait has no deadline.
const (
	waitsForQuorum  = "waits for the unavailable control nodes: "
	waitsForRestart = "has not finished an earlier restart"
)

// NeedsRepair reports whether a node waits for something that may take an operator.
func NeedsRepair(s *Step) bool {
	return s.Detail == waitsForRestart || strings.HasPrefix(s.Detail, waitsForQuorum)
}

// maxRestarts limits the workers of a class that restart together, because each downloads an image against a deadline.
const maxRestarts = 200

// A class has its own canaries, because the success of one class says little about another.
type class int

const (
	controlNodes class = iota
	installedWorkers
	netbootWorkers
	classes
)

// tally counts the nodes of a class.
type tally struct {
	restarting, soaking, proven, failed int
	drained                             int // idle, but not yet told to restart
	unfinished                          int // online, and yet to restart or to return
	unfinishedIdle                      int
}

type decision struct {
	*Cluster
	r       *v1.Rollout
	changed map[*Step]bool
	tallies [classes]tally

	suspects    int    // restarted nodes that fail unless they recover soon
	lostControl string // a control node that was lost after its restart
	deadControl bool   // a control node has been offline for longer than a restart may take
}

// Decide advances r, and returns the steps that it has changed. Those that release a node come first, so the caller may
// store any prefix of them and decide again.
func Decide(r *v1.Rollout, c *Cluster) []*Step {
	d := &decision{Cluster: c, r: r, changed: map[*Step]bool{}}
	for _, s := range r.Nodes {
		d.observe(s)
	}
	d.observeHealth()
	for _, s := range r.Nodes {
		d.count(s)
	}
	if r.State == Stopped && !slices.ContainsFunc(r.Nodes, HasFailed) { // removing the failed nodes does not clear the target
		r.State = Paused
	}
	suspended := r.State == Paused || IsFinished(r)
	stopped := d.hasTooManyFailures()
	if suspended || stopped {
		for _, s := range d.inPhase(Draining) {
			d.move(s, Pending, "")
		}
	} else {
		d.restartIdleNodes()
		d.drainMoreNodes()
	}
	if !suspended || r.State == Paused && !slices.ContainsFunc(r.Nodes, Remains) {
		r.State = d.state(stopped)
	}
	changes := slicesx.Filter(r.Nodes, func(s *Step) bool { return d.changed[s] })
	slices.SortStableFunc(changes, func(a, b *Step) int { return falseFirst(IsHeld(a), IsHeld(b)) })
	return changes
}

func (d *decision) move(s *Step, phase, detail string) {
	if s.Phase == phase && s.Detail == detail {
		return
	}
	if s.Phase != phase {
		s.Since = d.Now
	}
	s.Phase = phase
	s.Detail = detail
	d.changed[s] = true
}

func (d *decision) inPhase(phases ...string) []*Step {
	return slicesx.Filter(d.r.Nodes, func(s *Step) bool { return slices.Contains(phases, s.Phase) })
}

func (d *decision) classOf(s *Step) class {
	switch n := d.Nodes[s.Name]; {
	case IsControl(n.Node):
		return controlNodes
	case s.Netboot || n.GetProgram().GetNetboot():
		return netbootWorkers
	}
	return installedWorkers
}

func (d *decision) count(s *Step) {
	t, n := &d.tallies[d.classOf(s)], d.Nodes[s.Name]
	switch {
	case HasFailed(s):
		t.failed++
	case s.Phase == Restarting, Remains(s) && n.GetProgram().GetUpgrading() != "": // possibly on the order of an interrupted CLI
		t.restarting++
	case s.Phase == Offline && IsControl(n.Node) && d.Now > s.Since+d.r.Limits.TimeoutSeconds:
		d.deadControl = true
	case s.Phase == Draining && n.Idle:
		t.drained++
	case !isEvidence(s):
	case d.Now < s.Since+d.r.Limits.SoakSeconds:
		t.soaking++
	case n.GetState() != "lost" && !n.isUnhealthy():
		t.proven++
	}
	if s.Phase == Pending || IsHeld(s) {
		t.unfinished++
		if n.Idle {
			t.unfinishedIdle++
		}
	}
}

func (d *decision) hasTooManyFailures() bool {
	total := 0
	for c, t := range d.tallies {
		if t.failed > 0 && (class(c) == controlNodes || t.proven < int(d.r.Limits.Canaries)) {
			return true
		}
		total += t.failed
	}
	return total > int(d.r.Limits.MaxFailures)
}

// allowedRestarts returns how many more nodes of a class may restart now.
func (d *decision) allowedRestarts(c class) int {
	t, canaries := d.tallies[c], int(d.r.Limits.Canaries)
	switch {
	case d.suspects > int(d.r.Limits.MaxFailures), c == controlNodes && (d.ControlRestarts || canaries > 0 && t.proven == 0 && t.soaking > 0):
		return 0
	case c == controlNodes:
		return 1 - t.restarting
	case t.proven < canaries:
		return canaries - t.proven - t.soaking - t.restarting
	}
	return maxRestarts - t.restarting
}

// obstacle returns what a node may have to wait a long time for, so that it should not drain, or "".
func (d *decision) obstacle(s *Step) string {
	c := d.classOf(s)
	switch n := d.Nodes[s.Name]; {
	case d.isHeldElsewhere(n):
		return fmt.Sprint("waits for rollout ", n.Rollout)
	case n.GetProgram().GetUpgrading() != "":
		return waitsForRestart
	case c == controlNodes && !d.canSpare(s.Name):
		return waitsForQuorum + strings.Join(d.Away, ", ")
	case c == controlNodes && d.lostControl != "":
		return waitsForQuorum + d.lostControl
	case c == controlNodes || d.tallies[controlNodes].unfinished == 0 || d.r.Kind == Reboot:
	case c == netbootWorkers && !d.deadControl, // a control node may be its boot server, which serves the image that it runs
		d.r.Kind == Upgrade && d.r.Target.StateVersion > d.StateVersion:
		return "waits for the control nodes"
	}
	return ""
}

func (d *decision) restartIdleNodes() {
	for _, s := range d.inPhase(Draining) {
		n, c := d.Nodes[s.Name], d.classOf(s)
		obstacle := d.obstacle(s)
		// A busy control node keeps draining, or each restart of another voter would hand it new jobs.
		if obstacle != "" && (c != controlNodes || n.Idle && d.tallies[c].restarting == 0) {
			d.move(s, Pending, obstacle)
		}
		if obstacle != "" || !n.Idle || !n.isSettled() || d.allowedRestarts(c) <= 0 {
			continue
		}
		s.Order = fmt.Sprintf("rollout-%d-%d-%s", d.r.Id, d.Now, s.Name)
		s.Previous = cmp.Or(s.Previous, n.Program.GetDigest())
		s.BootId = n.BootId
		s.Netboot = n.Program.GetNetboot()
		s.WasUnhealthy = n.isUnhealthy()
		d.move(s, Restarting, "")
		d.tallies[c].restarting++
		d.tallies[c].drained--
	}
}

// drainMoreNodes drains nodes until enough are idle to use the allowed restarts. So on a busy cluster, the canaries
// are the first of many nodes to become idle. Choosing them in advance would double the time that a rollout takes.
func (d *decision) drainMoreNodes() {
	var candidates []*Step
	for _, s := range d.inPhase(Pending) {
		d.move(s, Pending, d.obstacle(s))
		if s.Detail == "" && d.Nodes[s.Name].isSettled() {
			candidates = append(candidates, s)
		}
	}
	free := int(d.r.Limits.MaxUnavailable) - len(d.inPhase(Draining, Restarting))
	if free <= 0 {
		return
	}
	// Idle control nodes take only minutes, so workers let them go first.
	control := d.tallies[controlNodes]
	controlFirst := control.restarting > 0 || control.unfinishedIdle > 0 && len(d.Away) == 0 && d.lostControl == ""
	slices.SortStableFunc(candidates, d.compare)
	for _, s := range candidates {
		c := d.classOf(s)
		if free == 0 || c != controlNodes && controlFirst {
			return
		}
		if d.tallies[c].drained >= d.allowedRestarts(c) {
			continue
		}
		d.move(s, Draining, "")
		free--
		if d.Nodes[s.Name].Idle {
			d.tallies[c].drained++
		}
	}
}

// compare puts control nodes first, with the leader last among them, and otherwise the nodes that are idle soonest.
func (d *decision) compare(a, b *Step) int {
	x, y := d.Nodes[a.Name], d.Nodes[b.Name]
	return cmp.Or(falseFirst(!IsControl(x.Node), !IsControl(y.Node)), cmp.Compare(d.idleAt(x), d.idleAt(y)), falseFirst(a.Name == d.Leader, b.Name == d.Leader))
}

func (d *decision) idleAt(n Node) int64 {
	switch {
	case n.Idle:
		return 0
	case d.IdleAt == nil:
		return d.Now
	}
	return max(d.Now, d.IdleAt(n.Name))
}

func falseFirst(a, b bool) int {
	switch {
	case a == b:
		return 0
	case b:
		return -1
	}
	return 1
}

func (d *decision) state(stopped bool) string {
	switch {
	case !stopped && len(d.inPhase(Pending, Draining, Restarting)) > 0:
		return Running
	case slices.ContainsFunc(d.r.Nodes, HasFailed):
		return Stopped
	case slices.ContainsFunc(d.r.Nodes, Remains):
		return Waiting
	}
	return Done
}
