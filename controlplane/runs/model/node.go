package model

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/scheduler"
	"github.com/runink/runink/internal/egress"
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicechan"
)

// Member is an admitted node.
type Member struct {
	Name        string
	Role        string
	Worker      bool         // slices may be placed on it
	Prefix      netip.Prefix // the /64 that its slices' addresses come from
	WireGuard   []byte
	Addresses   []string
	Fingerprint string
	Joined      time.Time
}

// Directory gives access to tables that other packages own, such as admitted nodes and herds. Its functions are also
// called from command handlers, so they must be deterministic.
type Directory struct {
	Node  func(r barn.Reader, name string) (Member, bool, error)
	Nodes func(r barn.Reader) ([]Member, error) // sorted by name
	Herd  func(r barn.Reader, name string) (quota scheduler.Resources, ok bool, err error)
	// Egress returns the rules for connections from a herd's pipelines to addresses outside the cluster.
	Egress func(r barn.Reader, herd string) (egress.Rules, error)
	// Masks reports whether every sink in a herd must mask its PII columns. It is optional.
	Masks func(r barn.Reader, herd string) bool
	// Providers rejects a submission whose @llm steps cannot work with the herd's providers. It is optional.
	Providers func(r barn.Reader, s *Spec, p *plan.Plan) error
	// System returns the current version of a system, and the labels of the nodes on which a herd may use it. It is
	// optional.
	System func(r barn.Reader, herd, name string) (*apiv1.SystemVersion, []string, error)
	// Secret returns the size of a secret's value in bytes. ok is false if the secret does not exist. It fails if the
	// run may not use the secret.
	Secret func(r barn.Reader, s *Spec, path string) (size int, ok bool, err error)

	// The remaining fields provide the scheduling policy and are optional.

	// User returns the user who is charged for a principal's pipelines in a herd. This is the batch job user that
	// corresponds to the principal, or the principal itself if there is no such user.
	User func(r barn.Reader, herd, principal string) (string, error)
	// QOS returns the named QOS if the herd may use it. It returns nil for "normal" if no QOS of that name is
	// defined.
	QOS func(r barn.Reader, herd, name string) (*apiv1.QOS, error)
	// Job returns the progress of a herd's job or array element. Errors: NotFound, Invalid.
	Job func(r barn.Reader, herd string, d *apiv1.JobDependency) (started, ended, failed bool, err error)
	// HalfLife returns the half-life of past usage, in seconds. If HalfLife is nil, usage is not tracked.
	HalfLife func(r barn.Reader) (int64, error)
	// Allowance returns how much a herd's jobs may borrow beyond its quota, and the cluster's licences.
	Allowance func(r barn.Reader, herd string) (borrow scheduler.Resources, licences scheduler.Named, err error)
	// Outage returns the outage policy of a partition.
	Outage func(r barn.Reader, partition string) (Outage, error)
	// Policy returns the scheduling policy. It is called only on the leader, periodically and whenever a key under
	// PolicyKeys changes.
	Policy     func(r barn.Reader, now time.Time) (*scheduler.Policy, error)
	PolicyKeys string
}

// LabelNode is a label that every node has. Its value is the node's name.
const LabelNode = scheduler.NodeLabel

// NodeState is a node's runtime state, as opposed to its admission record.
type NodeState struct {
	State         string              `json:"state"`
	Reason        string              `json:"reason,omitempty"` // why the node is unhealthy or lost
	Boot          string              `json:"boot,omitempty"`
	Key           string              `json:"key,omitempty"`  // fingerprint of the key that opened the session in Boot
	PreviousBoots []string            `json:"past,omitempty"` // previous boot IDs, newest first
	Version       string              `json:"version,omitempty"`
	Image         string              `json:"image,omitempty"`
	Capacity      scheduler.Resources `json:"capacity"`
	GPUs          []string            `json:"gpus,omitempty"`         // GPU types, by index
	Labels        map[string]string   `json:"labels,omitempty"`       // set by operators
	AgentLabels   map[string]string   `json:"agent_labels,omitempty"` // only announced features and the architecture; operators alone decide where work is placed
	NotEnforced   []string            `json:"not_enforced,omitempty"`
	Failing       []string            `json:"failing,omitempty"` // auxiliary tasks, such as network boot, that are failing
	Addresses     []string            `json:"addresses,omitempty"`
	WireGuard     []byte              `json:"wireguard_key,omitempty"`
	Draining      bool                `json:"draining,omitempty"`
	DrainReason   string              `json:"drain_reason,omitempty"`
	Changed       time.Time           `json:"changed,omitzero"`
	NextAddress   uint64              `json:"next_address,omitempty"`

	// The remaining fields are set from state version 3 on.
	Sleep Sleep  `json:"sleep,omitzero"`
	BMC   string `json:"bmc,omitempty"` // the current BMC problem and how to fix it

	// DuplicateBoots has the boot IDs of other machines with this node's key, newest first.
	DuplicateBoots []string    `json:"duplicates,omitempty"`
	Rollout        RolloutHold `json:"rollout,omitzero"`
	// AwaitedBy is a rollout that waits for the node to return. Until it has decided, the node must not start a long job.
	AwaitedBy uint32 `json:"awaited_by,omitempty"`
	// GPUModels holds the exact model of each GPU, or "".
	GPUModels []string `json:"gpu_models,omitempty"`
}

// RolloutHold drains a node for a rollout. It is separate from an operator's drain, so that neither ends the other.
type RolloutHold struct {
	ID       uint32 `json:"id"`
	Reason   string `json:"reason"`
	Backfill int64  `json:"backfill,omitempty"` // see scheduler.Node.Backfill; 0 once the node may restart
}

// IsDraining reports whether an operator or a rollout drains the node.
func (n *NodeState) IsDraining() bool { return n.Draining || n.Rollout.ID != 0 }

// WhyDraining returns the operator's reason, or else the rollout's.
func (n *NodeState) WhyDraining() string { return cmp.Or(n.DrainReason, n.Rollout.Reason) }

// Has reports whether the node's agent has announced a feature, such as feature.NodeJobs.
func (n *NodeState) Has(name string) bool { return n.AgentLabels[name] != "" }

// Sleep is the power state of an idle node. It is set when the leader decides to power off the node, and cleared
// when the node reports with a new boot ID.
type Sleep struct {
	Phase string    `json:"phase"`
	Since time.Time `json:"since"` // when the phase began
	Boot  string    `json:"boot"`  // the node's boot ID when it was shut down
}

// DisplayState returns the state that is displayed to users. A sleeping node is not shown as lost, although its
// lease expires as usual.
func (n *NodeState) DisplayState() string { return cmp.Or(n.Sleep.Phase, n.State) }

// Labels returns the labels that operators have set on a node.
func Labels(r barn.Reader, node string) (map[string]string, error) {
	ns, _, err := barn.Get[NodeState](r, NodePrefix+node)
	return ns.Labels, err
}

// LabelSubmit marks a submit host. The operator trusts such a node to report which of its users is making a request.
const LabelSubmit = "submit-host"

// IsSubmitHost reports whether the node is a submit host.
func (n *NodeState) IsSubmitHost() bool { return n.Labels[LabelSubmit] == "true" }

// AllLabels merges the agent's labels with the operators' labels, which take precedence.
func (n *NodeState) AllLabels(name string) map[string]string {
	all := make(map[string]string, len(n.Labels)+len(n.AgentLabels)+2)
	maps.Copy(all, n.AgentLabels)
	maps.Copy(all, n.Labels)
	all[LabelNode] = name
	return all
}

// SchedulingLabels returns AllLabels, the node's addresses and the names of its GPUs, which a job's selectors may also
// refer to.
func (n *NodeState) SchedulingLabels(name string) map[string]string {
	return scheduler.AddAddresses(n.addGPUNames(n.AllLabels(name)), n.Addresses)
}

// ExclusionReason returns why the node does not accept new slices, or "" if it does.
func (n *NodeState) ExclusionReason() string {
	switch {
	case n.DisplayState() != NodeReady:
		return n.DisplayState()
	case n.Draining:
		return "draining"
	case n.Rollout.ID != 0 && n.Rollout.Backfill == 0, n.AwaitedBy != 0:
		return scheduler.Rebooting
	}
	return ""
}

// Unlinked reports whether the node's agent has reported that WireGuard is unavailable.
func (n *NodeState) Unlinked() bool {
	return slices.ContainsFunc(n.NotEnforced, func(s string) bool { return strings.HasPrefix(s, nodecfg.NoWireGuardPrefix) })
}

// Placed is an attempt that may be alive on its node and holds resources there.
type Placed struct {
	Region  int                 `json:"region"`
	Epoch   uint64              `json:"epoch"`
	Herd    string              `json:"herd"`
	Boot    string              `json:"boot"`
	Address string              `json:"address"`
	Needs   scheduler.Resources `json:"needs"`
	Stop    bool                `json:"stop,omitempty"` // the attempt must be killed

	// The following fields are set for runs that have scheduling options (Spec.Terms). Times are in Unix seconds.
	Program bool               `json:"program,omitempty"` // a batch job; a drain waits for it to finish
	Signals []slicechan.Signal `json:"signals,omitempty"` // the most recent signals
	GPUs    []int32            `json:"gpus,omitempty"`
	Started int64              `json:"started,omitempty"`
	StopAt  int64              `json:"leaves,omitempty"` // when the attempt was, or will be, told to stop

	// Outage is fixed when the attempt is placed, because a node without a leader cannot learn of a change.
	Outage Outage `json:"outage,omitzero"`

	Suspension   Suspension `json:"suspension,omitzero"`
	LentMilliCPU int64      `json:"lent,omitempty"` // taken out of Needs during the suspension

	// Unpaid is set if the attempt got its first time limit after it had started, so no budget has admitted that limit.
	Unpaid bool `json:"unpaid,omitempty"`

	// Since is Started in nanoseconds. It is set for pipelines, whose slices may run for less than a second.
	Since Nanos `json:"since,omitempty"`
	// Role is copied from the SliceState.
	Role slicechan.Role `json:"role,omitempty"`
	// Members lists the slices of the process, beginning with this one, if there are several. Needs is their sum.
	Members []string `json:"members,omitempty"`
}

// HerdUsed returns the total resource requests of a herd's placed slices.
func HerdUsed(r barn.Reader, herd string) (scheduler.Resources, error) {
	u, _, err := barn.Get[scheduler.Resources](r, HerdUsedPrefix+herd)
	return u, err
}

// LicencesInUse returns the total named resources, including licences, that all placed slices hold.
func LicencesInUse(r barn.Reader) (scheduler.Named, error) {
	var sum scheduler.Resources
	err := barn.Each(r, HerdUsedPrefix, func(_ string, used scheduler.Resources) error {
		sum = sum.Plus(used)
		return nil
	})
	return sum.Named, err
}

// HasPlacedSlices reports whether any slice is placed on the node.
func HasPlacedSlices(r barn.Reader, node string) bool { return barn.Any(r, PlacedPrefix+node+"/") }

func UsedOn(r barn.Reader, node string) (scheduler.Resources, error) {
	var sum scheduler.Resources
	err := barn.Each(r, PlacedPrefix+node+"/", func(_ string, p Placed) error {
		sum = sum.Plus(p.Needs)
		return nil
	})
	return sum, err
}
