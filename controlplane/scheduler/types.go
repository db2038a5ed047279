package scheduler

import (
	"math"
	"slices"
)

// Never is the timestamp of an event whose time is unknown, such as the end of a run without a time limit.
// Timestamps are Unix seconds.
const Never = math.MaxInt64

// Node is a machine that may run slices.
type Node struct {
	Name     string
	Capacity Resources // available to slices, after the system's reservation
	Labels   map[string]string
	// Excluded is the reason why the node accepts no new slices (cordoned, draining, lost, joining, unhealthy,
	// asleep). It is empty if the node is schedulable. Slices already on an excluded node are still counted.
	Excluded string
	// Unlinked means that the node's slices cannot reach slices on other nodes. Such a node runs either an entire
	// group or no part of it.
	Unlinked bool `json:",omitempty"`
	// Backfill is set on a node that reboots when it is idle. It is the longest time limit, in seconds, of a job that
	// may still start there; see delaysReboot.
	Backfill int64 `json:",omitempty"`
	// Weight orders the nodes for jobs. A job takes the nodes with the lowest weight on which it fits.
	Weight int64 `json:",omitempty"`
}

// wouldIsolate reports whether a slice of job on n would be unable to reach the job's other slices, which run on
// other nodes.
func (n *Node) wouldIsolate(job *Group) bool { return n.Unlinked && len(job.Slices) > 1 }

// Slice is one process to place.
type Slice struct {
	Name         string
	Needs        Resources
	Labels       []string // selectors in HasLabel's syntax; all must match
	ColocateWith []string // slices of the run that must be on the same node; symmetric
	Domain       string   // node label; the run's slices with this Domain need nodes with equal values for it
	SpreadNode   bool     // must not share a node with another slice of the run
	// Prefer lists the nodes that hold the input of a pipeline's slice. They come first among the nodes on which it fits.
	Prefer []string `json:",omitempty"`
}

// Group is one region of a run. Either all of its slices are placed, or none is.
type Group struct {
	Run    string
	Region int
	Herd   string
	Slices []Slice
	Terms  *Terms `json:"Job,omitempty"` // "Job" is the key used in recorded decisions
	// Division is set for a job that may also run with other slices than Slices.
	Division *Division `json:",omitempty"`
	// Stuck marks a group that is already known not to fit. Place does not try to place such a group. It only holds
	// nodes for the group, and reports it as neither placed nor unplaced.
	Stuck bool `json:",omitempty"`
	// Before is the job's plan from an earlier pass. The plan is reused unless the job would now start later than
	// planned.
	Before *Plan `json:",omitempty"`
}

func (g *Group) needs() (sum Resources) {
	for i := range g.Slices {
		sum = sum.Plus(g.Slices[i].Needs)
	}
	return sum
}

// Placed is a slice that holds resources on a node.
type Placed struct {
	Run   string
	Herd  string
	Node  string
	Slice Slice

	// The remaining fields are set only for runs with terms.
	Terms   *Terms `json:"Job,omitempty"`
	Region  int    `json:",omitempty"`
	Started int64  `json:",omitempty"`
	Leaves  int64  `json:",omitempty"` // time at which the slice will be terminated early, or 0
}

// endTime returns the time by which the slice is expected to have ended.
func (p *Placed) endTime() int64 {
	if p.Leaves > 0 {
		return min(p.Leaves, p.Terms.endTime(p.Started))
	}
	return p.Terms.endTime(p.Started)
}

// Assignment assigns one slice to a node.
type Assignment struct {
	Slice string
	Node  string
}

// Placement contains the assignments for one group, in the order of its slices.
type Placement struct {
	Run    string
	Region int
	Assign []Assignment
	// Tasks is set if a job was divided differently from its Slices. It holds the number of tasks for each assignment.
	Tasks []int `json:",omitempty"`
}

// Values of Reason.Dimension that apply to the entire group rather than to a node.
const (
	OverQuota           = "quota"
	OverLicences        = "licences"
	OverQOSUserJobs     = "qos-user-jobs"
	OverUserJobLimit    = "user-jobs"
	OverUserUsageLimit  = "user"
	OverQOSUserUsage    = "qos-user"
	OverQOSUsage        = "qos"
	ReservationInactive = "reservation-time"
	PartitionClosed     = "partition"
	PartitionDeleted    = "partition-deleted"
)

// Rebooting is the Reason.Dimension for a node that a rollout drains or restarts.
const Rebooting = "rebooting"

// NoLink is the Reason.Dimension for a slice that is blocked by an Unlinked node.
const NoLink = "wireguard"

// Reason explains why a slice cannot run on a node. Node is empty if the reason applies to the cluster or the herd.
type Reason struct {
	Slice string
	Node  string
	// Dimension is a resource name, one of the constants above, or one of: label, affinity, spread, colocate,
	// domain, priority, reservation, maintenance, cordoned, draining, lost, joining, unhealthy, stopping, asleep,
	// waking.
	Dimension string
	Wanted    string
	Available string
}

// Unplaced explains why a group does not fit now.
type Unplaced struct {
	Run     string
	Region  int
	Summary string // one human-readable line
	Reasons []Reason
	// Omitted is the number of reasons that were dropped because Reasons reached maxReasons.
	Omitted int
	// Behind is set for a job behind the front of a Queue. It has no Reasons.
	Behind bool `json:"-"`

	gaveUp  bool // the nodes may have capacity: the search ran out of budget, or a layout was refused
	limited bool // a limit blocks the group, regardless of node capacity

	obstacles []string // the dimensions that block any node, including those of omitted reasons
}

func (u *Unplaced) hasObstacle(dimensions ...string) bool {
	return slices.ContainsFunc(u.obstacles, func(d string) bool { return slices.Contains(dimensions, d) })
}

// Preemption identifies a running group that must stop to free capacity for a waiting one.
type Preemption struct {
	Run     string
	Region  int
	For     string // the waiting run
	Grace   int64  // seconds until the group is terminated
	Cancel  bool   // the group is not requeued
	Reclaim bool   // the group's herd had borrowed the capacity
}
