package identity

import (
	"slices"

	"github.com/runink/runink/controlplane/barn"
)

// GiveUpControlNodes removes all control nodes except survivor, and returns their names.
func GiveUpControlNodes(tx *barn.Tx, m barn.Meta, survivor Node, removeNode RemoveNodeFunc) (names []string, err error) {
	c, _, err := ReadCluster(tx)
	if err != nil {
		return nil, err
	}
	nodes, err := ControlNodes(tx)
	if err != nil {
		return nil, err
	}
	for _, n := range nodes {
		if n.Name == survivor.Name {
			continue
		}
		if err := dropLostNode(tx, m, n, survivor, "the cluster was recovered without it", removeNode); err != nil {
			return nil, err
		}
		names = append(names, n.Name)
	}
	c.distrustControlNodes(nodes, survivor, m)
	// The last entries before the loss may have begun to remove the survivor.
	survivor.Retired = false
	tx.Delete(revocationPrefix + survivor.Key)
	if err := barn.Put(tx, nodePrefix+survivor.Name, survivor); err != nil {
		return nil, err
	}
	return names, barn.Put(tx, clusterKey, c)
}

// distrustControlNodes makes workers and clients reject lost control nodes. Those have the CA, so their certificates never
// expire, and together they can still elect a leader.
func (c *Cluster) distrustControlNodes(nodes []Node, survivor Node, m barn.Meta) {
	for _, n := range nodes {
		if n.Control() && n.Key != survivor.Key && !slices.Contains(c.Revoked, n.Key) {
			c.Revoked = append(c.Revoked, n.Key)
		}
	}
	c.Generation = c.NextGeneration(m.Time)
}

// dropLostNode removes a node together with its work.
func dropLostNode(tx *barn.Tx, m barn.Meta, n, survivor Node, reason string, removeNode RemoveNodeFunc) error {
	if err := removeNode(tx, m, n.Name, reason); err != nil {
		return err
	}
	if n.Key != survivor.Key {
		if err := revoke(tx, m, n, reason); err != nil {
			return err
		}
	}
	tx.Delete(nodePrefix + n.Name)
	return forgetMachinesOf(tx, n.Name) // Otherwise a machine that boots from the network would rejoin on its next boot.
}
