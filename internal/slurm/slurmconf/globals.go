package slurmconf

import (
	"cmp"
	"strings"

	"google.golang.org/protobuf/proto"

	v1 "github.com/runink/runink/api/runink/v1"
)

const week = 7 * 24 * 60 * 60

// globals returns the settings of slurm.conf that are not about one node or partition.
func (im *importer) globals() (all []setting) {
	for _, e := range im.conf {
		if !e[0].is("NodeName", "NodeSet", "PartitionName") {
			all = append(all, e...)
		}
	}
	return all
}

// global returns the setting that counts, which is the last. It has no key if there is none.
func (im *importer) global(key string) (last setting) {
	for _, s := range im.globals() {
		if s.is(key) {
			last = s
		}
	}
	return last
}

func (im *importer) takeGlobals() {
	// A weight that the file lacks is 0 in Slurm.
	w, changed := &v1.PriorityWeights{MaxAgeSeconds: week, HalfLifeSeconds: week}, setting{}
	weights := map[string]*uint32{"age": &w.Age, "fairshare": &w.FairShare, "jobsize": &w.Size, "partition": &w.Partition, "qos": &w.Qos}
	basic := strings.EqualFold(im.global("PriorityType").value, "priority/basic")
	for _, s := range im.globals() {
		part, isWeight := strings.CutPrefix(strings.ToLower(s.key), "priorityweight")
		switch {
		case s.is("PriorityType") && basic:
			w.Age, changed = 1000, s
			im.took(s, "priority by age alone")
		case s.is("PriorityType") && strings.EqualFold(s.value, "priority/multifactor"):
			changed = s
			im.took(s, "priority by weights")
		case basic && strings.HasPrefix(strings.ToLower(s.key), "priority"):
			im.left(s, "it has no effect with priority/basic")
		case isWeight && weights[part] != nil:
			*weights[part], changed = uint32(im.count(s)), s
			im.took(s, "weight of the priority")
		case s.is("PriorityMaxAge", "PriorityDecayHalfLife") && im.limit(s) == 0:
			im.left(s, "Runink needs a time above 0, and uses 7 days")
		case s.is("PriorityMaxAge"):
			w.MaxAgeSeconds, changed = im.limit(s), s
			im.took(s, "the age that counts in full")
		case s.is("PriorityDecayHalfLife"):
			w.HalfLifeSeconds, changed = im.limit(s), s
			im.took(s, "the half-life of past use")
		case s.is("Licenses"):
			im.takeLicences(s)
		case s.is("DefMemPerCPU", "PreemptMode") && im.hasPartitions():
			if s.is("PreemptMode") && !im.preemptsByPartition() {
				im.left(s, "PreemptType is not preempt/partition_prio")
			} else {
				im.took(s, "the default of the partitions")
			}
		case s.is("PreemptType") && im.preemptsByPartition():
			im.took(s, "partitions of a higher tier preempt")
		case s.is("PreemptType") && strings.EqualFold(s.value, "preempt/qos"):
			im.left(s, "a QOS preempts by its tier; set tiers with `runink qos put`")
		default:
			im.left(s, noSuchSetting)
		}
	}
	if changed.key != "" && !proto.Equal(w, im.cluster.Site.GetPriority()) {
		im.Site.Priority = w
		im.check(changed, w)
	}
}

func (im *importer) preemptsByPartition() bool {
	return strings.EqualFold(im.global("PreemptType").value, "preempt/partition_prio")
}

func (im *importer) takeLicences(s setting) {
	for _, item := range split(s.value) {
		name, count, _ := strings.Cut(strings.Replace(item, "*", ":", 1), ":")
		l := named(&im.Site.Licences, nil, &v1.Licence{Name: name})
		l.Count += im.count(setting{s.Place, s.key, cmp.Or(count, "1")})
		im.check(s, l)
		im.took(s, "%d of licence %s", l.Count, name)
	}
}
