package slurmconf

import (
	"cmp"
	"strings"

	"google.golang.org/protobuf/proto"

	v1 "github.com/runink/runink/api/runink/v1"
)

const week = 7 * 24 * 60 * 60

// globals returns the settings of slurm.conf that are not specific to a node or partition.
func (im *importer) globals() (all entry) {
	for _, e := range im.conf {
		if !e[0].is("NodeName", "NodeSet", "PartitionName", "SwitchName") {
			all = append(all, e...)
		}
	}
	return all
}

// global is like entry.get, for the globals.
func (im *importer) global(key string) setting { return im.globals().get(key) }

func (im *importer) importGlobals(file string) {
	if file == "" {
		return
	}
	policy := &v1.JobPolicy{}
	// In Slurm, a weight that is not set in the file is 0.
	w, lastPrioritySetting := &v1.PriorityWeights{MaxAgeSeconds: week, HalfLifeSeconds: week}, setting{}
	weights := map[string]*uint32{"age": &w.Age, "fairshare": &w.FairShare, "jobsize": &w.Size, "partition": &w.Partition, "qos": &w.Qos}
	basic := strings.EqualFold(im.global("PriorityType").value, "priority/basic")
	for _, s := range im.globals() {
		part, isWeight := strings.CutPrefix(strings.ToLower(s.key), "priorityweight")
		switch {
		case s.is("AccountingStorageEnforce"): // see reportEnforcement
		case s.is("PriorityType") && basic:
			w.Age, lastPrioritySetting = 1000, s
			im.reportImported(s, "priority by age only")
		case s.is("PriorityType") && strings.EqualFold(s.value, "priority/multifactor"):
			lastPrioritySetting = s
			im.reportImported(s, "priority by weights")
		case basic && strings.HasPrefix(strings.ToLower(s.key), "priority"):
			im.reportIrrelevant(s, "has no effect with priority/basic")
		case isWeight && weights[part] != nil:
			*weights[part], lastPrioritySetting = uint32(im.count(s)), s
			im.reportImported(s, "priority weight")
		case s.is("PriorityMaxAge", "PriorityDecayHalfLife") && im.limit(s) == 0:
			im.reportSkipped(s, "Runink requires a duration above 0, and uses 7 days")
		case s.is("PriorityMaxAge"):
			w.MaxAgeSeconds, lastPrioritySetting = im.limit(s), s
			im.reportImported(s, "age at which the age factor reaches its maximum")
		case s.is("PriorityDecayHalfLife"):
			w.HalfLifeSeconds, lastPrioritySetting = im.limit(s), s
			im.reportImported(s, "half-life of past usage")
		case s.is("TopologyPlugin") && im.hasTreeTopology(): // readTopology has reported it
		case s.is("TopologyPlugin"):
			im.reportSkipped(s, "Runink imports only topology/tree")
		case s.is("PriorityUsageResetPeriod") && len(im.Site.Budgets) > 0:
			im.reportImported(s, "period of the budgets; fair share is not reset")
		case s.is("SchedulerParameters") && strings.Contains(strings.ToLower(s.value), "max_switch_wait"):
			im.reportSkipped(s, "%s; instead of max_switch_wait, each job sets its wait with --switches=COUNT@TIME", noSuchSetting)
		case s.is("SlurmdTimeout") && im.hasPartitions() && s.value == "0":
			im.reportImported(s, "the jobs of a lost node are requeued only by `runink node drain --down`")
		case s.is("SlurmdTimeout") && im.hasPartitions():
			im.reportImported(s, "outage timeout of the partitions")
		case s.is("Licenses"):
			im.importLicences(s)
		case s.is("PreemptMode") && strings.EqualFold(s.value, "off"):
			im.reportIrrelevant(s, sameAsRunink)
		case isPartitionDefault(s) && im.hasPartitions():
			if s.is("PreemptMode") && !im.preemptsByPartition() {
				im.reportSkipped(s, "PreemptType is not preempt/partition_prio")
			} else {
				im.reportImported(s, "default for the partitions")
			}
		case s.is("PreemptType") && im.preemptsByPartition():
			im.reportImported(s, "partitions of a higher tier preempt lower ones")
		case s.is("PreemptType") && strings.EqualFold(s.value, "preempt/qos"):
			im.reportSkipped(s, "a QOS preempts by its tier; set tiers with `runink qos put`")
		case im.importJobPolicy(policy, s):
		default:
			im.reportUnimported(s)
		}
	}
	im.reportEnforcement(file)
	im.reportVisibility(file)
	if existing := im.cluster.Site.GetSlurm(); !proto.Equal(policy, cmp.Or(existing.GetJobs(), &v1.JobPolicy{})) {
		im.Site.Slurm = proto.CloneOf(cmp.Or(existing, &v1.SlurmSettings{}))
		im.Site.Slurm.Jobs = policy
	}
	if lastPrioritySetting.key != "" && !proto.Equal(w, im.cluster.Site.GetPriority()) {
		im.Site.Priority = w
		im.check(lastPrioritySetting, w)
	}
}

func (im *importer) preemptsByPartition() bool {
	return strings.EqualFold(im.global("PreemptType").value, "preempt/partition_prio")
}

func (im *importer) importLicences(s setting) {
	for _, item := range split(s.value) {
		name, count, _ := strings.Cut(strings.Replace(item, "*", ":", 1), ":")
		l := findOrAdd(&im.Site.Licences, nil, &v1.Licence{Name: name})
		l.Count += im.count(setting{s.Place, s.key, cmp.Or(count, "1")})
		im.check(s, l)
		im.reportImported(s, "%d of licence %s", l.Count, name)
		if im.forwards() {
			im.reportSkipped(s, "Slurm and Runink each hand out all of them; divide them with `runink licence set`, also after each import")
		}
	}
}
