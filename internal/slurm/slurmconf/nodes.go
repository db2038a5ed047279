package slurmconf

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slurm/job"
	"github.com/runink/runink/internal/slurm/job/notation"
	"github.com/runink/runink/internal/topology"
)

// nodeImporter collects the labels for the nodes of slurm.conf.
type nodeImporter struct {
	*importer
	allNodes []string
	joined   map[string]*v1.Node
	labels   map[string]map[string]string // by node
	sets     map[string][]string          // members of each NodeSet, by set name
	gpuTypes map[string][]setting         // by node, the items of its Gres that are GPUs; the value is the type or ""
}

// nodeName returns the name under which a node of Slurm joins. Nodes have the same names as herds.
func nodeName(host string) string { return job.HerdOf(host) }

// expand returns the nodes that s lists, by their names in Runink.
func (n *nodeImporter) expand(s setting) (names []string) {
	for _, item := range notation.SplitList(s.value) {
		if set, ok := n.sets[item]; ok {
			names = append(names, set...)
		} else if strings.EqualFold(item, "all") {
			names = append(names, n.allNodes...)
		} else if hosts, err := notation.ExpandHosts(item); err != nil {
			n.fail(s.errorf("%.80s: %w", s.String(), err))
		} else {
			for _, host := range hosts {
				names = append(names, nodeName(host))
			}
		}
	}
	return names
}

func (n *nodeImporter) importNodes() {
	var missing, renamed []string
	var firstMissing, firstRenamed setting
	for _, e := range n.withDefaults("NodeName") {
		names := n.expand(e[0])
		for _, name := range names {
			if n.labels[name] != nil {
				n.fail(e[0].errorf("node %s is defined twice", name).WithHint("names that differ only in case, dots, underscores or hyphens count as one"))
			}
			n.allNodes, n.labels[name] = append(n.allNodes, name), map[string]string{}
			if n.joined[name] == nil {
				missing, firstMissing = append(missing, name), cmp.Or(firstMissing, e[0])
			}
		}
		n.reportImported(e[0], "labels for these nodes")
		if hosts, err := notation.ExpandHosts(e[0].value); err == nil && !slices.Equal(hosts, names) {
			renamed, firstRenamed = append(renamed, names...), cmp.Or(firstRenamed, e[0])
		}
		for _, s := range e[1:] {
			n.importNodeSetting(s, names)
		}
	}
	if len(renamed) > 0 {
		n.reportSkipped(firstRenamed, "a node's name has only lower-case letters, digits and hyphens, so join these nodes as %s; jobs must use those names", notation.CompressHosts(renamed))
	}
	if len(missing) > 0 {
		n.reportSkipped(setting{firstMissing.Place, "NodeName", notation.CompressHosts(missing)}, "these nodes have not joined; repeat the import after they have, to label them")
	}
}

func (n *nodeImporter) importNodeSetting(s setting, names []string) {
	switch {
	case s.is("Feature", "Features"):
		n.importFeatures(s, names)
	case s.is("Gres"):
		n.importGres(s, names)
	case s.is("Weight"):
		n.label(names, job.WeightLabel, strconv.FormatInt(n.count(s), 10))
		n.reportImported(s, "label %s", job.WeightLabel)
	case s.is("State") && slices.Contains([]string{"down", "drain", "fail", "failing", "future"}, strings.ToLower(s.value)):
		n.reportSkipped(s, "the nodes take jobs once they have joined; use `runink node drain`")
	case s.is("RealMemory") && slices.ContainsFunc(names, func(name string) bool { return n.exceeds(name, s) }):
		n.reportSkipped(s, "the nodes offer more memory to jobs, because they keep at most 1 GiB for the host")
	case s.is("CPUs", "Procs", "Boards", "Sockets", "SocketsPerBoard", "CoresPerSocket", "ThreadsPerCore", "RealMemory", "TmpDisk", "NodeAddr", "NodeHostname",
		"BcastAddr", "Port", "State", "Reason"):
		n.reportIrrelevant(s, "each node reports this itself")
	default:
		n.reportSkipped(s, noSuchSetting)
	}
}

// exceeds reports whether a node has joined with more than the given memory.
func (n *nodeImporter) exceeds(name string, memory setting) bool {
	return n.joined[name].GetCapacity().GetMemory() > n.memory(memory)
}

func (n *nodeImporter) label(names []string, key, value string) {
	for _, name := range names {
		n.labels[name][key] = value
	}
}

func (n *nodeImporter) importFeatures(s setting, names []string) {
	for _, feature := range split(s.value) {
		// Labels that identify a node or mark it as trusted can never be features.
		key, value, hasValue := strings.Cut(feature, "=")
		if !plan.IsFeatureLabel(key) || !job.IsFeature(key) || hasValue && !plan.IsFeatureLabel(value) {
			n.reportSkipped(s, "%q cannot be used as a label, so --constraint cannot select it", feature)
			continue
		}
		n.label(names, key, cmp.Or(value, "true"))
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

// planLabels plans the changes to the labels of the cluster's nodes.
func (n *nodeImporter) planLabels(hasTopology bool) {
	n.NodeLabels = n.labels
	for _, node := range n.cluster.Nodes {
		wanted := n.labels[node.Name]
		req := &v1.LabelNodeRequest{Name: node.Name, Set: maps.Clone(wanted)}
		for _, key := range slices.Sorted(maps.Keys(node.Labels)) {
			hasSelector := func(p *v1.Partition) bool { return p.Selector == key }
			selectsPartition := slices.ContainsFunc(n.Site.Partitions, hasSelector) && !n.hasMoved(hasSelector)
			isFromFiles := selectsPartition || wanted != nil && (job.IsNodeSetting(key) || hasTopology && topology.IsLabel(key))
			if isFromFiles && wanted[key] == "" {
				req.Remove = append(req.Remove, key)
				n.reportSkipped(setting{Place: Place{n.conf[0][0].File, 1}, value: "node " + node.Name}, "it loses the label %s, because the files do not give it that", key)
			}
		}
		maps.DeleteFunc(req.Set, func(key, value string) bool {
			current, has := node.Labels[key]
			return has && (current == value || value == "true") // A feature needs only the key.
		})
		if len(req.Set)+len(req.Remove) > 0 {
			n.Labels = append(n.Labels, req)
		}
	}
}
