package identity

import (
	"bytes"
	"errors"
	"slices"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/feature"
)

// NodeUpdate is the payload of CmdNodeUpdate. It holds what a node reports about itself when it renews its
// certificate. A port of 0 leaves the recorded port unchanged.
type NodeUpdate struct {
	Name      string   `json:"name"`
	Key       string   `json:"key"` // fingerprint; must match the node's record
	Addresses []string `json:"addresses,omitempty"`
	APIPort   uint16   `json:"api_port,omitempty"`
	RaftPort  uint16   `json:"raft_port,omitempty"`
}

// Changes reports whether the update would change n.
func (u NodeUpdate) Changes(n Node) bool {
	return len(u.Addresses) > 0 && !slices.Equal(u.Addresses, n.Addresses) ||
		u.APIPort != 0 && u.APIPort != n.APIPort || u.RaftPort != 0 && u.RaftPort != n.RaftPort
}

func nodeUpdate(tx *barn.Tx, _ barn.Meta, p NodeUpdate) (Node, error) {
	tx.Audit(map[string]string{"node": p.Name})
	n, err := requireNode(tx, "update node", p.Name)
	if err != nil {
		return n, err
	}
	if n.Key != p.Key {
		return n, errs.E(errs.Denied, "update node", "key %s does not belong to node %s", p.Key, p.Name)
	}
	if len(p.Addresses) > 0 {
		n.Addresses = p.Addresses
	}
	if p.APIPort != 0 {
		n.APIPort = p.APIPort
	}
	if p.RaftPort != 0 {
		n.RaftPort = p.RaftPort
	}
	return n, barn.Put(tx, nodePrefix+n.Name, n)
}

func requireNode(r barn.Reader, op, name string) (Node, error) {
	n, ok, err := ReadNode(r, name)
	if err != nil {
		return n, err
	}
	if !ok {
		return n, errs.E(errs.NotFound, op, "node %q not found", name).WithField("name").WithHint("list the nodes with `runink node list`")
	}
	return n, nil
}

// NodeRemove is the payload of CmdNodeRemove and CmdMemberRemove.
type NodeRemove struct {
	Name string `json:"name"`
	// LostKeys are the keys of that node whose joins a recovery has lost, from state version 5 on.
	LostKeys []string `json:"lost_keys,omitempty"`
}

// nodeRemove deletes a node and the record of the machine that boots as that node, and revokes the node's key. If it
// is a control node, the leader's membership loop then removes it from the Raft group.
func (o Options) nodeRemove(tx *barn.Tx, m barn.Meta, p NodeRemove) (Node, error) {
	tx.Audit(map[string]string{"node": p.Name})
	n, err := requireNode(tx, "remove node", p.Name)
	if len(p.LostKeys) > 0 && tx.Has(feature.Recovery) {
		for _, key := range p.LostKeys {
			if err := revoke(tx, m, Node{Name: p.Name, Key: key}, "removed by "+m.Principal); err != nil {
				return n, err
			}
		}
		if errors.Is(err, errs.NotFound) {
			return Node{Name: p.Name}, forgetMachinesOf(tx, p.Name)
		}
	}
	if err != nil {
		return n, err
	}
	if err := checkNotLastMember(tx, "remove node", n); err != nil {
		return n, err
	}
	for _, fn := range o.NodeRemoved {
		if err := fn(tx, n.Name); err != nil {
			return n, err
		}
	}
	if err := revoke(tx, m, n, "removed by "+m.Principal); err != nil {
		return n, err
	}
	// Otherwise a machine that boots from the network would rejoin on its next boot.
	if err := forgetMachinesOf(tx, n.Name); err != nil {
		return n, err
	}
	tx.Delete(nodePrefix + n.Name)
	return n, nil
}

// RemovedSince reports whether the node with this name was removed or replaced after t.
func RemovedSince(r barn.Reader, name string, t time.Time) (bool, error) {
	if n, ok, err := ReadNode(r, name); ok || err != nil {
		return n.Joined.After(t), err
	}
	needle := []byte(`"node":"` + name + `"`)
	all, err := listMatching[Revocation](r, revocationPrefix, func(text []byte) bool { return bytes.Contains(text, needle) })
	return slices.ContainsFunc(all, func(r Revocation) bool { return r.Time.After(t) }), err
}

// memberRemove removes a control node from the quorum. The node stays in the cluster.
func memberRemove(tx *barn.Tx, _ barn.Meta, p NodeRemove) (Node, error) {
	const op = "remove member"
	tx.Audit(map[string]string{"node": p.Name})
	n, err := requireNode(tx, op, p.Name)
	if err != nil {
		return n, err
	}
	if !n.Member() {
		return n, errs.E(errs.Conflict, op, "node %s is not a member", n.Name).WithField("node").WithHint("list the members with `runink cluster members`")
	}
	if err := checkNotLastMember(tx, op, n); err != nil {
		return n, err
	}
	n.Retired = true
	return n, barn.Put(tx, nodePrefix+n.Name, n)
}

// checkNotLastMember returns an error if n is the last member of the Raft group.
func checkNotLastMember(r barn.Reader, op string, n Node) error {
	if !n.Member() {
		return nil
	}
	all, err := Nodes(r)
	if err != nil {
		return err
	}
	for _, o := range all {
		if o.Name != n.Name && o.Member() {
			return nil
		}
	}
	return errs.E(errs.Conflict, op, "node %s is the last control node", n.Name).WithField("name").
		WithHint("join another control node first")
}
