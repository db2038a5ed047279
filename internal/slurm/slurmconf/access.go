package slurmconf

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/slurm/getent"
)

// restricts reports whether a list such as AllowQos leaves anything out.
func restricts(s setting) bool { return s.value != "" && !strings.EqualFold(s.value, "all") }

// importAccess applies s and returns true if it decides who may use a partition, or with which QOS. As in Slurm, a
// list of what is allowed makes a list of what is denied count for nothing.
func (n *nodeImporter) importAccess(p *v1.Partition, all entry, s setting) bool {
	switch rules := p.Rules; {
	case s.is("AllowAccounts", "AllowGroups", "AllowQos", "AllocNodes") && !restricts(s):
	case s.is("DenyAccounts") && restricts(all.get("AllowAccounts")), s.is("DenyQos") && restricts(all.get("AllowQos")):
	case s.is("AllowAccounts"):
		p.Herds = n.herdsBelow(s)
	case s.is("DenyAccounts"):
		rules.DenyHerds = n.herdsBelow(s)
	case s.is("AllowQos"):
		rules.AllowQos = split(strings.ToLower(s.value))
	case s.is("DenyQos"):
		rules.DenyQos = split(strings.ToLower(s.value))
		for _, name := range rules.DenyQos {
			n.requireQOS(s, name)
		}
	case s.is("AllowGroups"):
		rules.AllowGroups = n.allowedGroups(p, s)
	case s.is("AllocNodes"):
		rules.SubmitHosts = n.expand(s)
	case s.is("RootOnly"):
		rules.RootOnly = n.boolean(s)
	case s.is("ReqResv"):
		rules.RequiresReservation = n.boolean(s)
	case s.is("Hidden"):
		rules.Hidden = n.boolean(s)
	case s.is("QOS"):
		if rules.Qos = strings.TrimPrefix(strings.ToLower(s.value), "n/a"); rules.Qos != "" {
			n.requireQOS(s, rules.Qos)
		}
	default:
		return false
	}
	return true
}

// allowedGroups registers the groups that s lists, and returns their names as the name service spells them. A system
// group appears as its gid instead, because registering it would let submit hosts give it to jobs.
func (n *nodeImporter) allowedGroups(p *v1.Partition, s setting) []string {
	allowed := splitAtCommas(s.value)
	found := n.lookUpGroups(allowed)
	for i, name := range allowed {
		switch g := found[name]; {
		case g == nil && name == "root":
		case g == nil:
			n.reportSkipped(s, "group %q is unknown on this host, so its members can use partition %s only if submit hosts spell it alike", name, p.Name)
		case getent.IsOpenToJobs(g):
			n.addGroups([]*v1.Group{g})
			allowed[i] = g.Name
		default:
			allowed[i] = strconv.Itoa(int(g.Gid))
			n.reportSkipped(s, "jobs do not get the system group %s, so its members can use partition %s only after you add gid %d with `runink user set USER --groups`", g.Name, p.Name, g.Gid)
		}
	}
	return allowed
}

// herdsBelow returns the herds of the accounts that s lists, and of their descendants. An account that the dump lacks
// gets a herd without users, so that the rule holds once somebody adds them.
func (n *nodeImporter) herdsBelow(s setting) (herds []string) {
	listed := splitAtCommas(strings.ToLower(s.value))
	for _, account := range slices.Sorted(maps.Keys(n.parents)) {
		if slices.ContainsFunc(n.withAncestors(account), func(a string) bool { return slices.Contains(listed, a) }) {
			herds = append(herds, n.herdOf(account))
		}
	}
	for _, account := range listed {
		herd := n.herdOf(account)
		if slices.Contains(herds, herd) {
			continue
		}
		if !slices.Contains(n.cluster.Herds, herd) && !slices.Contains(n.Herds, herd) {
			n.addAccount(setting{s.Place, s.key, account})
			n.reportSkipped(s, "account %s is in no dump, so its herd %s has no users yet", account, herd)
		}
		herds = append(herds, herd)
	}
	return herds
}

// withNewSubAccounts extends a list of herds by the descendants that this import creates.
func (n *nodeImporter) withNewSubAccounts(herds []string) []string {
	for _, account := range slices.Sorted(maps.Keys(n.parents)) {
		isListed := func(ancestor string) bool { return slices.Contains(herds, n.herds[ancestor]) }
		if slices.Contains(n.Herds, n.herdOf(account)) && slices.ContainsFunc(n.withAncestors(account), isListed) {
			herds = append(herds, n.herdOf(account))
		}
	}
	return herds
}

// reportUnusableQOS reports a partition that allows only QOS that nobody has.
func (n *nodeImporter) reportUnusableQOS(p *v1.Partition, s setting) {
	available := []string{"normal"}
	for _, site := range []*v1.Site{n.cluster.Site, n.Site} {
		for _, a := range site.GetAccounts() {
			available = append(available, a.Qos...)
		}
		for _, u := range site.GetUsers() {
			for _, a := range u.Access.GetAssociations() {
				available = append(available, a.Qos...)
			}
		}
	}
	if allowed := p.Rules.AllowQos; len(allowed) > 0 && !slices.ContainsFunc(available, func(q string) bool { return slices.Contains(allowed, q) }) {
		n.reportSkipped(s, "nobody can use partition %s, because no account has one of these QOS; pass the output of `sacctmgr dump`", p.Name)
	}
}
