package slurmconf

import (
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/slurm/cmdline"
	"github.com/runink/runink/internal/slurm/job"
)

func (im *importer) importQOS() {
	for _, e := range im.dump {
		if !e[0].is("QOS") {
			continue
		}
		q := findOrAdd(&im.Site.Qos, im.cluster.Site.GetQos(), &v1.QOS{Name: strings.ToLower(e[0].value)})
		q.Class, q.MaxTimeSeconds, q.MaxJobsPerUser, q.MaxPerUser, q.MaxTotal = &v1.JobClass{Tier: q.Class.GetTier()}, 0, 0, nil, nil
		im.reportImported(e[0], "QOS %s", q.Name)
		hadRules := q.Rules != nil
		q.Rules = &v1.QOSRules{}
		for _, s := range e[1:] {
			if im.importQOSSetting(q, s) {
				im.reportImported(s, "QOS %s", q.Name)
			}
		}
		if !hadRules && proto.Size(q.Rules) == 0 {
			q.Rules = nil
		}
		im.check(e[0], q)
	}
}

// importQOSSetting applies one setting to q. It returns true if the caller should report the setting as imported,
// and false if the setting is already in the report. Some settings have two names, because `sacctmgr dump` and
// `sacctmgr show qos` spell them differently.
func (im *importer) importQOSSetting(q *v1.QOS, s setting) bool {
	switch {
	case s.is("MaxWall", "MaxWallDurationPerJob", "MaxJobsPU", "MaxJobsPerUser") && isZero(s):
		im.reportZeroLimit(s, "QOS "+q.Name)
		return false
	case s.is("Priority"):
		q.Class.Priority = im.count(s)
	case s.is("GraceTime"):
		q.Class.GraceSeconds = im.seconds(s)
	case s.is("MaxWall", "MaxWallDurationPerJob"):
		q.MaxTimeSeconds = im.limit(s)
	case s.is("MaxJobsPU", "MaxJobsPerUser"):
		q.MaxJobsPerUser = im.count(s)
	case s.is("MaxTRESPU", "MaxTRESPerUser"):
		q.MaxPerUser = im.resources(s)
		return q.MaxPerUser != nil
	case s.is("MaxTRES", "MaxTRESPerJob"):
		q.Rules.MaxPerJob = im.resources(s)
		return q.Rules.MaxPerJob != nil
	case s.is("Flags"):
		im.importQOSFlags(q, s)
		return false
	case s.is("Description", "ID"):
		im.reportIrrelevant(s, "it is only a note")
		return false
	case s.is("UsageFactor") && slices.Contains([]string{"1", "1.0", "1.000000"}, s.value):
		im.reportIrrelevant(s, sameAsRunink)
		return false
	case s.is("GrpTRESMins", "GrpCPUMins"):
		im.importBudget(s, job.QOSBudgetPrefix+q.Name)
		return false
	case s.is("GrpTRES"):
		q.MaxTotal = im.resources(s)
		return q.MaxTotal != nil
	case s.is("PreemptMode") && strings.EqualFold(s.value, "cluster"): // use the mode of the job's partition
	case s.is("PreemptMode"):
		q.Class.Preempt = im.preemption(s, "QOS "+q.Name)
		return false
	case s.is("Preempt"):
		im.reportSkipped(s, "a QOS preempts by its tier; set tiers with `runink qos put`")
		return false
	default:
		im.reportSkipped(s, noSuchSetting)
		return false
	}
	return true
}

func (im *importer) importQOSFlags(q *v1.QOS, s setting) {
	for _, flag := range split(s.value) {
		switch one := (setting{s.Place, s.key, flag}); strings.ToLower(flag) {
		case "overpartqos":
			q.Rules.OverridesPartition = true
			im.reportImported(one, "QOS %s", q.Name)
		case "nodecay":
			im.reportImported(one, "the budget of QOS %s, if it has one", q.Name)
		case "denyonlimit":
			im.reportIrrelevant(one, sameAsRunink)
		default:
			im.reportSkipped(one, noSuchSetting)
		}
	}
}

// resources parses a list such as cpu=64,mem=200G,gres/gpu:a100=2. It returns nil if no item can be imported.
func (im *importer) resources(s setting) (imported *v1.Resources) {
	r := &v1.Resources{Named: map[string]int64{}}
	for _, item := range split(s.value) {
		name, value, _ := strings.Cut(item, "=")
		amount := setting{s.Place, s.key + " " + name, value}
		gres, isGres := strings.CutPrefix(name, "gres/")
		licence, isLicence := strings.CutPrefix(name, "license/")
		switch {
		case value == "0":
			im.reportZeroLimit(amount, "this QOS")
			continue
		case strings.EqualFold(name, "cpu"):
			r.MilliCpu = 1000 * im.count(amount)
		case strings.EqualFold(name, "mem"):
			r.Memory = im.read(amount, cmdline.ParseMemory)
		case isGres:
			r.Named[strings.Replace(gres, ":", "/", 1)] = im.count(amount)
		case isLicence:
			r.Named["licence/"+licence] = im.count(amount)
		default:
			im.reportSkipped(s, "%s: Runink has no such limit", item)
			continue
		}
		imported = r
	}
	if s.value == "" {
		im.reportSkipped(s, "the value is empty")
	}
	return imported
}

// requireQOS adds the named QOS, without limits, unless the files or the cluster already define it. An account can
// refer to an undefined QOS, because Slurm 22.05 does not write QOS definitions to its dump.
func (im *importer) requireQOS(s setting, name string) {
	hasName := func(q *v1.QOS) bool { return q.Name == name }
	if !slices.ContainsFunc(im.Site.Qos, hasName) && !slices.ContainsFunc(im.cluster.Site.GetQos(), hasName) {
		im.check(s, findOrAdd(&im.Site.Qos, nil, &v1.QOS{Name: name}))
		im.reportSkipped(s, "QOS %s is added without limits; to import its limits, also pass the output of `sacctmgr --parsable2 show qos`", name)
	}
}
