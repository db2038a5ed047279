package slurmconf

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/feature"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slurm/cmdline"
	"github.com/runink/runink/internal/slurm/job"
	"github.com/runink/runink/internal/slurm/job/notation"
	"github.com/runink/runink/internal/topology"
)

// withDefaults returns the entries of one kind. Each entry inherits the settings of the preceding DEFAULT lines,
// unless it overrides them.
func (im *importer) withDefaults(kind string) (all []entry) {
	var defaults, unused entry
	for _, e := range im.conf {
		if !e[0].is(kind) {
			continue
		}
		inherited := slices.DeleteFunc(slices.Clone(defaults), func(d setting) bool {
			return slices.ContainsFunc(e[1:], func(s setting) bool { return s.is(d.key) })
		})
		if strings.EqualFold(e[0].value, "default") {
			defaults, unused = append(inherited, e[1:]...), append(unused, e[1:]...)
			continue
		}
		unused = slices.DeleteFunc(unused, func(s setting) bool { return slices.Contains(inherited, s) })
		all = append(all, slices.Concat(e[:1], inherited, e[1:]))
	}
	for _, s := range unused {
		im.reportSkipped(s, "no later line uses this default")
	}
	return all
}

func (im *importer) hasPartitions() bool {
	return slices.ContainsFunc(im.conf, func(e entry) bool { return e[0].is("PartitionName") })
}

// nodeImporter collects the labels for the nodes of slurm.conf.
type nodeImporter struct {
	*importer
	allNodes []string
	labels   map[string]map[string]string // by node
	sets     map[string][]string          // members of each NodeSet, by set name
}

func (n *nodeImporter) expand(s setting) (names []string) {
	for _, item := range notation.SplitList(s.value) {
		if set, ok := n.sets[item]; ok {
			names = append(names, set...)
		} else if strings.EqualFold(item, "all") {
			names = append(names, n.allNodes...)
		} else if hosts, err := notation.ExpandHosts(item); err != nil {
			n.fail(s.errorf("%.80s: %w", s.String(), err))
		} else {
			names = append(names, hosts...)
		}
	}
	return names
}

func (n *nodeImporter) importNodes() {
	joined := map[string]bool{}
	for _, node := range n.cluster.Nodes {
		joined[node.Name] = true
	}
	for _, e := range n.withDefaults("NodeName") {
		var present, missing []string
		for _, name := range n.expand(e[0]) {
			n.allNodes, n.labels[name] = append(n.allNodes, name), map[string]string{}
			if joined[name] {
				present = append(present, name)
			} else {
				missing = append(missing, name)
			}
		}
		if len(present) > 0 {
			n.reportImported(e[0], "labels for %s", notation.CompressHosts(present))
		}
		if len(missing) > 0 {
			n.reportSkipped(e[0], "the cluster has no node %s; import again after these nodes have joined", notation.CompressHosts(missing))
		}
		for _, s := range e[1:] {
			switch {
			case s.is("Feature", "Features"):
				n.importFeatures(s, append(present, missing...))
			case s.is("CPUs", "Procs", "Boards", "Sockets", "SocketsPerBoard", "CoresPerSocket", "ThreadsPerCore", "RealMemory", "TmpDisk", "Gres", "NodeAddr", "NodeHostname", "State"):
				n.reportSkipped(s, "each node reports this itself")
			default:
				n.reportSkipped(s, noSuchSetting)
			}
		}
	}
}

func (n *nodeImporter) importFeatures(s setting, names []string) {
	for _, feature := range split(s.value) {
		// Labels that identify a node or mark it as trusted can never be features.
		if !plan.IsNodeLabel(feature) || !job.IsFeature(feature) {
			n.reportSkipped(s, "%q cannot be used as a label", feature)
			continue
		}
		for _, name := range names {
			n.labels[name][feature] = "true"
		}
		n.reportImported(s, "label %s", feature)
	}
}

func (n *nodeImporter) importNodeSets() {
	for _, e := range n.withDefaults("NodeSet") {
		var members []string
		for _, s := range e[1:] {
			switch {
			case s.is("Nodes"):
				members = append(members, n.expand(s)...)
			case s.is("Feature"):
				members = append(members, slices.DeleteFunc(slices.Clone(n.allNodes), func(name string) bool { return n.labels[name][s.value] == "" })...)
			default:
				n.reportSkipped(s, noSuchSetting)
				continue
			}
			n.reportImported(s, "nodes of the set %s", e[0].value)
		}
		n.sets[e[0].value] = slices.Compact(slices.Sorted(slices.Values(members)))
		n.reportImported(e[0], "%d nodes for partitions", len(n.sets[e[0].value]))
	}
}

func (im *importer) importPartitions() {
	n := &nodeImporter{importer: im, labels: map[string]map[string]string{}, sets: map[string][]string{}}
	n.importNodes()
	n.importNodeSets()
	hasTopology := n.importTopology()
	for _, e := range im.withDefaults("PartitionName") {
		if slices.ContainsFunc(im.Site.Partitions, func(p *v1.Partition) bool { return p.Name == e[0].value }) {
			im.fail(e[0].errorf("partition %s is defined twice", e[0].value))
		}
		n.importPartition(e)
	}
	for _, node := range im.cluster.Nodes {
		req := &v1.LabelNodeRequest{Name: node.Name, Set: n.labels[node.Name]}
		for _, p := range im.Site.Partitions {
			if _, has := node.Labels[p.Selector]; has && req.Set[p.Selector] == "" {
				req.Remove = append(req.Remove, p.Selector)
			}
		}
		for level, name := range topology.PathOf(node.Labels) {
			if hasTopology && req.Set != nil && name != "" && req.Set[topology.Label(level)] == "" {
				req.Remove = append(req.Remove, topology.Label(level))
			}
		}
		maps.DeleteFunc(req.Set, func(key, value string) bool {
			current, has := node.Labels[key]
			return has && (current == value || !topology.IsLabel(key))
		})
		if len(req.Set)+len(req.Remove) > 0 {
			im.Labels = append(im.Labels, req)
		}
	}
}

func (n *nodeImporter) importPartition(e entry) {
	p := findOrAdd(&n.Site.Partitions, n.cluster.Site.GetPartitions(), &v1.Partition{Name: e[0].value, MemoryPerCpu: 512 << 20, MilliCpu: 1000})
	p.Selector, p.Class = "partition-"+p.Name, &v1.JobClass{Priority: 1, Tier: 1}
	p.IsDefault, p.Down, p.Herds, p.MaxNodes, p.MaxTimeSeconds, p.DefaultTimeSeconds = false, false, nil, 0, 0, 0
	if s := n.global("DefMemPerCPU"); s.key != "" {
		p.MemoryPerCpu = cmp.Or(n.read(s, cmdline.ParseMemory), p.MemoryPerCpu)
	}
	if s := n.global("SlurmdTimeout"); s.key != "" && feature.OutagePolicies.In(n.cluster.StateVersion) {
		const tenYears = 3650 * cmdline.Day // With 0, Slurm never gives up a node.
		p.OutageTimeoutSeconds = cmp.Or(n.count(s), tenYears)
	}
	if s := n.global("PreemptMode"); s.key != "" && n.preemptsByPartition() && !slices.ContainsFunc(e, func(s setting) bool { return s.is("PreemptMode") }) {
		e = append(e, s)
	}
	for _, s := range e[1:] {
		if n.importPartitionSetting(p, s) {
			n.reportImported(s, "partition %s", p.Name)
		}
	}
	n.check(e[0], p)
	if !plan.IsNodeLabel(p.Selector) {
		n.fail(e[0].errorf("%s cannot be used as the label of the partition's nodes", p.Selector).WithHint("give the partition a shorter name that ends with a letter or digit"))
	}
	n.reportImported(e[0], "the nodes with the label %s; jobs without --mem get %d MiB per CPU", p.Selector, p.MemoryPerCpu>>20)
}

// importPartitionSetting applies one setting to p. It returns true if the caller should report the setting as
// imported, and false if the setting is already in the report.
func (n *nodeImporter) importPartitionSetting(p *v1.Partition, s setting) bool {
	unrestricted := strings.EqualFold(s.value, "all") || s.value == ""
	switch {
	case s.is("Nodes"):
		for _, name := range n.expand(s) {
			if n.labels[name] == nil {
				n.fail(s.errorf("node %s is not defined by any NodeName line", name))
				break
			}
			n.labels[name][p.Selector] = "true"
		}
	case s.is("Default"):
		p.IsDefault = n.boolean(s)
	case s.is("MaxTime"):
		p.MaxTimeSeconds = n.limit(s)
	case s.is("DefaultTime") && !strings.EqualFold(s.value, "none"):
		p.DefaultTimeSeconds = n.limit(s)
	case s.is("MaxNodes"):
		p.MaxNodes = int32(n.count(s))
	case s.is("DefMemPerCPU"):
		p.MemoryPerCpu = cmp.Or(n.read(s, cmdline.ParseMemory), p.MemoryPerCpu)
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
		if n.choice(s, "up", "down", "drain", "inactive") != "up" {
			p.Down = true
			n.reportImported(s, "partition %s accepts jobs but does not start them", p.Name)
			return false
		}
	case s.is("AllowAccounts", "AllowGroups", "AllowQos", "AllocNodes") && unrestricted, s.is("RootOnly", "ReqResv") && !n.boolean(s):
	case s.is("AllowAccounts"):
		return n.allowAccounts(p, s)
	case s.is("AllowGroups", "AllowQos", "AllocNodes", "DenyAccounts", "DenyQos", "RootOnly", "ReqResv") && s.value != "":
		n.closePartition(p, s, "Runink can restrict a partition only by a list of accounts")
		return false
	default:
		n.reportSkipped(s, noSuchSetting)
		return false
	}
	return true
}

// closePartition marks a partition as down, so that the import does not open it to more users than before.
func (n *nodeImporter) closePartition(p *v1.Partition, s setting, reason string) {
	p.Down = true
	n.reportSkipped(s, "%s; partition %s is down until you set it up with `runink partition put`", reason, p.Name)
}

// allowAccounts applies AllowAccounts. Like Slurm, it also allows the descendants of the listed accounts.
func (n *nodeImporter) allowAccounts(p *v1.Partition, s setting) bool {
	allowed := split(strings.ToLower(s.value))
	for _, account := range slices.Sorted(maps.Keys(n.parents)) {
		if slices.ContainsFunc(n.withAncestors(account), func(a string) bool { return slices.Contains(allowed, a) }) {
			p.Herds = append(p.Herds, herdOf(account))
		}
	}
	for _, account := range allowed {
		if herd := herdOf(account); !slices.Contains(p.Herds, herd) && slices.Contains(n.cluster.Herds, herd) {
			p.Herds = append(p.Herds, herd)
		} else if !slices.Contains(p.Herds, herd) {
			n.reportSkipped(s, "account %s exists neither in the dump nor in the cluster", account)
		}
	}
	if len(p.Herds) == 0 {
		n.closePartition(p, s, "none of the accounts exists")
	}
	return len(p.Herds) > 0
}
