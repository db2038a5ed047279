// Package rollout decides how an upgrade or a reboot of a group of nodes proceeds.
//
// Decide is a pure function of the rollout and the nodes. The leader stores its results in Barn. For a cluster that
// cannot store rollouts yet, `runink node upgrade` keeps them in memory.
//
// It promises that:
//
//   - a node restarts only when it is idle, and no more nodes drain or restart than the limit allows;
//   - control nodes restart one at a time, and only if the other voters keep a quorum, or if all of them are available;
//   - only canaries restart until they have stayed healthy, and no node restarts after too many have failed;
//   - a node that is off delays no other node, except to protect the quorum.
//
// It never rolls a failed node back, because a node must be able to do that without a leader.
package rollout

import (
	"slices"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/node/nodecfg"
)

// The kinds of rollout.
const (
	Upgrade = "upgrade"
	Reboot  = "reboot"
	Undo    = "undo"
)

// The states of a rollout. Done is also a phase.
const (
	Running   = "running"
	Paused    = "paused"
	Stopped   = "stopped"
	Waiting   = "waiting"
	Cancelled = "cancelled"
	Done      = "done"
)

// The phases of a node.
const (
	Pending    = "pending"
	Offline    = "offline"
	Draining   = "draining"
	Restarting = "restarting"
	Overdue    = "overdue" // the node has failed, but stays drained because it may still restart
	Failed     = "failed"
	Skipped    = "skipped"
)

// Step is the progress of one node.
type Step = v1.RolloutNode

// MayRestart reports whether the node can go down at any moment.
func MayRestart(s *Step) bool { return s.Phase == Restarting || s.Phase == Overdue }

// IsHeld reports whether the rollout keeps work off the node.
func IsHeld(s *Step) bool { return s.Phase == Draining || MayRestart(s) }

// IsAwaited reports whether the node must not take work before the rollout has seen it return.
func IsAwaited(s *Step) bool { return s.Phase == Offline || s.Detail == waitsForRestart }

// HasFailed reports whether the node counts towards the failures that stop the rollout.
func HasFailed(s *Step) bool { return s.Phase == Failed || s.Phase == Overdue }

// Remains reports whether the rollout still wants to change the node.
func Remains(s *Step) bool { return s.Phase != Done && s.Phase != Skipped }

// IsFinished reports whether the rollout begins nothing new. A cancelled rollout may still hold restarting nodes.
func IsFinished(r *v1.Rollout) bool { return r.State == Done || r.State == Cancelled }

// Node is a node as the leader sees it.
type Node struct {
	*v1.Node
	Connected bool // Program and BootId are current
	Idle      bool // no slice is placed on the node
}

// IsControl reports whether n runs a replica of the control plane.
func IsControl(n *v1.Node) bool { return nodecfg.Role(n.GetRole()).Control() }

// IsOnline reports whether n is switched on and in contact with the cluster, even if it is unhealthy.
func IsOnline(n *v1.Node) bool {
	return slices.Contains([]string{"ready", "draining", "drained", "unhealthy", "control"}, n.GetState())
}

func (n Node) isUnhealthy() bool { return n.GetState() == "unhealthy" }

// isSettled reports whether the node's program is known, and is not about to change.
func (n Node) isSettled() bool {
	p := n.GetProgram()
	isHashing := p != nil && p.System == ""
	return n.Connected && IsOnline(n.Node) && p.GetUpgrading() == "" && !isHashing
}

// Cluster is the input of a decision. Times are Unix seconds.
type Cluster struct {
	Now int64
	// Since is when the caller began to watch the nodes. They cannot report without a leader, so timeouts restart then.
	Since        int64
	StateVersion uint32
	Nodes        map[string]Node // those of the rollout that still exist
	// IdleAt returns when the time limits of a busy node's jobs expire. It is optional.
	IdleAt func(node string) int64

	Leader string
	Voters int
	Away   []string // the voters that do not respond, or lag
	// ControlRestarts is set while another rollout restarts a control node.
	ControlRestarts bool
}

// canSpare reports whether a control node may go down. With one or two voters, no restart is possible without a pause.
func (c *Cluster) canSpare(name string) bool {
	others := len(c.Away)
	if slices.Contains(c.Away, name) {
		others--
	}
	return others == 0 || c.Voters-others-1 > c.Voters/2
}

// MustHandOver reports whether the leadership must move before the node restarts.
func (c *Cluster) MustHandOver(name string) bool { return name == c.Leader && c.Voters > 1 }
