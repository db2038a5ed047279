package slurm

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/slurm/cmdline"
	"github.com/runink/runink/internal/slurm/job"
	"github.com/runink/runink/internal/slurm/job/notation"
)

const nodeReady = "ready"

// nodeState is a node's state as printed by sinfo's %t, by sinfo's %T, and by scontrol.
type nodeState struct{ short, long, flags string }

// isBusy reports whether anything is allocated on a node. A suspended job has no CPUs, but keeps its memory and GPUs.
func isBusy(n *v1.JobNode) bool { return n.AllocatedCpus > 0 || n.AllocatedMemory > 0 }

func stateOf(n *v1.JobNode) nodeState {
	usageState := nodeState{"mix", "mixed", "MIXED"}
	busy := isBusy(n)
	if !busy {
		usageState = nodeState{"idle", "idle", "IDLE"}
	} else if n.AllocatedCpus >= n.Cpus {
		usageState = nodeState{"alloc", "allocated", "ALLOCATED"}
	}
	switch draining := n.State == "draining" || n.State == "unhealthy" && busy; {
	case n.State == nodeReady && n.Maintenance:
		return nodeState{"maint", "maint", usageState.flags + "+MAINTENANCE+RESERVED"}
	case n.State == nodeReady && n.Reservation != "" && !busy:
		return nodeState{"resv", "reserved", usageState.flags + "+RESERVED"}
	case n.State == nodeReady:
		return usageState
	case draining:
		return nodeState{"drng", "draining", usageState.flags + "+DRAIN"}
	case n.State == "drained" || n.State == "unhealthy":
		return nodeState{"drain", "drained", usageState.flags + "+DRAIN"}
	case n.State == "stopping":
		return nodeState{"idle%", "idle%", "IDLE+POWERING_DOWN"}
	case n.State == "asleep":
		return nodeState{"idle~", "idle~", "IDLE+POWERED_DOWN"}
	case n.State == "waking":
		return nodeState{"idle#", "idle#", "IDLE+POWERING_UP"}
	case n.State == "lost" && busy: // Its jobs have not reached their outage timeout.
		return nodeState{usageState.short + "*", usageState.long + "*", usageState.flags + "+NOT_RESPONDING"}
	case n.State == "lost":
		return nodeState{"down*", "down*", "DOWN+NOT_RESPONDING"}
	}
	return nodeState{"down", "down", "DOWN"}
}

// nodeReason returns why a node does not accept jobs.
func nodeReason(n *v1.JobNode) string {
	if n.State == nodeReady {
		return ""
	} else if strings.Contains(stateOf(n).flags, "POWER") {
		return n.Reason
	}
	return cmp.Or(n.Reason, n.State)
}

// nodeWeight returns the weight by which jobs choose among nodes.
func nodeWeight(n *v1.JobNode) int64 {
	if weight, err := strconv.ParseInt(n.Labels[job.WeightLabel], 10, 64); err == nil {
		return weight
	}
	return 1
}

// nodeFeatures formats a node's labels in the syntax of --constraint. A label whose value is "true" or empty appears
// as just its name.
func nodeFeatures(n *v1.JobNode) string {
	var labels []string
	for key, value := range n.Labels {
		switch {
		case !job.IsFeature(key):
		case value == "" || value == "true":
			labels = append(labels, key)
		default:
			labels = append(labels, key+"="+value)
		}
	}
	slices.Sort(labels)
	return cmp.Or(strings.Join(labels, ","), null)
}

func loadText(nodes ...*v1.JobNode) string {
	return reportedRange(nodes, "%.2f", (*v1.NodeLoad).GetLoad)
}

func freeMemoryText(nodes ...*v1.JobNode) string {
	return reportedRange(nodes, "%.0f", func(l *v1.NodeLoad) float64 { return float64(l.FreeMemory >> 20) })
}

// reportedRange formats the lowest and highest value among the nodes that have reported their load.
func reportedRange(nodes []*v1.JobNode, format string, value func(*v1.NodeLoad) float64) string {
	var values []float64
	for _, n := range nodes {
		if n.Load != nil {
			values = append(values, value(n.Load))
		}
	}
	if len(values) == 0 {
		return notAvailable
	}
	return strings.Join(slices.Compact([]string{fmt.Sprintf(format, slices.Min(values)), fmt.Sprintf(format, slices.Max(values))}), "-")
}

func nodeNames(group *v1.PartitionNodes) string {
	var names []string
	for _, n := range group.Nodes {
		names = append(names, n.Name)
	}
	slices.SortFunc(names, compareNatural)
	return notation.CompressHosts(names)
}

// gresText formats a node's resources as sinfo prints them, such as fpga:1,gpu:h100:2.
func gresText(named map[string]int64) string { return gresCounts(named, job.Disjoint(named)) }

// gresNames formats generic resources as sinfo does, but returns "" if there are none.
func gresNames(named map[string]int64) string { return strings.TrimPrefix(gresText(named), null) }

// usedGresText formats how much of each named resource of a node is allocated. An unused resource is listed with a
// count of 0.
func usedGresText(n *v1.JobNode) string { return gresCounts(n.Named, usedNamed(n)) }

func usedNamed(n *v1.JobNode) map[string]int64 {
	used := map[string]int64{}
	maps.Copy(used, n.AllocatedNamed)
	// A job that requests no GPU type is counted only under "gpu". If the node has just one type, attribute the
	// usage to that type.
	if types := slices.DeleteFunc(slices.Collect(maps.Keys(n.Named)), func(name string) bool { return !strings.HasPrefix(name, "gpu/") }); len(types) == 1 && used["gpu"] > 0 {
		used[types[0]] = used["gpu"]
	}
	return used
}

func gresCounts(named, counts map[string]int64) string {
	typed := cmdline.CountGPUs(named) - named["gpu"]
	shown := map[string]int64{}
	for name, count := range named {
		if (name != "gpu" || count > typed) && !strings.HasPrefix(name, "licence/") {
			shown[name] = counts[name]
		}
	}
	if len(shown) == 0 {
		return null
	}
	return strings.ReplaceAll(requestText(shown), "gres:", "")
}

// namedText formats a node's named resources as the tail of a TRES list, such as ",gres/gpu=2".
func namedText(named map[string]int64) (text string) {
	for name, count := range mapsx.Sorted(named) {
		if !strings.HasPrefix(name, "licence/") {
			text += "," + resourceName(name) + "=" + decimal(count)
		}
	}
	return text
}

func nodeTRES(n *v1.JobNode) string {
	return fmt.Sprintf("cpu=%d,mem=%s,billing=%[1]d%[3]s", n.Cpus, memoryText(n.Memory), namedText(n.Named))
}

func usedTRES(n *v1.JobNode) string {
	if !isBusy(n) {
		return ""
	}
	return fmt.Sprintf("cpu=%d,mem=%s%s", n.AllocatedCpus, memoryText(n.AllocatedMemory), namedText(usedNamed(n)))
}

func partitionTotal(x *v1.PartitionNodes) *v1.JobNode {
	total := &v1.JobNode{Named: map[string]int64{}}
	for _, n := range x.Nodes {
		total.Cpus, total.Memory = total.Cpus+n.Cpus, total.Memory+n.Memory>>20<<20
		for name, count := range n.Named {
			total.Named[name] += count
		}
	}
	return total
}

func partitionTRES(x *v1.PartitionNodes) string {
	total := partitionTotal(x)
	return fmt.Sprintf("cpu=%d,mem=%s,node=%d,billing=%[1]d%[4]s", total.Cpus, memoryText(total.Memory), len(x.Nodes), namedText(total.Named))
}
