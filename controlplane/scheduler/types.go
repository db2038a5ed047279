package scheduler

import "math"

// Never is the time of what has no known end. Times are seconds since 1970.
const Never = math.MaxInt64

// Node is a machine that may run slices.
type Node struct {
	Name     string
	Capacity Resources // for slices, after what the system keeps
	Labels   map[string]string
	// Excluded says why the node takes no new slices (cordoned, draining, lost, joining,
	// unhealthy, asleep); empty: it takes them. What runs there stays counted.
	Excluded string
	// Unlinked says that its slices cannot reach those of other nodes. It takes a group whole or no part of it.
	Unlinked bool `json:",omitempty"`
}

// splits reports whether the node must not have a slice of a job, because the job's other slices are on other nodes.
func (n *Node) splits(job *Group) bool { return n.Unlinked && len(job.Slices) > 1 }

// Slice is one process to place.
type Slice struct {
	Name         string
	Needs        Resources
	Labels       []string // as HasLabel reads them; all must hold
	ColocateWith []string // slices of the run that share its node; symmetric
	Domain       string   // node label whose value all slices of the run naming it share
	SpreadNode   bool     // shares no node with another slice of the run
}

// Group is a region of a run: placed whole or not at all.
type Group struct {
	Run    string
	Region int
	Herd   string
	Slices []Slice
	Terms  *Terms `json:"Job,omitempty"` // under the name that recorded decisions have
	// Stuck marks a group that is known not to fit. Place only keeps nodes for it, and gives no answer about it.
	Stuck bool `json:",omitempty"`
	// Before is the plan that an earlier pass made for a job. It is followed while it gives no later start.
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
	Leaves  int64  `json:",omitempty"` // it is being ended at this time, before its limit
}

// ends returns when the slice is expected to be gone.
func (p *Placed) ends() int64 {
	if p.Leaves > 0 {
		return min(p.Leaves, p.Terms.ends(p.Started))
	}
	return p.Terms.ends(p.Started)
}

// Assignment says where one slice goes.
type Assignment struct {
	Slice string
	Node  string
}

// Placement is the decision for one group, in the order of its slices.
type Placement struct {
	Run    string
	Region int
	Assign []Assignment
}

// Dimensions of a Reason that are about the whole group instead of a node.
const (
	OverQuota    = "quota"
	OverLicences = "licences"
	OverUserJobs = "qos-user-jobs"
	OverOwnJobs  = "user-jobs"
	OverOwnUse   = "user"
	OverUserUse  = "qos-user"
	OverQOSUse   = "qos"
	NotBegun     = "reservation-time"
	Closed       = "partition"
)

// NoLink is the Dimension of a Reason that is about an Unlinked node.
const NoLink = "wireguard"

// Reason says what keeps a slice off a node. Node is empty where it is the whole cluster
// or the herd.
type Reason struct {
	Slice string
	Node  string
	// Dimension is a resource, one of the constants above, or one of: label affinity spread colocate domain priority
	// reservation maintenance cordoned draining lost joining unhealthy stopping asleep waking.
	Dimension string
	Wanted    string
	Available string
}

// Unplaced is a group that does not fit now, and why.
type Unplaced struct {
	Run     string
	Region  int
	Summary string // one line for people
	Reasons []Reason
	// Omitted counts the reasons beyond maxReasons that were left out.
	Omitted int

	gaveUp  bool // the search came to the end of its budget: it may have missed a place
	limited bool // a limit keeps the group back, whatever the nodes have
}

// Preemption is a running group that has to make room for a waiting one.
type Preemption struct {
	Run     string
	Region  int
	For     string // the run that waits
	Grace   int64  // seconds until it is ended
	Cancel  bool   // it does not start again
	Reclaim bool   // its herd has borrowed the room
}
