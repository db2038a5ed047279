package slurmconf

import (
	"fmt"
	"slices"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/internal/slurm/job"
)

// A leftover is something that the cluster has and the dump lacks. Either Slurm has lost it since an earlier import, or
// an operator has added it here. Only the operator knows which, so the import reports it unless Files.Prune is set.

// reportLeftover reports whether the import removes the leftover.
func (im *importer) reportLeftover(format string, args ...any) bool {
	s := setting{Place: Place{im.dump[0][0].File, 1}, value: fmt.Sprintf(format, args...)}
	if im.prunes {
		im.reportImported(s, "removed, because the dump lacks it")
	} else {
		im.reportSkipped(s, "it stays, although the dump lacks it; --prune removes it")
	}
	return im.prunes
}

// findLeftovers handles users, their herds and budgets. It ignores the herds that a user has through a Unix group.
func (x *userImporter) findLeftovers() {
	for _, recorded := range x.cluster.Site.GetUsers() {
		kept := slicesx.Without(recorded.Herds, func(herd string) bool {
			isInDump := slices.ContainsFunc(x.associations[recorded.Name], func(a *v1.Association) bool { return a.Herd == herd })
			isLeftover := !isInDump && !x.unplanned[recorded.Name] && !slices.Contains(recorded.Directory.GetHerds(), herd)
			return isLeftover && x.reportLeftover("user %s in herd %s", recorded.Name, herd)
		})
		switch {
		case len(kept) == len(recorded.Herds):
		case len(kept)+len(x.associations[recorded.Name]) == 0:
			x.Deletions = append(x.Deletions, &v1.DeleteFromSiteRequest{Kind: "user", Name: recorded.Name})
		default:
			u := findOrAdd(&x.Site.Users, x.cluster.Site.GetUsers(), recorded)
			u.Herds = slices.DeleteFunc(u.Herds, func(herd string) bool { return slices.Contains(recorded.Herds, herd) && !slices.Contains(kept, herd) })
		}
	}
	for _, b := range x.cluster.Site.GetBudgets() {
		herd, _, _ := job.BudgetScope(b.Name)
		isOfAccount := slices.ContainsFunc(x.Site.Accounts, func(a *v1.JobAccount) bool { return a.Name == herd })
		isInDump := slices.ContainsFunc(x.Site.Budgets, func(other *v1.Budget) bool { return other.Name == b.Name })
		if isOfAccount && !isInDump && x.reportLeftover("budget %s", b.Name) {
			x.Deletions = append(x.Deletions, &v1.DeleteFromSiteRequest{Kind: "budget", Name: b.Name})
		}
	}
}
