package runs

import (
	"context"
	"slices"
	"strings"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/lifecycle"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/scheduler"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/feature"
	"github.com/runink/runink/internal/health"
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/internal/slicesx"
)

// Nodes returns all admitted nodes, sorted by name.
func (m *Manager) Nodes(r barn.Reader) ([]*apiv1.Node, error) {
	all, err := m.cfg.Directory.Nodes(r)
	if err != nil {
		return nil, err
	}
	var out []*apiv1.Node
	for _, mem := range all {
		n, err := m.node(r, mem)
		if err != nil {
			return nil, err
		}
		out = append(out, n)
	}
	return out, nil
}

// NodeByName returns an admitted node, or a NotFound error.
func (m *Manager) NodeByName(r barn.Reader, name string) (*apiv1.Node, error) {
	mem, ok, err := m.cfg.Directory.Node(r, name)
	if err != nil {
		return nil, err
	}
	if !ok {
		return nil, errs.E(errs.NotFound, "read node", "node %q not found", name).WithField("name").WithHint("list the nodes with `runink node list`")
	}
	return m.node(r, mem)
}

func (m *Manager) node(r barn.Reader, mem model.Member) (*apiv1.Node, error) {
	ns, ok, err := barn.Get[model.NodeState](r, model.NodePrefix+mem.Name)
	if err != nil {
		return nil, err
	}
	if nodecfg.Role(mem.Role) == nodecfg.RoleControl {
		ns.State = model.NodeControl
	} else if !ok {
		ns.State = model.NodeJoining
	}
	used, err := model.UsedOn(r, mem.Name)
	if err != nil {
		return nil, err
	}
	v, _ := r.Get(model.NodePrefix + mem.Name)
	n := &apiv1.Node{
		Name: mem.Name, Role: mem.Role, State: ns.DisplayState(), Cordoned: ns.Draining, DrainReason: ns.WhyDraining(),
		Addresses: mem.Addresses, Prefix: mem.Prefix.String(), Labels: ns.AllLabels(mem.Name),
		Capacity: ns.Allocatable().API(), Allocated: used.API(), BootId: ns.Boot, Fingerprint: mem.Fingerprint,
		Joined: apiclient.Timestamp(mem.Joined), LastChange: apiclient.Timestamp(ns.Changed), ImageDigest: ns.Image, Version: ns.Version,
		NotEnforced: ns.NotEnforced, Revision: v.Rev, ClockAhead: m.clockAhead(mem.Name),
		Rollout: ns.Rollout.ID,
		Failing: slicesx.Without(ns.Failing, func(entry string) bool { return entry == health.LowDisk }),
	}
	n.Program, _ = m.Program(mem.Name, ns.Boot)
	if ns.BMC != "" {
		n.Failing = append(n.Failing, "power: "+ns.BMC)
	}
	if duplicate := m.DuplicateOf(mem.Name); duplicate != "" {
		n.Failing = append(n.Failing, duplicate)
	}
	if len(ns.Addresses) > 0 {
		n.Addresses = ns.Addresses
	}
	if ns.State == model.NodeUnhealthy && !ns.Draining {
		n.DrainReason = ns.Reason
	}
	if ns.IsDraining() && n.State == model.NodeReady {
		n.State = "draining"
		if !model.HasPlacedSlices(r, mem.Name) {
			n.State = "drained"
		}
	}
	return n, nil
}

// HasLowDisk reports whether a node's state disk is filling up. Node.failing omits this, because nothing has failed.
func HasLowDisk(r barn.Reader, node string) (bool, error) {
	ns, _, err := barn.Get[model.NodeState](r, model.NodePrefix+node)
	return slices.Contains(ns.Failing, health.LowDisk), err
}

// Alive reports whether a node has a session. It also returns true if the answer is not known yet. That is the case
// while this replica is still taking over as leader, and for one lease period afterwards if the node may still
// reconnect.
func (m *Manager) Alive(node string) bool {
	t, err := m.currentTerm("check node session")
	if err != nil {
		return true
	}
	return t.session(node) != nil || t.leases.isInherited(node)
}

// admittedKey returns the fingerprint of the key that a node was last admitted with, and whether the node has slices that
// must never run twice.
func (m *Manager) admittedKey(r barn.Reader, node string) (key string, exclusive bool, err error) {
	mem, ok, err := m.cfg.Directory.Node(r, node)
	if err != nil {
		return "", false, err
	}
	if !ok {
		return "", false, errs.E(errs.Denied, "open session", "node %s is not admitted", node).WithField("node").WithHint("join the node again with a new token")
	}
	err = barn.Each(r, model.PlacedPrefix+node+"/", func(_ string, p model.Placed) error {
		exclusive = exclusive || p.Outage.Exclusive()
		return nil
	})
	return mem.Fingerprint, exclusive, err
}

// Drain cordons a node and moves its regions elsewhere. If drain is false, it uncordons the node.
func (m *Manager) Drain(ctx context.Context, principal, requestID, node string, drain bool, reason string) (*apiv1.Node, error) {
	if err := m.propose(ctx, principal, lifecycle.CmdNodeDrain, requestID, false, lifecycle.DrainRequest{Node: node, Drain: drain, Reason: reason}, nil); err != nil {
		return nil, err
	}
	return m.reloadNode(ctx, node)
}

// Label sets and removes the operator-defined labels of a node.
func (m *Manager) Label(ctx context.Context, principal, requestID, node string, set map[string]string, remove []string) (*apiv1.Node, error) {
	if err := m.propose(ctx, principal, lifecycle.CmdNodeLabel, requestID, false, lifecycle.LabelRequest{Node: node, Set: set, Remove: remove}, nil); err != nil {
		return nil, err
	}
	return m.reloadNode(ctx, node)
}

func (m *Manager) reloadNode(ctx context.Context, node string) (*apiv1.Node, error) {
	v, err := m.localView(ctx)
	if err != nil {
		return nil, err
	}
	return m.NodeByName(v, node)
}

// PlacedOn returns the run spec and slice spec of an attempt that is placed on the node and has not been told to
// stop.
//
// Errors: errs.Denied if the attempt is not placed on the node or has been told to stop. The message does not reveal
// which of the two applies.
func PlacedOn(r barn.Reader, node string, key *apiv1.SliceKey) (*model.Spec, *model.SliceSpec, error) {
	p, err := Placement(r, node, key)
	if err != nil {
		return nil, nil, err
	}
	spec, _, err := model.ReadRun(r, "grant slice", key.GetRun())
	if err != nil {
		return nil, nil, err
	}
	return &spec, spec.Process(key.GetSlice(), p.Members), nil
}

// Placement returns the record of an attempt. It performs the same checks as PlacedOn.
func Placement(r barn.Reader, node string, key *apiv1.SliceKey) (model.Placed, error) {
	p, ok, err := barn.Get[model.Placed](r, model.PlacedKey(node, key.GetRun(), key.GetSlice()))
	if err == nil && (!ok || p.Epoch != key.GetEpoch() || p.Stop) {
		err = errs.E(errs.Denied, "grant slice", "slice %s of run %s at epoch %d is not placed on node %s", key.GetSlice(), key.GetRun(), key.GetEpoch(), node)
	}
	return p, err
}

// GrantedSecrets returns the run spec and secret paths of an attempt. It performs the same checks as PlacedOn.
func GrantedSecrets(r barn.Reader, node string, key *apiv1.SliceKey) (_ *model.Spec, secrets []string, err error) {
	spec, slice, err := PlacedOn(r, node, key)
	if err != nil {
		return nil, nil, err
	}
	for _, x := range slice.Secrets {
		secrets = slicesx.AppendNew(secrets, x.Path)
	}
	return spec, secrets, nil
}

// Host is a node that can run batch jobs.
type Host struct {
	Name        string
	Ready       bool
	Labels      map[string]string
	Allocatable scheduler.Resources
}

// Hosts returns the nodes that can run batch jobs, sorted by name.
func Hosts(r barn.Reader) (all []Host, err error) {
	err = barn.Each(r, model.NodePrefix, func(key string, ns model.NodeState) error {
		name := strings.TrimPrefix(key, model.NodePrefix)
		if labels := ns.SchedulingLabels(name); scheduler.HasLabel(labels, feature.NodeJobs) || scheduler.HasLabel(labels, feature.NodeSystems) {
			all = append(all, Host{name, ns.ExclusionReason() == "", labels, ns.Allocatable()})
		}
		return nil
	})
	return all, err
}

// HasRunOf reports whether the node has a placed slice of any run that belongs to owner.
func (m *Manager) HasRunOf(r barn.Reader, node, owner string) (bool, error) {
	for key := range barn.Scan(r, model.PlacedPrefix+node+"/") {
		_, run, _ := model.SplitPlaced(key)
		if spec, err := m.tables.Spec(r, run); err != nil || spec.Owner == owner {
			return err == nil, err
		}
	}
	return false, nil
}

// RunsOn returns summaries of the runs that have a slice on the node, sorted by ID.
func (m *Manager) RunsOn(r barn.View, node string) ([]*apiv1.Run, error) {
	var ids []string
	for key := range barn.Scan(r, model.PlacedPrefix+node+"/") {
		_, id, _ := model.SplitPlaced(key)
		ids = append(ids, id)
	}
	return m.summaries(r, slices.Compact(ids))
}
