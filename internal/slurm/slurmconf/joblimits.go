package slurmconf

import (
	"math"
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

// blockingLimit returns the limit of 0 with which an association can run no job, if there is one.
func blockingLimit(limits entry) (setting, bool) {
	for _, key := range []string{"MaxJobs", "MaxSubmitJobs"} {
		if s := limits.get(key); isZero(s) {
			return s, true
		}
	}
	return setting{}, false
}

// importJobLimits sets the limits that all of a user's associations have. The user's other limits are leftovers.
func (im *importer) importJobLimits(u *v1.User, associations []entry) {
	limitOf := func(key string, current, highest int64) int64 {
		sum := im.sumOfLimits(associations, key)
		if sum == 0 && current != 0 && !im.reportLeftover("%s=%d of user %s", key, current, u.Name) {
			return current
		}
		return min(sum, highest)
	}
	running, submitted := limitOf("MaxJobs", u.Limits.GetJobs(), math.MaxInt64), limitOf("MaxSubmitJobs", u.Limits.GetSubmitted(), maxSubmitted)
	if running != 0 || submitted != 0 || u.Limits != nil {
		u.Limits = &v1.UserLimits{Jobs: running, Submitted: submitted, Running: u.Limits.GetRunning()}
	}
}

// sumOfLimits reports one kind of limit, and returns its sum. It returns 0 if an association is unlimited.
func (im *importer) sumOfLimits(associations []entry, key string) (sum int64) {
	var limits []setting
	for _, e := range associations {
		if s := e.get(key); s.key != "" && im.count(s) > 0 {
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
