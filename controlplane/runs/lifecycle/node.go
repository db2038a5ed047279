package lifecycle

import (
	"bytes"
	"encoding/json"
	"maps"
	"slices"

	"github.com/runink/runink/controlplane/artifacts"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/scheduler"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/node/release"
)

// maxPastBoots is how many previous boot IDs are remembered in order to reject sessions from them.
const maxPastBoots = 8

// rememberBoot adds a boot ID to the front of a list of at most maxPastBoots.
func rememberBoot(boots []string, boot string) []string {
	return append([]string{boot}, boots[:min(len(boots), maxPastBoots-1)]...)
}

// NodeHello is the payload of CmdNodeSession. It carries an agent's Hello.
type NodeHello struct {
	Node        string              `json:"node"`
	Boot        string              `json:"boot"`
	Key         string              `json:"key,omitempty"` // fingerprint of the admitted key
	Version     string              `json:"version,omitempty"`
	Image       string              `json:"image,omitempty"`
	Capacity    scheduler.Resources `json:"capacity"`
	GPUs        []string            `json:"gpus,omitempty"` // from version 2 on
	GPUModels   []string            `json:"gpu_models,omitempty"`
	Labels      map[string]string   `json:"labels,omitempty"`
	NotEnforced []string            `json:"not_enforced,omitempty"`
	Failing     []string            `json:"failing,omitempty"`
	Addresses   []string            `json:"addresses,omitempty"`
	WireGuard   []byte              `json:"wireguard_key,omitempty"`
	LongLease   bool                `json:"long_lease,omitempty"`
	// KnownAttempts lists every attempt that the keeper still tracks: running slices and unreported exits.
	KnownAttempts []AttemptKey `json:"known,omitempty"`
}

type AttemptKey struct {
	Run   string `json:"run"`
	Slice string `json:"slice"`
	Epoch uint64 `json:"epoch"`
}

// nodeSession records a new session. If the session's Hello proves that an attempt is dead, the attempt is marked as
// lost.
//
// A new boot ID proves that nothing from an earlier boot is running. This holds because the leader accepts the
// session only if the earlier boot belonged to the same machine or its lease has expired (see leaseTable.grant in
// package runs). If the boot ID is unchanged, an attempt is dead if it was running and the keeper no longer tracks
// it.
func (h Hooks) nodeSession(tx *barn.Tx, m barn.Meta, p NodeHello) (none, error) {
	const op = "open session"
	tx.Audit(map[string]string{"node": p.Node, "boot": p.Boot})
	if _, ok, err := h.Directory.Node(tx, p.Node); err != nil {
		return none{}, err
	} else if !ok {
		return none{}, errs.E(errs.Denied, op, "node %s is not admitted", p.Node).WithField("node").WithHint("join the node again with a new token")
	}
	ns, _, err := barn.Get[model.NodeState](tx, model.NodePrefix+p.Node)
	if err != nil {
		return none{}, err
	}
	if slices.Contains(ns.PreviousBoots, p.Boot) {
		return none{}, errs.E(errs.Fenced, op, "boot %s of node %s has ended", p.Boot, p.Node).WithField("boot_id")
	}
	if p.LongLease && !model.HasLongLeases(tx) {
		if err := barn.Put(tx, model.LongLeasesKey, true); err != nil {
			return none{}, err
		}
	}
	newBoot := ns.Boot != p.Boot
	if newBoot {
		if ns.Boot != "" {
			ns.PreviousBoots = rememberBoot(ns.PreviousBoots, ns.Boot)
		}
		ns.Boot = p.Boot
	}
	if newBoot || ns.State != model.NodeReady {
		ns.State, ns.Reason, ns.Changed = model.NodeJoining, "", m.Time
	}
	p.describe(&ns)
	if err := barn.Put(tx, model.NodePrefix+p.Node, ns); err != nil {
		return none{}, err
	}
	return none{}, h.markSlicesLost(tx, m, p.Node, p.lossReason())
}

// describe copies the node's description to its state.
func (p NodeHello) describe(ns *model.NodeState) {
	ns.Key, ns.GPUModels = p.Key, p.GPUModels
	ns.Version, ns.Image, ns.Capacity, ns.GPUs, ns.AgentLabels = p.Version, p.Image, p.Capacity, p.GPUs, p.Labels
	ns.NotEnforced, ns.Failing, ns.Addresses, ns.WireGuard = p.NotEnforced, p.Failing, p.Addresses, p.WireGuard
}

// AlreadyRecorded reports whether the node is ready, and CmdNodeSession would change nothing.
func (p NodeHello) AlreadyRecorded(r barn.Reader) (bool, error) {
	ns, _, err := barn.Get[model.NodeState](r, model.NodePrefix+p.Node)
	if err != nil || ns.Boot != p.Boot || ns.DisplayState() != model.NodeReady || p.LongLease && !model.HasLongLeases(r) {
		return false, err
	}
	p.describe(&ns)
	stored, _ := r.Get(model.NodePrefix + p.Node)
	if described, err := json.Marshal(ns); err != nil || !bytes.Equal(described, stored.Data) {
		return false, err
	}
	lost, err := lostSlices(r, p.Node, p.lossReason())
	return len(lost) == 0, err
}

// lossFunc returns why an attempt is lost, or "" if it may be alive.
type lossFunc func(run, slice string, p model.Placed, s model.SliceState) string

func (p NodeHello) lossReason() lossFunc {
	known := map[AttemptKey]bool{}
	for _, k := range p.KnownAttempts {
		known[k] = true
	}
	return func(run, slice string, pl model.Placed, s model.SliceState) string {
		switch {
		case pl.Outage.Seconds > 0 && known[AttemptKey{run, slice, pl.Epoch}]: // After a reboot, the node has the job's result.
		case pl.Boot != p.Boot:
			return "the node restarted"
		case s.Phase == model.SliceRunning && !known[AttemptKey{run, slice, pl.Epoch}]:
			return "the node no longer has a record of the slice"
		}
		return ""
	}
}

type lostSlice struct{ run, slice, why string }

func lostSlices(r barn.Reader, node string, lossReason lossFunc) (all []lostSlice, err error) {
	err = barn.Each(r, model.PlacedPrefix+node+"/", func(key string, p model.Placed) error {
		_, run, slice := model.SplitPlaced(key)
		s, _, err := barn.Get[model.SliceState](r, model.SliceKey(run, slice))
		if err != nil {
			return err
		}
		if w := lossReason(run, slice, p, s); w != "" {
			all = append(all, lostSlice{run, slice, w})
		}
		return nil
	})
	return all, err
}

// markSlicesLost marks each attempt on a node as lost if lossReason returns a non-empty string for it.
func (h Hooks) markSlicesLost(tx *barn.Tx, m barn.Meta, node string, lossReason lossFunc) error {
	all, err := lostSlices(tx, node, lossReason)
	if err != nil {
		return err
	}
	for _, l := range all { // reload each slice, because ending a slice can change the other slices of its region
		s, ok, err := barn.Get[model.SliceState](tx, model.SliceKey(l.run, l.slice))
		if err != nil {
			return err
		}
		if !ok || s.Phase == model.SliceExited || s.Phase == model.SlicePending || s.Node != node {
			continue
		}
		a, err := h.openAttempts(tx, m.Time, l.run)
		if err != nil {
			return err
		}
		if err := a.recordExit(l.slice, s, m.Time, model.Exit{Reason: model.ExitLost, Message: l.why}, nil); err != nil {
			return err
		}
		if err := a.save(); err != nil {
			return err
		}
	}
	return nil
}

// NodeCondition is the payload of CmdNodeHealth. It records whether a connected node is able to run slices.
type NodeCondition struct {
	Node    string `json:"node"`
	Boot    string `json:"boot"`
	Healthy bool   `json:"healthy"`
	Reason  string `json:"reason,omitempty"`
}

func nodeHealth(tx *barn.Tx, m barn.Meta, p NodeCondition) (none, error) {
	const op = "set node health"
	tx.Audit(map[string]string{"node": p.Node})
	ns, ok, err := barn.Get[model.NodeState](tx, model.NodePrefix+p.Node)
	if err != nil {
		return none{}, err
	}
	if !ok || ns.Boot != p.Boot || ns.State == model.NodeLost {
		return none{}, errs.E(errs.Fenced, op, "the session of node %s has ended", p.Node)
	}
	ns.State, ns.Reason, ns.Changed = model.NodeReady, "", m.Time
	if ns.Sleep.Boot != p.Boot {
		ns.Sleep = model.Sleep{}
	}
	if !p.Healthy {
		ns.State, ns.Reason = model.NodeUnhealthy, p.Reason
	}
	return none{}, barn.Put(tx, model.NodePrefix+p.Node, ns)
}

// NodeLoss is the payload of CmdNodeLost. It records that the lease of a node's boot has expired.
type NodeLoss struct {
	Node   string `json:"node"`
	Boot   string `json:"boot"`
	Reason string `json:"why"`
}

// nodeLost marks a node as lost. Because the node's lease has expired, its slices are dead or frozen, except for
// jobs with an outage policy. Those keep their resources until the node returns or CmdJobsLost ends them.
func (h Hooks) nodeLost(tx *barn.Tx, m barn.Meta, p NodeLoss) (none, error) {
	tx.Audit(map[string]string{"node": p.Node, "boot": p.Boot, "why": p.Reason})
	ns, ok, err := barn.Get[model.NodeState](tx, model.NodePrefix+p.Node)
	if err != nil || !ok || ns.Boot != p.Boot {
		return none{}, err
	}
	ns.State, ns.Reason, ns.Changed = model.NodeLost, p.Reason, m.Time
	if err := barn.Put(tx, model.NodePrefix+p.Node, ns); err != nil {
		return none{}, err
	}
	return none{}, h.markSlicesLost(tx, m, p.Node, lostAfter(0, p.Reason))
}

// DrainRequest is the payload of CmdNodeDrain.
type DrainRequest struct {
	Node   string `json:"node"`
	Drain  bool   `json:"drain"`
	Down   bool   `json:"down,omitempty"` // see nodeDown
	Reason string `json:"reason,omitempty"`
}

func (h Hooks) nodeDrain(tx *barn.Tx, m barn.Meta, p DrainRequest) (none, error) {
	audited := map[string]string{"node": p.Node, "action": "resume"}
	if p.Drain {
		audited["action"], audited["reason"] = "drain", p.Reason
	}
	if p.Down {
		audited["down"] = "true"
	}
	tx.Audit(audited)
	ns, err := h.admittedNode(tx, "drain node", p.Node)
	if err != nil {
		return none{}, err
	}
	ns.Draining, ns.DrainReason, ns.Changed = p.Drain, p.Reason, m.Time
	if err := barn.Put(tx, model.NodePrefix+p.Node, ns); err != nil || !p.Down {
		return none{}, err
	}
	return none{}, h.nodeDown(tx, m, p.Node, ns)
}

// LabelRequest is the payload of CmdNodeLabel.
type LabelRequest struct {
	Node   string            `json:"node"`
	Set    map[string]string `json:"set,omitempty"`
	Remove []string          `json:"remove,omitempty"`
}

func (h Hooks) nodeLabel(tx *barn.Tx, _ barn.Meta, p LabelRequest) (none, error) {
	tx.Audit(map[string]string{"node": p.Node})
	ns, err := h.admittedNode(tx, "label node", p.Node)
	if err != nil {
		return none{}, err
	}
	mapsx.Init(&ns.Labels)
	for _, k := range p.Remove {
		delete(ns.Labels, k)
	}
	maps.Copy(ns.Labels, p.Set)
	return none{}, barn.Put(tx, model.NodePrefix+p.Node, ns)
}

// admittedNode loads the state of an admitted node. A node that has never had a session is reported as joining.
func (h Hooks) admittedNode(r barn.Reader, op, node string) (model.NodeState, error) {
	if _, ok, err := h.Directory.Node(r, node); err != nil {
		return model.NodeState{}, err
	} else if !ok {
		return model.NodeState{}, errs.E(errs.NotFound, op, "node %q not found", node).WithField("name").WithHint("list the nodes with `runink node list`")
	}
	ns, ok, err := barn.Get[model.NodeState](r, model.NodePrefix+node)
	if !ok {
		ns.State = model.NodeJoining
	}
	return ns, err
}

// NodeRemoved deletes the state of a node that is no longer admitted. It fails if slices are placed on the node,
// because they may still be alive; the node must be drained first. It is called from a hook of package identity.
func NodeRemoved(tx *barn.Tx, node string) error {
	if model.HasPlacedSlices(tx, node) {
		return errs.E(errs.Conflict, "remove node", "slices are placed on node %s", node).WithField("name").
			WithHint("run `runink node drain %s --reason …` and wait until the node is drained; add --down if the machine is dead", node)
	}
	tx.Delete(model.NodePrefix + node)
	return nil
}

// RemoveLostNode is for a node that will never return. It marks the node's slices as lost and deletes the node's
// state. Use it only when restoring a backup. If the node could still be running slices, its lease must expire
// first.
func (h Hooks) RemoveLostNode(tx *barn.Tx, m barn.Meta, node, reason string) error {
	if h.tables == nil {
		h.tables = &model.Cache{}
	}
	if err := h.markSlicesLost(tx, m, node, func(string, string, model.Placed, model.SliceState) string { return reason }); err != nil {
		return err
	}
	return NodeRemoved(tx, node)
}

// KeepNodes copies the current state of the nodes, including their boot IDs, labels and drain status, into a backup
// that is being restored.
func KeepNodes(backup *barn.Tx, current barn.Reader) error {
	return barn.Each(current, model.NodePrefix, func(key string, ns model.NodeState) error {
		if ns.State == model.NodeLost { // give the node a new lease, whose expiry marks the backup's slices on the node as lost
			ns.State = model.NodeJoining
		}
		ns.Rollout = model.RolloutHold{} // a restore cancels all rollouts
		ns.AwaitedBy = 0
		return barn.Put(backup, key, ns)
	})
}

// UpgradeRequest is the payload of CmdNodeUpgrade.
type UpgradeRequest struct {
	Node    string `json:"node"`
	Release string `json:"release"` // digest of the release archive
}

// nodeUpgrade writes an audit record of who requested a node upgrade, and to which release. It stores nothing
// else, because the requester, which is a rollout or a CLI, watches the node.
func (h Hooks) nodeUpgrade(tx *barn.Tx, _ barn.Meta, p UpgradeRequest) (none, error) {
	const op = "upgrade node"
	tx.Audit(map[string]string{"node": p.Node, "release": p.Release})
	if _, err := h.admittedNode(tx, op, p.Node); err != nil {
		return none{}, err
	}
	b, ok, err := artifacts.Lookup(tx, p.Release)
	if err != nil {
		return none{}, err
	}
	if !ok || !b.OwnedBy(release.Owner) {
		return none{}, errs.E(errs.NotFound, op, "release %s not found", p.Release).WithField("release").WithHint("use `runink node upgrade`, which uploads the release first")
	}
	return none{}, artifacts.Renew(tx, p.Release)
}
