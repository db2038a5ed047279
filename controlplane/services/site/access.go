package site

import (
	"fmt"
	"iter"
	"slices"
	"strings"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slicesx"
)

// completePartitionRules validates the rules of a partition, or fills them in if the request omits them.
func completePartitionRules(tx *barn.Tx, p *v1.Partition) error {
	if err := requireHerds(tx, "put partition "+p.Name, p.Rules.GetDenyHerds()); err != nil {
		return err
	}
	if err := keepIfOmitted(tx, partitions, p.Name, &p.Rules, (*v1.Partition).GetRules); err != nil || p.Rules == nil {
		return err
	}
	op, rules := "put partition "+p.Name, p.Rules
	if p.MaxNodes > 0 && rules.MinNodes > p.MaxNodes {
		return errs.E(errs.Invalid, op, "the minimum number of nodes exceeds the maximum").WithField("rules.min_nodes").WithHint("lower the minimum")
	}
	tx.Audit(map[string]string{"access to " + p.Name: fmt.Sprintf("groups %v, denied herds %v, QOS %v, denied QOS %v, %d submit hosts, root only %t, reservation %t, closed %t",
		rules.AllowGroups, rules.DenyHerds, rules.AllowQos, rules.DenyQos, len(rules.SubmitHosts), rules.RootOnly, rules.RequiresReservation, rules.Closed)})
	return nil
}

// checkQOSReferences returns an error if a user or a partition in s depends on a QOS that does not exist. It must be
// called after the QOS in s have been stored.
func checkQOSReferences(r barn.Reader, s *v1.Site) error {
	for owner, names := range qosReferences(s) {
		for _, name := range names {
			if _, exists := r.Get(string(qosTable) + name); !exists {
				return errs.E(errs.NotFound, "put "+owner, "QOS %q not found", name).WithField("qos").WithHint("create it with `runink qos put %s`", name)
			}
		}
	}
	return nil
}

// qosReferences yields each user and partition of s, such as "user ada", with the QOS that it needs.
func qosReferences(s *v1.Site) iter.Seq2[string, []string] {
	return func(yield func(string, []string) bool) {
		for _, p := range s.Partitions {
			// A misspelt name among the denied ones would open the partition. Every job without a QOS has "normal".
			names := slicesx.Without(p.Rules.GetDenyQos(), func(name string) bool { return name == "normal" })
			if name := p.Rules.GetQos(); name != "" {
				names = append(names, name)
			}
			if !yield("partition "+p.Name, names) {
				return
			}
		}
		for _, u := range s.Users {
			for _, a := range u.Access.GetAssociations() {
				if !yield("user "+u.Name, a.Qos) {
					return
				}
			}
		}
	}
}

// checkQOSUnreferenced returns an error if a user or a partition still depends on the QOS.
func checkQOSUnreferenced(r barn.Reader, name string) error {
	s, err := Read(r)
	if err != nil {
		return err
	}
	for owner, names := range qosReferences(s) {
		if slices.Contains(names, name) {
			return errs.E(errs.Conflict, "delete qos", "%s still uses QOS %s", owner, name).WithHint("remove the QOS from %s first", owner)
		}
	}
	return nil
}

// AdmitsHerd reports whether a partition is open to a herd.
func AdmitsHerd(p *v1.Partition, herd string) bool {
	return (len(p.Herds) == 0 || slices.Contains(p.Herds, herd)) && !slices.Contains(p.Rules.GetDenyHerds(), herd)
}

// AdmitsGroups reports whether a partition is open to one of a user's groups.
func AdmitsGroups(r barn.Reader, p *v1.Partition, u *v1.User) (bool, error) {
	allowed := p.Rules.GetAllowGroups()
	if len(allowed) == 0 {
		return true, nil
	}
	named, err := GroupsOf(r, u)
	hasName := slices.ContainsFunc(named, func(g *v1.Group) bool { return slices.Contains(allowed, g.Name) })
	hasGID := slices.ContainsFunc(append([]uint32{u.Gid}, u.Groups...), func(gid uint32) bool { return slices.Contains(allowed, uidKey(gid)) })
	return hasName || hasGID, err
}

// AssociationOf returns what applies to a user's jobs in a herd and a partition. It returns nil and true if the user
// has no associations in that herd, and false if none of them covers the partition.
func AssociationOf(u *v1.User, herd, partition string) (found *v1.Association, allowed bool) {
	allowed = true
	for _, a := range u.GetAccess().GetAssociations() {
		if a.Herd != herd {
			continue
		}
		if a.Partition == partition {
			return a, true
		}
		if a.Partition == "" {
			found = a
		}
		allowed = found != nil
	}
	return found, allowed
}

// completeUserAccess validates the associations of a user. If the request omits them, the user keeps those of the
// remaining herds.
func completeUserAccess(tx *barn.Tx, u *v1.User) error {
	isInOtherHerd := func(a *v1.Association) bool { return !slices.Contains(u.Herds, a.Herd) }
	if i := slices.IndexFunc(u.Access.GetAssociations(), isInOtherHerd); i >= 0 {
		return errs.E(errs.Invalid, "put user "+u.Name, "an association is for herd %.80q, but the user is not in that herd", u.Access.Associations[i].Herd).
			WithField("access.associations").WithHint("give only associations for the herds %s", strings.Join(u.Herds, ", "))
	}
	if err := keepIfOmitted(tx, users, u.Name, &u.Access, (*v1.User).GetAccess); err != nil || u.Access == nil {
		return err
	}
	u.Access = &v1.UserAccess{Associations: slicesx.Without(u.Access.Associations, isInOtherHerd)}
	if len(u.Access.Associations) == 0 {
		u.Access = nil
		return nil
	}
	var text string
	for _, a := range u.Access.Associations {
		text += fmt.Sprintf("herd %s, partition %q, QOS %v; ", a.Herd, a.Partition, a.Qos)
	}
	tx.Audit(map[string]string{"associations of " + u.Name: text})
	return nil
}
