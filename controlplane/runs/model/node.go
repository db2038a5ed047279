package model

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"
	"time"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/scheduler"
	"github.com/runink/runink/internal/egress"
	"github.com/runink/runink/internal/nodecfg"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicechan"
)

// Member is an admitted node.
type Member struct {
	Name        string
	Role        string
	Worker      bool         // slices may be placed on it
	Prefix      netip.Prefix // /64; its slices' addresses are of it
	WireGuard   []byte
	Addresses   []string
	Fingerprint string
	Joined      time.Time
}

// Directory reads the tables of their owners: who was admitted, and which herds there
// are. Its functions run in handlers too and must be as deterministic as one.
type Directory struct {
	Node  func(r Reader, name string) (Member, bool, error)
	Nodes func(r Reader) ([]Member, error) // by name
	Herd  func(r Reader, name string) (quota scheduler.Resources, ok bool, err error)
	// Egress returns what a herd's pipelines may connect to outside the cluster.
	Egress func(r Reader, herd string) (egress.Rules, error)
	// Masks reports whether every sink of a herd masks its pii columns; optional.
	Masks func(r Reader, herd string) bool
	// Providers refuses a submission whose @llm steps cannot work with the herd's providers; optional.
	Providers func(r Reader, s *Spec, p *plan.Plan) error
	// Secret returns the size of a secret's value, in bytes; false if there is none.
	Secret func(r Reader, herd, path string) (size int, ok bool, err error)

	// The remaining fields are about the rules of the queue, and optional.

	// User returns whom a principal's pipelines in a herd count for: a user of batch jobs, or else the principal.
	User func(r Reader, herd, principal string) (string, error)
	// QOS returns the QOS of that name if the herd may use it. It is nil for "normal" where nobody defined that.
	QOS func(r Reader, herd, name string) (*apiv1.QOS, error)
	// Job says how far a job of a herd, or an element of it, has come. Errors: NotFound, Invalid.
	Job func(r Reader, herd string, d *apiv1.JobDependency) (started, ended, failed bool, err error)
	// HalfLife returns the seconds in which past use halves. Without it no use is counted.
	HalfLife func(r Reader) (int64, error)
	// Allowance returns what a herd's jobs may borrow beyond its quota, and the licences of the cluster.
	Allowance func(r Reader, herd string) (borrow scheduler.Resources, licences scheduler.Named, err error)
	// Policy returns the scheduler's rules. It runs on the leader only: again and again, and when a key below PolicyKeys changes.
	Policy     func(r Reader, now time.Time) (*scheduler.Policy, error)
	PolicyKeys string
}

// LabelNode is the label every node has: its own name.
const LabelNode = "node"

// NodeState is what is known of a node beyond its admission.
type NodeState struct {
	State       string              `json:"state"`
	Reason      string              `json:"reason,omitempty"` // of unhealthy and lost
	Boot        string              `json:"boot,omitempty"`
	Key         string              `json:"key,omitempty"`  // fingerprint of the key that Boot's session was held with
	Past        []string            `json:"past,omitempty"` // boots before, newest first
	Version     string              `json:"version,omitempty"`
	Image       string              `json:"image,omitempty"`
	Capacity    scheduler.Resources `json:"capacity"`
	GPUs        []string            `json:"gpus,omitempty"`         // their types, by number
	Labels      map[string]string   `json:"labels,omitempty"`       // set by operators
	AgentLabels map[string]string   `json:"agent_labels,omitempty"` // at most LabelJobs and its like: operators alone say where work is placed
	NotEnforced []string            `json:"not_enforced,omitempty"`
	Failing     []string            `json:"failing,omitempty"` // what it does not that it was told to
	Addresses   []string            `json:"addresses,omitempty"`
	WireGuard   []byte              `json:"wireguard_key,omitempty"`
	Draining    bool                `json:"draining,omitempty"`
	DrainReason string              `json:"drain_reason,omitempty"`
	Changed     time.Time           `json:"changed,omitzero"`
	NextAddress uint64              `json:"next_address,omitempty"`

	// The remaining fields are set from state version 3 on.
	Sleep Sleep  `json:"sleep,omitzero"`
	BMC   string `json:"bmc,omitempty"` // what is wrong with it, and the next step
}

// Sleep is set from when the leader decides to shut an idle node down until the node reports from another boot.
type Sleep struct {
	Phase string    `json:"phase"`
	Since time.Time `json:"since"` // of the phase
	Boot  string    `json:"boot"`  // that has ended
}

// Shown is the state that people see. The lease of a sleeping node ends like any other, but the node is not lost.
func (n *NodeState) Shown() string { return cmp.Or(n.Sleep.Phase, n.State) }

// Labels are those that operators gave a node.
func Labels(r Reader, node string) (map[string]string, error) {
	ns, _, err := Get[NodeState](r, NodePrefix+node)
	return ns.Labels, err
}

// LabelSubmit is the label by which an operator trusts a node to say which user calls.
const LabelSubmit = "submit-host"

// Submits reports whether the node is a submit host.
func (n *NodeState) Submits() bool { return n.Labels[LabelSubmit] == "true" }

// AllLabels merges what the agent said with what operators set, who win.
func (n *NodeState) AllLabels(name string) map[string]string {
	all := make(map[string]string, len(n.Labels)+len(n.AgentLabels)+1)
	for k, v := range n.AgentLabels {
		all[k] = v
	}
	for k, v := range n.Labels {
		all[k] = v
	}
	all[LabelNode] = name
	return all
}

// Excluded says why the node takes no new slices, "" if it does.
func (n *NodeState) Excluded() string {
	switch {
	case n.Shown() != NodeReady:
		return n.Shown()
	case n.Draining:
		return "draining"
	}
	return ""
}

// Unlinked reports whether the node's agent has said that it has no WireGuard.
func (n *NodeState) Unlinked() bool {
	return slices.ContainsFunc(n.NotEnforced, func(s string) bool { return strings.HasPrefix(s, nodecfg.NoLinks) })
}

// Placed is an attempt that may be alive on its node, and holds resources there.
type Placed struct {
	Region  int                 `json:"region"`
	Epoch   uint64              `json:"epoch"`
	Herd    string              `json:"herd"`
	Boot    string              `json:"boot"`
	Address string              `json:"address"`
	Needs   scheduler.Resources `json:"needs"`
	Stop    bool                `json:"stop,omitempty"` // it is to be killed

	// These are set for runs with terms. Times are seconds since 1970.
	Program bool               `json:"program,omitempty"` // a drain lets it finish
	Signals []slicechan.Signal `json:"signals,omitempty"` // the newest
	GPUs    []int32            `json:"gpus,omitempty"`
	Started int64              `json:"started,omitempty"`
	Leaves  int64              `json:"leaves,omitempty"` // when it was told to stop, or will be

	// Since is Started in nanoseconds, for a pipeline: its slices may take less than a second.
	Since Nanos `json:"since,omitempty"`
}

// HerdUsed returns what the placed slices of a herd request in sum.
func HerdUsed(r Reader, herd string) (scheduler.Resources, error) {
	u, _, err := Get[scheduler.Resources](r, HerdUsedPrefix+herd)
	return u, err
}

// LicencesInUse returns the named resources that all placed slices hold together, which includes the licences.
func LicencesInUse(r Reader) (scheduler.Named, error) {
	var sum scheduler.Resources
	err := Each(r, HerdUsedPrefix, func(_ string, used scheduler.Resources) error {
		sum = sum.Plus(used)
		return nil
	})
	return sum.Named, err
}

// Busy reports whether a slice is placed on a node.
func Busy(r Reader, node string) (found bool) {
	r.Range(PlacedPrefix+node+"/", func(string, barn.Value) bool {
		found = true
		return false
	})
	return found
}

func UsedOn(r Reader, node string) (scheduler.Resources, error) {
	var sum scheduler.Resources
	err := Each(r, PlacedPrefix+node+"/", func(_ string, p Placed) error {
		sum = sum.Plus(p.Needs)
		return nil
	})
	return sum, err
}

// The labels that an agent can give to its node. They only narrow the nodes that operators chose.
const (
	LabelSystems = "runs-systems"       // it runs jobs on systems
	LabelHooks   = "runs-hooks"         // it runs the hooks of systems
	LabelJobs    = "runs-jobs"          // it runs jobs on its own folders
	LabelGPUs    = "gpus-for-pipelines" // it has GPUs, and its release can give them to pipelines
	LabelStreams = "runs-streams"       // it runs pipelines that follow their sources
	// LabelRoutable says that it can give the nodes of a job addresses that submit hosts reach.
	LabelRoutable = "runs-routable-jobs"
)
