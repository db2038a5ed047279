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
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/nodecfg"
)

// Nodes lists every admitted node, by name.
func (m *Manager) Nodes(r model.Reader) ([]*apiv1.Node, error) {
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

// NodeByName returns one admitted node. NotFound if there is none.
func (m *Manager) NodeByName(r model.Reader, name string) (*apiv1.Node, error) {
	mem, ok, err := m.cfg.Directory.Node(r, name)
	if err != nil {
		return nil, err
	}
	if !ok {
		return nil, errs.E(errs.NotFound, "read node", "there is no node %q", name).WithField("name").WithHint("`runink node list` shows them")
	}
	return m.node(r, mem)
}

func (m *Manager) node(r model.Reader, mem model.Member) (*apiv1.Node, error) {
	ns, ok, err := model.Get[model.NodeState](r, model.NodePrefix+mem.Name)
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
		Name: mem.Name, Role: mem.Role, State: ns.Shown(), Cordoned: ns.Draining, DrainReason: ns.DrainReason,
		Addresses: mem.Addresses, Prefix: mem.Prefix.String(), Labels: ns.AllLabels(mem.Name),
		Capacity: ns.Offers().API(), Allocated: used.API(), BootId: ns.Boot, Fingerprint: mem.Fingerprint,
		Joined: toTime(mem.Joined), LastChange: toTime(ns.Changed), ImageDigest: ns.Image, Version: ns.Version,
		NotEnforced: ns.NotEnforced, Failing: ns.Failing, Revision: v.Rev, ClockAhead: m.clockAhead(mem.Name),
		Program: m.program(mem.Name),
	}
	if ns.BMC != "" {
		n.Failing = append(n.Failing, "power: "+ns.BMC)
	}
	if len(ns.Addresses) > 0 {
		n.Addresses = ns.Addresses
	}
	if ns.State == model.NodeUnhealthy && !ns.Draining {
		n.DrainReason = ns.Reason
	}
	if ns.Draining && n.State == model.NodeReady {
		n.State = "draining"
		if !model.Busy(r, mem.Name) {
			n.State = "drained"
		}
	}
	return n, nil
}

// Alive reports whether a node holds a session. Where that is not known it counts as alive:
// while this replica begins to lead, and for a lease from then on, if the node may still come
// back to it.
func (m *Manager) Alive(node string) bool {
	t, err := m.leading("ask for a node's session")
	if err != nil {
		return true
	}
	return t.session(node) != nil || t.leases.awaited(node)
}

// tenant is the key that a node was last admitted with, and whether slices are placed on it.
func (m *Manager) tenant(r model.Reader, node string) (key string, busy bool, err error) {
	mem, ok, err := m.cfg.Directory.Node(r, node)
	if err != nil {
		return "", false, err
	}
	if !ok {
		return "", false, errs.E(errs.Denied, "open session", "node %s is not admitted", node).WithField("node").WithHint("join it again with a new token")
	}
	return mem.Fingerprint, model.Busy(r, node), nil
}

// Drain cordons a node and moves its regions away, or (drain false) takes that back.
func (m *Manager) Drain(ctx context.Context, principal, requestID, node string, drain bool, reason string) (*apiv1.Node, error) {
	if err := m.propose(ctx, principal, lifecycle.CmdNodeDrain, requestID, false, lifecycle.Draining{Node: node, Drain: drain, Reason: reason}, nil); err != nil {
		return nil, err
	}
	return m.nodeNow(ctx, node)
}

// Label sets and removes an operator's labels of a node.
func (m *Manager) Label(ctx context.Context, principal, requestID, node string, set map[string]string, remove []string) (*apiv1.Node, error) {
	if err := m.propose(ctx, principal, lifecycle.CmdNodeLabel, requestID, false, lifecycle.Labelling{Node: node, Set: set, Remove: remove}, nil); err != nil {
		return nil, err
	}
	return m.nodeNow(ctx, node)
}

func (m *Manager) nodeNow(ctx context.Context, node string) (*apiv1.Node, error) {
	v, err := m.stale(ctx)
	if err != nil {
		return nil, err
	}
	return m.NodeByName(v, node)
}

// PlacedOn returns the run and the slice of an attempt that is placed on a node and was not told to stop.
//
// Errors: errs.Denied otherwise, in the same words whatever the reason.
func PlacedOn(r model.Reader, node string, key *apiv1.SliceKey) (*model.Spec, *model.SliceSpec, error) {
	p, ok, err := model.Get[model.Placed](r, model.PlacedKey(node, key.GetRun(), key.GetSlice()))
	if err != nil {
		return nil, nil, err
	}
	if !ok || p.Epoch != key.GetEpoch() || p.Stop {
		return nil, nil, errs.E(errs.Denied, "grant slice", "slice %s of run %s at epoch %d is not placed on node %s", key.GetSlice(), key.GetRun(), key.GetEpoch(), node)
	}
	spec, _, err := model.ReadRun(r, "grant slice", key.GetRun())
	if err != nil {
		return nil, nil, err
	}
	return &spec, spec.Slice(key.GetSlice()), nil
}

// Granted returns the run and the secrets of an attempt that is PlacedOn a node.
func Granted(r model.Reader, node string, key *apiv1.SliceKey) (_ *model.Spec, secrets []string, err error) {
	spec, slice, err := PlacedOn(r, node, key)
	if err != nil {
		return nil, nil, err
	}
	for _, x := range slice.Secrets {
		if !slices.Contains(secrets, x.Path) {
			secrets = append(secrets, x.Path)
		}
	}
	return spec, secrets, nil
}

// Host is a node that can run programs.
type Host struct {
	Name   string
	Ready  bool
	Labels map[string]string
	Offers scheduler.Resources
}

// Hosts lists the nodes that can run programs, by name.
func Hosts(r model.Reader) (all []Host, err error) {
	err = model.Each(r, model.NodePrefix, func(key string, ns model.NodeState) error {
		name := strings.TrimPrefix(key, model.NodePrefix)
		if labels := ns.AllLabels(name); scheduler.HasLabel(labels, model.LabelJobs) || scheduler.HasLabel(labels, model.LabelSystems) {
			all = append(all, Host{name, ns.Excluded() == "", labels, ns.Offers()})
		}
		return nil
	})
	return all, err
}

// HasRunOf reports whether a slice of one of owner's runs is placed on a node.
func (m *Manager) HasRunOf(r model.Reader, node, owner string) (found bool, err error) {
	r.Range(model.PlacedPrefix+node+"/", func(key string, _ barn.Value) bool {
		_, run, _ := model.SplitPlaced(key)
		var spec *model.Spec
		spec, err = m.tables.Spec(r, run)
		found = err == nil && spec.Owner == owner
		return err == nil && !found
	})
	return found, err
}
