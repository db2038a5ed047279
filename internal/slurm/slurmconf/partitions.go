package slurmconf

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/job"
	"github.com/runink/runink/internal/job/notation"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slurm/cmdline"
)

// withDefaults returns the entries of a kind. Each has the settings of the DEFAULT lines above it that it does not override.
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
		im.left(s, "no later line uses this default")
	}
	return all
}

func (im *importer) hasPartitions() bool {
	return slices.ContainsFunc(im.conf, func(e entry) bool { return e[0].is("PartitionName") })
}

// nodes collects the labels that the nodes of slurm.conf get.
type nodes struct {
	*importer
	all    []string
	labels map[string]map[string]string // by node
	sets   map[string][]string          // of NodeSet lines
}

func (n *nodes) expand(s setting) (names []string) {
	for _, item := range notation.SplitList(s.value) {
		if set, ok := n.sets[item]; ok {
			names = append(names, set...)
		} else if strings.EqualFold(item, "all") {
			names = append(names, n.all...)
		} else if hosts, err := notation.ExpandHosts(item); err != nil {
			n.fail(s.errorf("%.80s: %w", s.String(), err))
		} else {
			names = append(names, hosts...)
		}
	}
	return names
}

func (n *nodes) takeNodes() {
	joined := map[string]bool{}
	for _, node := range n.cluster.Nodes {
		joined[node.Name] = true
	}
	for _, e := range n.withDefaults("NodeName") {
		var here, missing []string
		for _, name := range n.expand(e[0]) {
			if n.all, n.labels[name] = append(n.all, name), map[string]string{}; joined[name] {
				here = append(here, name)
			} else {
				missing = append(missing, name)
			}
		}
		if len(here) > 0 {
			n.took(e[0], "labels for %s", notation.CompressHosts(here))
		}
		if len(missing) > 0 {
			n.left(e[0], "the cluster has no node %s; import again after they have joined", notation.CompressHosts(missing))
		}
		for _, s := range e[1:] {
			switch {
			case s.is("Feature", "Features"):
				n.takeFeatures(s, append(here, missing...))
			case s.is("CPUs", "Procs", "Boards", "Sockets", "SocketsPerBoard", "CoresPerSocket", "ThreadsPerCore", "RealMemory", "TmpDisk", "Gres", "NodeAddr", "NodeHostname", "State"):
				n.left(s, "each node reports this itself")
			default:
				n.left(s, noSuchSetting)
			}
		}
	}
}

func (n *nodes) takeFeatures(s setting, names []string) {
	for _, feature := range split(s.value) {
		// The labels by which nodes are named and trusted are never features.
		if !plan.IsNodeLabel(feature) || !job.IsFeature(feature) {
			n.left(s, "%q cannot be a label", feature)
			continue
		}
		for _, name := range names {
			n.labels[name][feature] = "true"
		}
		n.took(s, "label %s", feature)
	}
}

func (n *nodes) takeSets() {
	for _, e := range n.withDefaults("NodeSet") {
		var members []string
		for _, s := range e[1:] {
			switch {
			case s.is("Nodes"):
				members = append(members, n.expand(s)...)
			case s.is("Feature"):
				members = append(members, slices.DeleteFunc(slices.Clone(n.all), func(name string) bool { return n.labels[name][s.value] == "" })...)
			default:
				n.left(s, noSuchSetting)
				continue
			}
			n.took(s, "nodes of the set %s", e[0].value)
		}
		n.sets[e[0].value] = slices.Compact(slices.Sorted(slices.Values(members)))
		n.took(e[0], "%d nodes for partitions", len(n.sets[e[0].value]))
	}
}

func (im *importer) takePartitions() {
	n := &nodes{importer: im, labels: map[string]map[string]string{}, sets: map[string][]string{}}
	n.takeNodes()
	n.takeSets()
	for _, e := range im.withDefaults("PartitionName") {
		if slices.ContainsFunc(im.Site.Partitions, func(p *v1.Partition) bool { return p.Name == e[0].value }) {
			im.fail(e[0].errorf("partition %s is defined twice", e[0].value))
		}
		n.takePartition(e)
	}
	for _, node := range im.cluster.Nodes {
		req := &v1.LabelNodeRequest{Name: node.Name, Set: n.labels[node.Name]}
		for _, p := range im.Site.Partitions {
			if _, has := node.Labels[p.Selector]; has && req.Set[p.Selector] == "" {
				req.Remove = append(req.Remove, p.Selector)
			}
		}
		maps.DeleteFunc(req.Set, func(key, _ string) bool { _, has := node.Labels[key]; return has })
		if len(req.Set)+len(req.Remove) > 0 {
			im.Labels = append(im.Labels, req)
		}
	}
}

func (n *nodes) takePartition(e entry) {
	p := named(&n.Site.Partitions, n.cluster.Site.GetPartitions(), &v1.Partition{Name: e[0].value, MemoryPerCpu: 512 << 20, MilliCpu: 1000})
	p.Selector, p.Class = "partition-"+p.Name, &v1.JobClass{Priority: 1, Tier: 1}
	p.IsDefault, p.Down, p.Herds, p.MaxNodes, p.MaxTimeSeconds, p.DefaultTimeSeconds = false, false, nil, 0, 0, 0
	if s := n.global("DefMemPerCPU"); s.key != "" {
		p.MemoryPerCpu = cmp.Or(n.read(s, cmdline.ParseMemory), p.MemoryPerCpu)
	}
	if s := n.global("PreemptMode"); s.key != "" && n.preemptsByPartition() && !slices.ContainsFunc(e, func(s setting) bool { return s.is("PreemptMode") }) {
		e = append(e, s)
	}
	for _, s := range e[1:] {
		if n.takePartitionSetting(p, s) {
			n.took(s, "partition %s", p.Name)
		}
	}
	if n.check(e[0], p); !plan.IsNodeLabel(p.Selector) {
		n.fail(e[0].errorf("%s cannot be the label of the partition's nodes", p.Selector).WithHint("give it a shorter name that ends with a letter or digit"))
	}
	n.took(e[0], "the nodes with the label %s; jobs without --mem get %d MiB for each CPU", p.Selector, p.MemoryPerCpu>>20)
}

// takePartitionSetting returns false if it has reported the setting itself.
func (n *nodes) takePartitionSetting(p *v1.Partition, s setting) bool {
	everybody := strings.EqualFold(s.value, "all") || s.value == ""
	switch {
	case s.is("Nodes"):
		for _, name := range n.expand(s) {
			if n.labels[name] == nil {
				n.fail(s.errorf("no NodeName line has the node %s", name))
				break
			}
			n.labels[name][p.Selector] = "true"
		}
	case s.is("Default"):
		p.IsDefault = n.yes(s)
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
			n.took(s, "partition %s accepts jobs and does not start them", p.Name)
			return false
		}
	case s.is("AllowAccounts", "AllowGroups", "AllowQos", "AllocNodes") && everybody, s.is("RootOnly", "ReqResv") && !n.yes(s):
	case s.is("AllowAccounts"):
		return n.allowAccounts(p, s)
	case s.is("AllowGroups", "AllowQos", "AllocNodes", "DenyAccounts", "DenyQos", "RootOnly", "ReqResv") && s.value != "":
		n.closePartition(p, s, "Runink restricts a partition only by a list of accounts")
		return false
	default:
		n.left(s, noSuchSetting)
		return false
	}
	return true
}

// closePartition keeps a partition from being open to more users than it was.
func (n *nodes) closePartition(p *v1.Partition, s setting, why string) {
	p.Down = true
	n.left(s, "%s; partition %s is down until you set it up with `runink partition put`", why, p.Name)
}

// allowAccounts includes the accounts below those that are named, as Slurm does.
func (n *nodes) allowAccounts(p *v1.Partition, s setting) bool {
	allowed := split(strings.ToLower(s.value))
	for _, account := range slices.Sorted(maps.Keys(n.parents)) {
		if slices.ContainsFunc(n.lineage(account), func(a string) bool { return slices.Contains(allowed, a) }) {
			p.Herds = append(p.Herds, herdOf(account))
		}
	}
	for _, account := range allowed {
		if herd := herdOf(account); !slices.Contains(p.Herds, herd) && slices.Contains(n.cluster.Herds, herd) {
			p.Herds = append(p.Herds, herd)
		} else if !slices.Contains(p.Herds, herd) {
			n.left(s, "neither the dump nor the cluster has the account %s", account)
		}
	}
	if len(p.Herds) == 0 {
		n.closePartition(p, s, "none of the accounts exists")
	}
	return len(p.Herds) > 0
}
