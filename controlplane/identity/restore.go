package identity

import (
	"errors"
	"slices"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slicesx"
)

// permissionPrefixes lists the tables that hold identities and permissions. A restore into a running cluster leaves
// them unchanged, so that anything revoked since the backup stays revoked.
var permissionPrefixes = []string{clusterKey, nodePrefix, revocationPrefix, tokenPrefix, keyPrefix, accountPrefix, operatorPrefix, machinePrefix, pendingPrefix, egressPrefix, maskPrefix, sessionPrefix, loginPrefix}

// A RemoveNodeFunc stops everything that is placed on a removed node, and deletes the data that other packages keep
// about the node.
type RemoveNodeFunc func(tx *barn.Tx, m barn.Meta, node, why string) error

// KeepPermissions replaces the identities and permissions in a backup with those of the current state. Nodes that
// were removed or replaced since the backup was taken are deleted from the backup, together with their slices.
func KeepPermissions(backup *barn.Tx, currentState barn.Reader, m barn.Meta, removeNode RemoveNodeFunc) error {
	const op = "preserve permissions"
	backupCluster, ok, err := ReadCluster(backup)
	if err != nil {
		return err
	}
	currentCluster, _, err := ReadCluster(currentState)
	if err != nil {
		return err
	}
	if !ok || backupCluster.ID != currentCluster.ID {
		return errs.E(errs.Conflict, op, "the backup is from cluster %s (%s), but this cluster is %s (%s)", backupCluster.Name, backupCluster.ID, currentCluster.Name, currentCluster.ID).
			WithHint("to recover another cluster on new machines, run: runink cluster bootstrap --from FILE")
	}
	nodes, err := Nodes(backup)
	if err != nil {
		return err
	}
	for _, n := range nodes {
		if current, ok, err := ReadNode(currentState, n.Name); err != nil {
			return err
		} else if !ok || current.Key != n.Key {
			if err := removeNode(backup, m, n.Name, "the node was removed after the backup"); err != nil {
				return err
			}
		}
	}
	for _, prefix := range permissionPrefixes {
		backup.ReplaceAll(currentState, prefix)
	}
	// Drop the keys, allow-lists and role bindings of herds that were created after the backup. Otherwise a new herd
	// with the same name would inherit them.
	for _, prefix := range []string{egressPrefix, maskPrefix} {
		for herd := range barn.Names(backup, prefix) {
			if _, ok := backup.Get(herdPrefix + herd); !ok {
				backup.Delete(prefix + herd)
			}
		}
	}
	if err := errors.Join(dropOrphanedBindings(backup), dropOrphanedAccounts(backup)); err != nil {
		return err
	}
	keys, err := Keys(backup)
	for _, k := range keys {
		if _, ok := backup.Get(herdPrefix + k.Herd); !ok && k.Herd != "" {
			backup.Delete(keyPrefix + k.ID)
		}
	}
	return err
}

// Exclusions lists the items to exclude when a cluster is bootstrapped from a backup.
type Exclusions struct {
	Keys      []string // API key IDs
	Nodes     []string // names
	Operators []string // names
}

// BootstrapFrom edits a backup so that it can become the state of a newly bootstrapped cluster. currentState is the
// state of the new cluster, which must have exactly one node.
//
// The backup's control nodes are considered permanently lost, so they are removed and their keys are revoked.
// Workers and API keys are kept, unless they are listed in exclude. All join tokens and sessions are deleted, so
// users must log in again.
func BootstrapFrom(backup *barn.Tx, currentState barn.Reader, m barn.Meta, exclude Exclusions, removeNode RemoveNodeFunc) error {
	const op = "bootstrap from backup"
	backupCluster, ok, err := ReadCluster(backup)
	if err != nil {
		return err
	}
	currentCluster, _, err := ReadCluster(currentState)
	if err != nil {
		return err
	}
	currentNodes, err := Nodes(currentState)
	if err != nil {
		return err
	}
	switch {
	case !ok || backupCluster.ID != currentCluster.ID:
		return errs.E(errs.Conflict, op, "the backup is from cluster %s (%s), but this cluster is %s (%s)", backupCluster.Name, backupCluster.ID, currentCluster.Name, currentCluster.ID).
			WithHint("use the backup that the cluster was bootstrapped from")
	case len(currentNodes) != 1:
		return errs.E(errs.Conflict, op, "the cluster already has %d nodes", len(currentNodes)).
			WithHint("to restore data into a cluster that is already bootstrapped, run: runink cluster restore FILE")
	}
	bootstrapNode := currentNodes[0]
	nodes, err := Nodes(backup)
	if err != nil {
		return err
	}
	for _, name := range exclude.Nodes {
		if !slices.ContainsFunc(nodes, func(n Node) bool { return n.Name == name }) {
			return errs.E(errs.NotFound, op, "the backup has no node %q", name).WithField("without").WithHint("list the nodes with `runink cluster snapshot inspect FILE`")
		}
	}
	for _, n := range nodes {
		reason := ""
		switch {
		case n.Control():
			reason = "the control nodes were lost"
		case n.Name == bootstrapNode.Name:
			reason = "replaced by the control node of that name"
		case slices.Contains(exclude.Nodes, n.Name):
			reason = "left out of the backup by " + m.Principal
		default:
			continue
		}
		if err := dropLostNode(backup, m, n, bootstrapNode, reason, removeNode); err != nil {
			return err
		}
	}
	for _, id := range exclude.Keys {
		k, ok, err := ReadKey(backup, id)
		if err != nil {
			return err
		}
		if !ok {
			return errs.E(errs.NotFound, op, "the backup has no API key %q", id).WithField("without").WithHint("list the API keys with `runink cluster snapshot inspect FILE`")
		}
		backup.Delete(keyPrefix + id)
		k.Revoked = true
		if err := limitDescendants(backup, k); err != nil {
			return err
		}
	}
	for _, name := range exclude.Operators {
		if _, err := operatorRevoke(backup, m, OperatorRevoke{Name: name, Caller: currentCluster.Operator}); err != nil {
			return err
		}
	}
	for _, prefix := range []string{tokenPrefix, sessionPrefix} {
		backup.DeleteAll(prefix)
	}
	if err := barn.Put(backup, nodePrefix+bootstrapNode.Name, bootstrapNode); err != nil {
		return err
	}
	// The operator who bootstrapped the old cluster remains an operator, and needs a record in order to be
	// revocable.
	operators, err := Operators(backup)
	if err != nil {
		return err
	}
	for _, o := range operators {
		if o.Key == backupCluster.Operator && o.Key != currentCluster.Operator {
			if err := barn.Put(backup, operatorPrefix+o.Name, o); err != nil {
				return err
			}
		}
	}
	// Take the bootstrap details from the new cluster, because a retried bootstrap request is compared with them.
	// All other fields of the cluster record come from the backup.
	backupCluster.BootstrapNode, backupCluster.Request, backupCluster.Operator, backupCluster.OperatorName = currentCluster.BootstrapNode, currentCluster.Request, currentCluster.Operator, currentCluster.OperatorName
	if currentCluster.Generation > 0 { // the root CA signed a new CA during the bootstrap, or the backup's CA had already been rotated
		backupCluster.Chain, backupCluster.CAKey = currentCluster.Chain, currentCluster.CAKey
		for _, f := range currentCluster.FormerCAs {
			if !slices.ContainsFunc(backupCluster.FormerCAs, func(x FormerCA) bool { return x.Key == f.Key }) {
				backupCluster.FormerCAs = append(backupCluster.FormerCAs, f)
			}
		}
		for _, key := range currentCluster.Revoked { // includes CAs that the bootstrapping node revoked before this restore
			backupCluster.Revoked = slicesx.AppendNew(backupCluster.Revoked, key)
		}
		backupCluster.Generation = max(backupCluster.Generation, currentCluster.Generation)
		backupCluster.Generation = backupCluster.NextGeneration(m.Time)
	}
	backupCluster.distrustControlNodes(nodes, bootstrapNode, m)
	return barn.Put(backup, clusterKey, backupCluster)
}
