package slurmconf

import (
	"maps"
	"slices"
	"strings"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/slurm/job/plain"
)

// importJobPolicy applies and reports s if it is one of the settings in a JobPolicy.
func (im *importer) importJobPolicy(p *v1.JobPolicy, s setting) bool {
	switch {
	case s.is("PropagateResourceLimits", "PropagateResourceLimitsExcept"):
		p.NodeLimits = im.nodeLimits(s)
		im.reportImported(s, "limits that jobs take from their nodes: %v", p.NodeLimits)
	case s.is("KillOnBadExit"):
		p.KillOnBadExit = im.count(s) != 0
		im.reportImported(s, "default of srun --kill-on-bad-exit")
	case s.is("JobRequeue"):
		p.NoRequeue = im.count(s) == 0
		im.reportImported(s, "default of sbatch --requeue")
	case s.is("PrivateData"):
		im.importPrivateData(p, s)
	default:
		return false
	}
	return true
}

func (im *importer) nodeLimits(s setting) []string {
	all := slices.Sorted(maps.Keys(plain.Limits()))
	listed := split(strings.ToUpper(s.value))
	for _, name := range listed {
		if !slices.Contains(all, name) && !slices.Contains([]string{"ALL", "NONE", "NPROC", "RSS"}, name) {
			im.fail(s.errorf("%.80s: expected ALL, NONE, or names of limits such as MEMLOCK,STACK", s.String()))
		}
	}
	return slices.DeleteFunc(all, func(name string) bool {
		isListed := slices.Contains(listed, name) || slices.Contains(listed, "ALL")
		return isListed == s.is("PropagateResourceLimits")
	})
}

func (im *importer) importPrivateData(p *v1.JobPolicy, s setting) {
	for _, kind := range split(strings.ToLower(s.value)) {
		switch one := (setting{s.Place, s.key, kind}); kind {
		case "jobs":
			p.PrivateJobs = true
			im.reportImported(one, "users see only their own jobs")
		case "usage":
			p.PrivateUsage = true
			im.reportImported(one, "users see only their own fair share and budgets")
		case "cloud", "events", "none":
			im.reportIrrelevant(one, "it hides nothing that Runink shows")
		case "accounts", "users":
			im.reportSkipped(one, "registered users see only their own accounts, but other users of a submit host can list all")
		default:
			im.reportSkipped(one, "all users can see them")
		}
	}
}

// reportVisibility reports that users see fewer jobs than under a Slurm without PrivateData=jobs.
func (im *importer) reportVisibility(file string) {
	if im.hasPartitions() && !slices.Contains(split(strings.ToLower(im.global("PrivateData").value)), "jobs") {
		im.reportSkipped(setting{Place: Place{file, 1}, value: "no PrivateData=jobs"}, "users see the jobs of their own accounts, and not those of all")
	}
}

// reportEnforcement reports a Slurm cluster that accepts jobs which its accounting does not allow. Runink accepts none.
func (im *importer) reportEnforcement(file string) {
	s := im.global("AccountingStorageEnforce")
	hasAny := func(words ...string) bool {
		return slices.ContainsFunc(split(strings.ToLower(s.value)), func(word string) bool { return word == "all" || slices.Contains(words, word) })
	}
	switch {
	case hasAny("2", "limits", "safe") && hasAny("qos"):
		im.reportIrrelevant(s, sameAsRunink)
	case hasAny("1", "2", "associations", "limits", "qos", "safe", "wckeys"):
		im.reportSkipped(s, "Runink also enforces the limits and the allowed QOS of each account and user, so it may refuse more jobs")
	case s.key != "":
		im.reportSkipped(s, needsAccount)
	case im.hasPartitions():
		im.reportSkipped(setting{Place: Place{file, 1}, value: "no AccountingStorageEnforce"}, needsAccount)
	}
}

const needsAccount = "every job needs an account; to admit all users as Slurm does, run `runink herd put HERD` and `runink job-account put HERD --groups '*'`"
