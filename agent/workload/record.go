package workload

import (
	"cmp"
	"encoding/json"
	"time"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/slicechan"
	"github.com/runink/runink/slice/keeper"
)

// Record holds the state that a new agent needs to resume an attempt. It is saved before each action that a new
// agent must know about. It has to survive an agent restart but not a power cut, because the leader knows that nothing
// is running after a reboot.
//
// Each save appends one line of JSON with the fields that changed, and the last line that contains a field
// determines its value. Rewriting the whole record to a temporary file and renaming it would account for most of the
// agent's file I/O time for a short slice.
type Record struct {
	Assignment json.RawMessage `json:"assignment,omitempty"` // apiv1.SliceAssignment
	// Dropped is the reason why the leader no longer wants the attempt. If it is set, no outputs are stored.
	Dropped  string              `json:"dropped,omitempty"`
	Progress *slicechan.Progress `json:"progress,omitempty"`
	Done     *slicechan.Done     `json:"done,omitempty"`
	Fail     *slicechan.Fail     `json:"fail,omitempty"`
	Exit     *keeper.Exit        `json:"exit,omitempty"`
	Job      *JobRecord          `json:"job,omitempty"`
	// Peers is the latest set of peers of a coordinator or worker.
	Peers *Peers `json:"peers,omitempty"`
	// Fault describes the node fault that ended a job.
	Fault string `json:"fault,omitempty"`
	// Limit is a job's latest time limit, if it has ever differed from the one in Assignment.
	Limit *TimeLimit `json:"limit,omitempty"`
	// Launched is true once a job has started. It must not start again if the keeper loses its state.
	Launched bool `json:"launched,omitempty"`
	// TimedOut is true if the agent killed a job for exceeding its time limit.
	TimedOut bool `json:"timed_out,omitempty"`
	// Stored is true once every part listed in Done is stored on a majority of the control nodes.
	Stored bool `json:"stored,omitempty"`
}

// Merge overwrites r's fields with the fields that are set in update.
func (r *Record) Merge(update *Record) {
	if update.Assignment != nil {
		r.Assignment = update.Assignment
	}
	if update.Dropped != "" {
		r.Dropped = update.Dropped
	}
	if update.Progress != nil {
		r.Progress = update.Progress
	}
	if update.Done != nil {
		r.Done = update.Done
	}
	if update.Fail != nil {
		r.Fail = update.Fail
	}
	if update.Exit != nil {
		r.Exit = update.Exit
	}
	r.Job, r.Fault = cmp.Or(update.Job, r.Job), cmp.Or(update.Fault, r.Fault)
	r.Launched = r.Launched || update.Launched
	r.Limit = cmp.Or(update.Limit, r.Limit)
	r.Peers = cmp.Or(update.Peers, r.Peers)
	r.Stored, r.TimedOut = r.Stored || update.Stored, r.TimedOut || update.TimedOut
}

// Diff returns the fields of r that have changed since old was copied from it. The values behind the pointers are
// never modified, so comparing pointers is sufficient.
func (r *Record) Diff(old *Record) *Record {
	n := *r
	if old.Assignment != nil {
		n.Assignment = nil
	}
	if r.Dropped == old.Dropped {
		n.Dropped = ""
	}
	if r.Job == old.Job {
		n.Job = nil
	}
	if r.Peers == old.Peers {
		n.Peers = nil
	}
	if r.Progress == old.Progress {
		n.Progress = nil
	}
	if r.Done == old.Done {
		n.Done = nil
	}
	if r.Fail == old.Fail {
		n.Fail = nil
	}
	if r.Exit == old.Exit {
		n.Exit = nil
	}
	n.Stored = r.Stored && !old.Stored
	return &n
}

// JobRecord holds the state needed to serve and clean up a job, even after an agent restart.
type JobRecord struct {
	System *apiv1.SystemVersion `json:"system,omitempty"`
	Env    []string             `json:"env,omitempty"` // environment for hooks; nil if the job has neither hooks nor a system

	ID       uint64        `json:"id,omitempty"` // of the job, or of the array element
	UID      uint32        `json:"uid,omitempty"`
	Nodes    []string      `json:"nodes,omitempty"`
	Routable []string      `json:"routable,omitempty"` // same as JobLaunch.routable_addresses
	Network  string        `json:"network,omitempty"`
	Key      []byte        `json:"key,omitempty"` // set only if the job uses the node's network
	CPUs     []int32       `json:"cpus,omitempty"`
	Launched time.Duration `json:"launched,omitempty"` // time since boot
	Held     bool          `json:"held,omitempty"`     // a command on a submit host, such as srun, holds the job
}

// TimeLimit says how long a job may run. The leader has already added the time for which the job was suspended.
type TimeLimit struct {
	Seconds   int64 `json:"seconds"` // from the launch; 0 means no limit
	Suspended bool  `json:"suspended,omitempty"`
}
