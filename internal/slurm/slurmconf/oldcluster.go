package slurmconf

import (
	"cmp"
	"maps"
	"slices"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/feature"
	"github.com/runink/runink/internal/plan"
)

// fitStateVersion removes from the plan what a cluster without feature.SlurmSites cannot store. Nobody gains access
// by that: a restricted partition is down, and a user lacks the herds that are restricted to some partitions.
func (im *importer) fitStateVersion(f Files) {
	if feature.SlurmSites.In(im.cluster.StateVersion) {
		return
	}
	s := im.Site
	source := setting{Place: Place{cmp.Or(append([]string{f.Conf}, f.Dumps...)...), 1}, value: "state version"}
	im.reportSkipped(source, "partition rules, Slurm's names, weights, job defaults and past usage are left out; upgrade all control nodes, and import again")
	for _, p := range s.Partitions {
		r := p.Rules
		if len(r.GetAllowGroups())+len(r.GetDenyHerds())+len(r.GetAllowQos())+len(r.GetDenyQos())+len(r.GetSubmitHosts()) > 0 || r.GetRootOnly() || r.GetRequiresReservation() || r.GetClosed() {
			p.Down = true
			im.reportSkipped(source, "partition %s is down, because its restrictions cannot be enforced", p.Name)
		}
		p.Rules = nil
	}
	for _, u := range s.Users {
		u.Herds = slices.DeleteFunc(u.Herds, func(herd string) bool {
			all := slices.DeleteFunc(slices.Clone(u.Access.GetAssociations()), func(a *v1.Association) bool { return a.Herd != herd })
			return len(all) > 0 && !slices.ContainsFunc(all, func(a *v1.Association) bool { return a.Partition == "" })
		})
		u.Access, u.Directory = nil, nil
	}
	s.Users = slices.DeleteFunc(s.Users, func(u *v1.User) bool { return len(u.Herds) == 0 })
	for _, a := range s.Accounts {
		a.Names = nil
	}
	for _, q := range s.Qos {
		q.Rules = nil
	}
	for _, req := range im.Labels {
		maps.DeleteFunc(req.Set, func(key, value string) bool { return !plan.IsNodeLabel(key) || !plan.IsNodeLabel(value) })
	}
	if !feature.UserSettings.In(im.cluster.StateVersion) {
		s.Groups = nil
	}
	s.Slurm, im.Usage = nil, nil
}
