package slurmconf

import (
	"cmp"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slurm/cmdline"
)

// defaultMemoryPerCPU applies if neither the files nor the cluster have a default.
const defaultMemoryPerCPU = 512 << 20

func (im *importer) hasPartitions() bool {
	return slices.ContainsFunc(im.conf, func(e entry) bool { return e[0].is("PartitionName") })
}

// isPartitionDefault reports whether a global setting applies to each partition that does not override it.
func isPartitionDefault(s setting) bool {
	return s.is("DefMemPerCPU", "DefMemPerNode", "DefMemPerGPU", "MaxMemPerCPU", "MaxMemPerNode", "DefCpuPerGPU", "PreemptMode") ||
		s.is("SelectType") && strings.EqualFold(s.value, "select/linear")
}

func (im *importer) importPartitions() {
	n := &nodeImporter{importer: im, labels: map[string]map[string]string{}, sets: map[string][]string{}, gpuTypes: map[string][]setting{}}
	n.joined = map[string]*v1.Node{}
	for _, node := range im.cluster.Nodes {
		n.joined[node.Name] = node
	}
	n.importNodes()
	n.importGPUTypes()
	n.importNodeSets()
	hasTopology := n.importTopology()
	defined := map[string]bool{}
	for _, e := range im.withDefaults("PartitionName") {
		if defined[e[0].value] {
			im.fail(e[0].errorf("partition %s is defined twice", e[0].value))
		}
		defined[e[0].value] = true
		if im.hasMoved(func(p *v1.Partition) bool { return p.Name == e[0].value }) {
			n.importMovedPartition(e)
		} else {
			n.importPartition(e)
		}
	}
	n.planLabels(hasTopology)
}

// forwards reports whether Slurm still runs some partitions.
func (im *importer) forwards() bool { return im.cluster.Site.GetSlurm().GetForwardTo() != "" }

// hasMoved reports whether Runink runs a matching partition beside Slurm.
func (im *importer) hasMoved(matches func(*v1.Partition) bool) bool {
	return im.forwards() && slices.ContainsFunc(im.cluster.Site.GetPartitions(), func(p *v1.Partition) bool { return !p.Forward && matches(p) })
}

func selectorOf(partition string) string { return "partition-" + partition }

// importMovedPartition only adds nodes and new sub-accounts to a partition. Slurm's settings no longer describe it: they
// drain and hide what is left of it there.
func (n *nodeImporter) importMovedPartition(e entry) {
	n.reportSkipped(e[0], "it has moved, so it keeps its settings and only gains nodes and sub-accounts; change it with `runink partition set`")
	p := findOrAdd(&n.Site.Partitions, n.cluster.Site.GetPartitions(), &v1.Partition{Name: e[0].value})
	p.Herds = n.withNewSubAccounts(p.Herds)
	if p.Rules != nil {
		p.Rules.DenyHerds = n.withNewSubAccounts(p.Rules.DenyHerds)
	}
	for _, s := range e[1:] {
		if s.is("Nodes") {
			n.addNodes(s, selectorOf(e[0].value))
			n.reportImported(s, "partition %s", e[0].value)
		} else {
			n.reportIrrelevant(s, "the partition has moved")
		}
	}
}

func (n *nodeImporter) addNodes(s setting, selector string) {
	for _, name := range n.expand(s) {
		if n.labels[name] == nil {
			n.fail(s.errorf("node %s is not defined by any NodeName line", name))
			return
		}
		n.labels[name][selector] = "true"
	}
}

// makeDefault makes p the default partition, unless the default has moved. As in Slurm, the last one counts.
func (n *nodeImporter) makeDefault(p *v1.Partition, s setting) bool {
	if n.hasMoved(func(other *v1.Partition) bool { return other.IsDefault && other.Selector == selectorOf(other.Name) }) {
		n.reportSkipped(s, "the default partition has moved; change the default with `runink partition set --default`")
		return false
	}
	for _, other := range n.Site.Partitions {
		other.IsDefault = other == p
	}
	return true
}

// importPartition replaces the settings that Slurm has. An existing partition keeps all others.
func (n *nodeImporter) importPartition(e entry) {
	// While Slurm still runs, a new partition must not take its jobs before it has nodes.
	fresh := &v1.Partition{Name: e[0].value, MemoryPerCpu: defaultMemoryPerCPU, MilliCpu: 1000, Forward: n.forwards()}
	p := findOrAdd(&n.Site.Partitions, n.cluster.Site.GetPartitions(), fresh)
	hadRules := p.Rules != nil
	p.Selector, p.Class, p.Rules = selectorOf(p.Name), &v1.JobClass{Priority: 1, Tier: 1}, &v1.PartitionRules{}
	p.IsDefault, p.Down, p.Herds, p.MaxNodes, p.MaxTimeSeconds, p.DefaultTimeSeconds = false, false, nil, 0, 0, 0
	if s := n.global("SlurmdTimeout"); s.key != "" {
		const tenYears = 3650 * cmdline.Day // With 0, Slurm never gives up a node.
		p.OutageTimeoutSeconds = cmp.Or(n.count(s), tenYears)
	}
	settings := append(n.globalsFor(e), e[1:]...)
	for _, s := range settings {
		if n.importPartitionSetting(p, settings, s) {
			n.reportImported(s, "partition %s", p.Name)
		}
	}
	if !slices.ContainsFunc(settings, func(s setting) bool { return s.is("DefMemPerCPU", "DefMemPerNode") && n.memory(s) > 0 }) {
		n.reportSkipped(e[0], "jobs without --mem get %d MiB per CPU, instead of all memory of their nodes", p.MemoryPerCpu>>20)
	}
	n.reportUnusableQOS(p, settings.get("AllowQos"))
	if !hadRules && proto.Size(p.Rules) == 0 {
		p.Rules = nil
	}
	n.checkPartition(e[0], p)
	if p.Forward {
		n.reportImported(e[0], "the nodes with the label %s; its jobs go to Slurm until `runink partition set %s --forward=false`", p.Selector, p.Name)
	} else {
		n.reportImported(e[0], "the nodes with the label %s", p.Selector)
	}
}

func (n *nodeImporter) checkPartition(name setting, p *v1.Partition) {
	n.check(name, p)
	if !plan.IsNodeLabel(p.Selector) {
		n.fail(name.errorf("%s cannot be used as the label of the partition's nodes", p.Selector).WithHint("give the partition a shorter name that ends with a letter or digit"))
	}
	if p.MaxNodes > 0 && p.Rules.GetMinNodes() > p.MaxNodes {
		n.fail(name.errorf("MinNodes of partition %s exceeds its MaxNodes", p.Name))
	}
	if p.MaxTimeSeconds > 0 && p.DefaultTimeSeconds > p.MaxTimeSeconds { // Slurm ignores such a default.
		p.DefaultTimeSeconds = 0
	}
}

// globalsFor returns the global settings that apply to a partition. A limit per CPU overrides one per node, and the
// other way round.
func (n *nodeImporter) globalsFor(e entry) entry {
	family := func(s setting) string {
		return strings.NewReplacer("mempercpu", "mem", "mempernode", "mem").Replace(strings.ToLower(s.key))
	}
	return slices.DeleteFunc(n.globals(), func(global setting) bool {
		isOverridden := slices.ContainsFunc(e[1:], func(s setting) bool { return family(s) == family(global) })
		return !isPartitionDefault(global) || isOverridden || global.is("PreemptMode") && !n.preemptsByPartition()
	})
}

// importPartitionSetting applies one of a partition's settings to p. It returns true if the caller should report the
// setting as imported, and false if the setting is already in the report.
func (n *nodeImporter) importPartitionSetting(p *v1.Partition, all entry, s setting) bool {
	switch {
	case s.is("Nodes"):
		n.addNodes(s, p.Selector)
	case s.is("Default") && n.boolean(s):
		return n.makeDefault(p, s)
	case s.is("Default"):
		p.IsDefault = false
	case s.is("MaxTime", "MaxNodes") && isZero(s):
		n.reportZeroLimit(s, "partition "+p.Name)
		return false
	case s.is("MaxTime"):
		p.MaxTimeSeconds = n.limit(s)
	case s.is("DefaultTime") && !strings.EqualFold(s.value, "none"):
		p.DefaultTimeSeconds = n.limit(s)
	case s.is("MaxNodes"):
		p.MaxNodes = int32(n.count(s))
	case s.is("Priority"):
		p.Class.Tier, p.Class.Priority = n.count(s), n.count(s)
	case s.is("PriorityTier"):
		p.Class.Tier = n.count(s)
	case s.is("PriorityJobFactor"):
		p.Class.Priority = n.count(s)
	case s.is("GraceTime"):
		p.Class.GraceSeconds = n.seconds(s)
	case s.is("PreemptMode") && n.preemptsByPartition():
		p.Class.Preempt = n.preemption(s, "partition "+p.Name)
		return false
	case s.is("State"):
		state := n.choice(s, "up", "down", "drain", "inactive")
		p.Down, p.Rules.Closed = state == "down" || state == "inactive", state == "drain" || state == "inactive"
	case s.is("OverSubscribe", "Shared"):
		return n.importOverSubscribe(p, s)
	case n.importSize(p, s), n.importAccess(p, all, s):
	default:
		n.reportUnimported(s)
		return false
	}
	return true
}

// importSize applies s and returns true if it is a default or a limit for the size of jobs.
func (n *nodeImporter) importSize(p *v1.Partition, s setting) bool {
	switch rules := p.Rules; {
	case s.is("DefMemPerCPU"):
		p.MemoryPerCpu = cmp.Or(n.memory(s), p.MemoryPerCpu)
	case s.is("DefMemPerNode"):
		rules.MemoryPerNode = n.memory(s)
	case s.is("DefMemPerGPU"):
		rules.MemoryPerGpu = n.memory(s)
	case s.is("MaxMemPerNode"):
		rules.MaxMemoryPerNode = n.memory(s)
	case s.is("MaxMemPerCPU"):
		rules.MaxMemoryPerCpu = n.memory(s)
	case s.is("DefCpuPerGPU"):
		rules.CpusPerGpu = int32(n.count(s))
	case s.is("MinNodes"):
		if rules.MinNodes = int32(n.count(s)); rules.MinNodes == 1 {
			rules.MinNodes = 0
		}
	case s.is("SelectType"): // select/linear
		rules.Exclusive = true
	default:
		return false
	}
	return true
}

func (n *nodeImporter) importOverSubscribe(p *v1.Partition, s setting) bool {
	word, jobs, _ := strings.Cut(s.value, ":")
	switch mode := n.choice(setting{s.Place, s.key, word}, "no", "exclusive", "yes", "force"); {
	case mode == "exclusive":
		p.Rules.Exclusive = true
		return true
	case mode == "no" || jobs == "1":
		n.reportIrrelevant(s, sameAsRunink)
	default:
		n.reportSkipped(s, "jobs do not share CPUs; use `runink partition set --cpu-share` to run more of them")
	}
	return false
}
