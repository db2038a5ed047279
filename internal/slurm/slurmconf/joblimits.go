package slurmconf

import (
	"cmp"
	"slices"

	v1 "github.com/runink/runink/api/runink/v1"
)

// In Slurm, each association limits its own jobs. Runink limits all jobs of a user, so the user gets the sum.

// maxSubmitted is the highest value of UserLimits.submitted.
const maxSubmitted = 100_000

func isJobLimit(s setting) bool { return s.is("MaxJobs", "MaxSubmitJobs") }

// inheritJobLimits returns the limits of e after those of its parent, so that entry.get finds the effective one.
func inheritJobLimits(parent, e entry) entry {
	return slices.DeleteFunc(slices.Concat(parent, e[1:]), func(s setting) bool { return !isJobLimit(s) })
}

// importJobLimits sets the limits that all of a user's associations have. The user keeps the others.
func (im *importer) importJobLimits(u *v1.User, associations []entry) {
	running := im.sumOfLimits(u, associations, "MaxJobs")
	submitted := min(im.sumOfLimits(u, associations, "MaxSubmitJobs"), maxSubmitted)
	if running == 0 && submitted == 0 {
		return
	}
	u.Limits = cmp.Or(u.Limits, &v1.UserLimits{})
	u.Limits.Jobs, u.Limits.Submitted = cmp.Or(running, u.Limits.Jobs), cmp.Or(submitted, u.Limits.Submitted)
}

// sumOfLimits reports one kind of limit, and returns its sum. It returns 0 if an association is unlimited.
func (im *importer) sumOfLimits(u *v1.User, associations []entry, key string) (sum int64) {
	var limits []setting
	for _, e := range associations {
		if s := e.get(key); isZero(s) {
			im.reportZeroLimit(s, "user "+u.Name)
		} else if s.key != "" && im.count(s) > 0 {
			limits, sum = append(limits, s), sum+im.count(s)
		}
	}
	for _, s := range limits {
		switch {
		case len(limits) < len(associations):
			im.reportSkipped(s, "a user with another association that lacks this limit gets none, because it would apply to all of the user's jobs")
		case len(limits) > 1:
			im.reportSkipped(s, "a user with several associations gets the sum of their limits, for all jobs together")
		default:
			im.reportImported(s, "limit for all jobs of the user")
		}
	}
	if len(limits) < len(associations) {
		return 0
	}
	return sum
}
