package identity

import (
	"errors"
	"slices"
	"strings"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/errs"
)

// rights are the tables that say who may do what. A restore into a living cluster leaves them as they
// are: what was revoked since the backup stays revoked.
var rights = []string{clusterKey, nodePrefix, revPrefix, tokenPrefix, keyPrefix, accountPrefix, operatorPrefix, machinePrefix, pendingPrefix, egressPrefix, maskPrefix, sessionPrefix, loginPrefix}

// A NodeGone ends what is placed on a node, and deletes what its owner keeps about it.
type NodeGone func(tx *barn.Tx, m barn.Meta, node, why string) error

// KeepRights gives a backup the rights of the present state. A node that was removed or replaced since
// the backup is gone from it, with its slices.
func KeepRights(backup *barn.Tx, now Reader, m barn.Meta, gone NodeGone) error {
	const op = "keep rights"
	then, ok, err := ReadCluster(backup)
	if err != nil {
		return err
	}
	is, _, err := ReadCluster(now)
	if err != nil {
		return err
	}
	if !ok || then.ID != is.ID {
		return errs.E(errs.Conflict, op, "the backup is of cluster %s (%s), and this is %s (%s)", then.Name, then.ID, is.Name, is.ID).
			WithHint("to bring another cluster back on new machines: runink cluster bootstrap --from FILE")
	}
	nodes, err := Nodes(backup)
	if err != nil {
		return err
	}
	for _, n := range nodes {
		if same, ok, err := ReadNode(now, n.Name); err != nil {
			return err
		} else if !ok || same.Key != n.Key {
			if err := gone(backup, m, n.Name, "the node was removed after the backup"); err != nil {
				return err
			}
		}
	}
	for _, prefix := range rights {
		backup.Range(prefix, func(k string, _ barn.Value) bool { backup.Delete(k); return true })
		now.Range(prefix, func(k string, v barn.Value) bool { backup.Put(k, v.Data); return true })
	}
	// Keys, allow-lists and roles of herds that came after the backup would be good for a later herd of that name.
	for _, prefix := range []string{egressPrefix, maskPrefix} {
		backup.Range(prefix, func(k string, _ barn.Value) bool {
			if _, ok := backup.Get(herdPrefix + strings.TrimPrefix(k, prefix)); !ok {
				backup.Delete(k)
			}
			return true
		})
	}
	if err := errors.Join(unbindAbsent(backup), dropOrphanedAccounts(backup)); err != nil {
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

// Without names what a cluster that is founded from a backup leaves out of it.
type Without struct {
	Keys      []string // ids of API keys
	Nodes     []string // names
	Operators []string // names
}

// FoundFrom makes a backup the state of a cluster that was founded anew, on the node that now has. Its
// control nodes were lost and never come back: they are removed and their keys revoked. Its workers stay,
// and so do API keys, but for what without names. Join tokens are void, and people log in again.
func FoundFrom(backup *barn.Tx, now Reader, m barn.Meta, without Without, gone NodeGone) error {
	const op = "found from backup"
	then, ok, err := ReadCluster(backup)
	if err != nil {
		return err
	}
	is, _, err := ReadCluster(now)
	if err != nil {
		return err
	}
	founders, err := Nodes(now)
	if err != nil {
		return err
	}
	switch {
	case !ok || then.ID != is.ID:
		return errs.E(errs.Conflict, op, "the backup is of cluster %s (%s), and this is %s (%s)", then.Name, then.ID, is.Name, is.ID).
			WithHint("use the backup that the cluster was founded from")
	case len(founders) != 1:
		return errs.E(errs.Conflict, op, "the cluster has %d nodes", len(founders)).
			WithHint("it is founded already; to bring data back into it: runink cluster restore FILE")
	}
	founder := founders[0]
	nodes, err := Nodes(backup)
	if err != nil {
		return err
	}
	for _, name := range without.Nodes {
		if !slices.ContainsFunc(nodes, func(n Node) bool { return n.Name == name }) {
			return errs.E(errs.NotFound, op, "the backup has no node %q", name).WithField("without").WithHint("`runink cluster snapshot inspect FILE` lists them")
		}
	}
	for _, n := range nodes {
		why := ""
		switch {
		case n.Control():
			why = "the control nodes were lost"
		case n.Name == founder.Name:
			why = "replaced by the control node of that name"
		case slices.Contains(without.Nodes, n.Name):
			why = "left out of the backup by " + m.Principal
		default:
			continue
		}
		if err := gone(backup, m, n.Name, why); err != nil {
			return err
		}
		if n.Key != founder.Key {
			if err := revoke(backup, m, n, why); err != nil {
				return err
			}
		}
		// A machine that boots from the network would be back with its next boot.
		if err := forgetMachinesOf(backup, n.Name); err != nil {
			return err
		}
		backup.Delete(nodePrefix + n.Name)
	}
	for _, id := range without.Keys {
		if _, ok := backup.Get(keyPrefix + id); !ok {
			return errs.E(errs.NotFound, op, "the backup has no API key %q", id).WithField("without").WithHint("`runink cluster snapshot inspect FILE` lists them")
		}
		backup.Delete(keyPrefix + id)
	}
	for _, name := range without.Operators {
		if _, err := operatorRevoke(backup, m, OperatorRevoke{Name: name, Caller: is.Operator}); err != nil {
			return err
		}
	}
	for _, void := range []string{tokenPrefix, sessionPrefix} {
		backup.Range(void, func(k string, _ barn.Value) bool { backup.Delete(k); return true })
	}
	if err := put(backup, nodePrefix+founder.Name, founder); err != nil {
		return err
	}
	// Whoever founded the old cluster stays an operator, and has to be on record to be revoked.
	operators, err := Operators(backup)
	if err != nil {
		return err
	}
	for _, o := range operators {
		if o.Key == then.Operator && o.Key != is.Operator {
			if err := put(backup, operatorPrefix+o.Name, o); err != nil {
				return err
			}
		}
	}
	// The founding is what repeated requests ask for; all else is the old cluster's.
	then.Founder, then.Request, then.Operator, then.OperatorName = is.Founder, is.Request, is.Operator, is.OperatorName
	if is.Generation > 0 { // the root signed another authority at the founding, or the backup had one already
		then.Chain, then.CAKey = is.Chain, is.CAKey
		for _, f := range is.Former {
			if !slices.ContainsFunc(then.Former, func(x Former) bool { return x.Key == f.Key }) {
				then.Former = append(then.Former, f)
			}
		}
		for _, key := range is.Revoked { // also by the founder, before this restore
			if !slices.Contains(then.Revoked, key) {
				then.Revoked = append(then.Revoked, key)
			}
		}
		then.Generation = max(then.Generation, is.Generation)
		then.Generation = then.Next(m.Time)
	}
	return put(backup, clusterKey, then)
}
