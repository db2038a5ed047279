package slurm

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/job/notation"
	"github.com/runink/runink/internal/slurm/cmdline"
)

const nodeReady = "ready"

// nodeState is a node's state in the words of sinfo's %t and %T, and of scontrol.
type nodeState struct{ short, long, flags string }

func stateOf(n *v1.JobNode) nodeState {
	use := nodeState{"mix", "mixed", "MIXED"}
	if n.AllocatedCpus == 0 {
		use = nodeState{"idle", "idle", "IDLE"}
	} else if n.AllocatedCpus >= n.Cpus {
		use = nodeState{"alloc", "allocated", "ALLOCATED"}
	}
	switch draining := n.State == "draining" || n.State == "unhealthy" && n.AllocatedCpus > 0; {
	case n.State == nodeReady && n.Maintenance:
		return nodeState{"maint", "maint", use.flags + "+MAINTENANCE+RESERVED"}
	case n.State == nodeReady && n.Reservation != "" && n.AllocatedCpus == 0:
		return nodeState{"resv", "reserved", use.flags + "+RESERVED"}
	case n.State == nodeReady:
		return use
	case draining:
		return nodeState{"drng", "draining", use.flags + "+DRAIN"}
	case n.State == "drained" || n.State == "unhealthy":
		return nodeState{"drain", "drained", use.flags + "+DRAIN"}
	case n.State == "stopping":
		return nodeState{"idle%", "idle%", "IDLE+POWERING_DOWN"}
	case n.State == "asleep":
		return nodeState{"idle~", "idle~", "IDLE+POWERED_DOWN"}
	case n.State == "waking":
		return nodeState{"idle#", "idle#", "IDLE+POWERING_UP"}
	case n.State == "lost":
		return nodeState{"down*", "down*", "DOWN+NOT_RESPONDING"}
	}
	return nodeState{"down", "down", "DOWN"}
}

// nodeReason says why a node takes no jobs.
func nodeReason(n *v1.JobNode) string {
	if n.State == nodeReady {
		return ""
	} else if strings.Contains(stateOf(n).flags, "POWER") {
		return n.Reason
	}
	return cmp.Or(n.Reason, n.State)
}

// nodeFeatures leaves out the label with the node's name, which would keep sinfo from grouping nodes.
func nodeFeatures(n *v1.JobNode) string {
	var labels []string
	for key, value := range n.Labels {
		if key != "node" {
			labels = append(labels, strings.TrimSuffix(key+"="+value, "="))
		}
	}
	slices.Sort(labels)
	return cmp.Or(strings.Join(labels, ","), null)
}

func nodeNames(group *v1.PartitionNodes) string {
	var names []string
	for _, n := range group.Nodes {
		names = append(names, n.Name)
	}
	slices.SortFunc(names, compareNatural)
	return notation.CompressHosts(names)
}

// gresText returns the resources of a node as sinfo prints them, such as fpga:1,gpu:h100:2.
func gresText(named map[string]int64) string {
	typed := cmdline.CountGPUs(named) - named["gpu"]
	shown := map[string]int64{}
	for name, count := range named {
		if (name != "gpu" || count > typed) && !strings.HasPrefix(name, "licence/") {
			shown[name] = count
		}
	}
	if len(shown) == 0 {
		return null
	}
	return strings.ReplaceAll(requestText(shown), "gres:", "")
}

// namedText returns the resources of a node as the end of a TRES list, such as ",gres/gpu=2".
func namedText(named map[string]int64) (text string) {
	for _, name := range slices.Sorted(maps.Keys(named)) {
		if !strings.HasPrefix(name, "licence/") {
			text += "," + resourceName(name) + "=" + decimal(named[name])
		}
	}
	return text
}
