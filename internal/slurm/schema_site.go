package slurm

import (
	"maps"
	"math"
	"slices"
	"strings"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/slurm/cmdline"
	"github.com/runink/runink/internal/slurm/job/notation"
)

// Node describes a node.
func (e Encoder) Node(n Node) map[string]any {
	o := nodeJSON(n)
	maps.Copy(o, object{"sockets": 1, "cores": n.Cpus, "threads": 1, "temporary_disk": n.Scratch >> 20})
	if e.schema == LegacySchema {
		return o
	}
	features := strings.FieldsFunc(member[string](o, "features"), func(c rune) bool { return c == ',' })
	if n.Load == nil {
		o["free_memory"] = nil
	}
	maps.Copy(o, object{
		"state": strings.Split(stateOf(n.JobNode).flags, "+"), "next_state_after_reboot": []string{"INVALID"},
		"features": features, "active_features": features, "free_mem": Number(o["free_memory"]), "alloc_idle_cpus": o["idle_cpus"],
		"effective_cpus": n.Cpus, "reservation": n.Reservation, "address": n.Name, "gres_drained": notAvailable, "tres_weighted": n.AllocatedCpus,
		"boards": 1, "weight": nodeWeight(n.JobNode), "version": cmdline.Version(e.p.releaseName),
	})
	for _, name := range []string{"state_flags", "free_memory", "idle_cpus"} {
		delete(o, name)
	}
	e.fill(o, "", `architecture burstbuffer_network_address cluster_name comment extra gpu_spec@41 instance_id instance_type mcs_label operating_system owner
		reason_set_by_user specialized_cpus`)
	e.fill(o, 0, `cpu_binding energy.average_watts energy.base_consumed_energy energy.consumed_energy energy.last_collected energy.previous_consumed_energy port
		res_cores_per_gpu@41 specialized_cores specialized_memory`)
	e.fill(o, Number(0), "energy.current_watts reason_changed_at resume_after")
	e.fill(o, Number(nil), "boot_time last_busy slurmd_start_time")
	e.fill(o, object{}, "external_sensors power")
	return o
}

func (e Encoder) nodeWithoutDetails(n Node) object {
	o := e.Node(n)
	e.fill(o, "", "gres_drained gres_used")
	return o
}

// Partition describes a partition of a site.
func (e Encoder) Partition(site *v1.ListPartitionsResponse, x *v1.PartitionNodes) map[string]any {
	legacy, p, rules := partitionJSON(x), x.Partition, x.Partition.Rules
	if e.schema == LegacySchema {
		return legacy
	}
	const perCPU = math.MinInt64 // Slurm's flag in an amount of memory
	o := object{
		"name": p.Name, "cluster": e.p.Cluster, "grace_time": p.Class.GetGraceSeconds(),
		"partition": object{"state": []any{legacy["state"]}},
		"nodes":     object{"configured": legacy["nodes"], "total": legacy["total_nodes"], "allowed_allocation": notation.CompressHosts(rules.GetSubmitHosts())},
		"cpus":      object{"total": legacy["total_cpus"]},
		"tres":      object{"configured": partitionTRES(x) + licenceTRES(site)},
		"accounts":  object{"allowed": legacy["allowed_accounts"], "deny": strings.Join(rules.GetDenyHerds(), ",")},
		"groups":    object{"allowed": strings.Join(rules.GetAllowGroups(), ",")},
		"qos":       object{"allowed": strings.Join(rules.GetAllowQos(), ","), "deny": strings.Join(rules.GetDenyQos(), ","), "assigned": rules.GetQos()},
		"minimums":  object{"nodes": rules.GetMinNodes()},
		"priority":  object{"tier": legacy["priority_tier"], "job_factor": p.Class.GetPriority()},
		"defaults": object{
			"time": Number(legacy["default_time_limit"]), "job": jobDefaults(rules),
			"partition_memory_per_cpu": Number(p.MemoryPerCpu >> 20), "memory_per_cpu": perCPU | p.MemoryPerCpu>>20,
		},
		"maximums": object{"time": limit(legacy["max_time_limit"]), "nodes": limit(nilIfZero(p.MaxNodes)), "partition_memory_per_node": Number(rules.GetMaxMemoryPerNode() >> 20)},
	}
	e.fill(o, "", "alternate node_sets tres.billing_weights")
	e.fill(o, 0, "cpus.task_binding maximums.memory_per_cpu")
	e.fill(o, 1, "maximums.oversubscribe.jobs maximums.shares")
	e.fill(o, []string{}, "maximums.oversubscribe.flags select_type@41")
	e.fill(o, limit(nil), "maximums.cpus_per_node maximums.cpus_per_socket")
	e.fill(o, Number(nil), "defaults.partition_memory_per_node maximums.over_time_limit maximums.partition_memory_per_cpu suspend_time timeouts.resume timeouts.suspend")
	return o
}

// nodeGroup describes a row of sinfo. As in Slurm, its first node supplies the members that are not sums or ranges.
func (e Encoder) nodeGroup(site *v1.ListPartitionsResponse, g nodeGroup) object {
	n, one := firstNode(g), min(1, len(g.Nodes))
	extremes := func(value func(*v1.JobNode) int64) (lowest, highest int64) {
		lowest = value(n)
		for _, other := range g.Nodes {
			lowest, highest = min(lowest, value(other)), max(highest, value(other))
		}
		return lowest, highest
	}
	span := func(lowest, highest any) object { return object{"minimum": lowest, "maximum": highest} }
	counts := func(u usage) object {
		return object{"allocated": u.allocated, "idle": u.idle, "other": u.total - u.allocated - u.idle, "total": u.total}
	}
	names := []string{}
	for _, other := range g.Nodes {
		names = append(names, other.Name)
	}
	leastFree, mostFree := extremes(func(n *v1.JobNode) int64 { return n.Load.GetFreeMemory() >> 20 })
	nodes, cpus, memory := counts(usageOf(g, 1)), counts(usageOf(g, math.MaxInt32)), span(extremes(func(n *v1.JobNode) int64 { return n.Memory >> 20 }))
	nodes["nodes"] = names
	cores := span(extremes(func(n *v1.JobNode) int64 { return int64(n.Cpus) }))
	maps.Copy(cpus, cores)
	cpus["load"] = span(extremes(func(n *v1.JobNode) int64 { return int64(100 * n.Load.GetLoad()) }))
	memory["free"], memory["allocated"] = span(Number(leastFree), Number(mostFree)), 0
	if last := len(g.Nodes) - 1; last >= 0 { // Slurm shows the last node's value.
		memory["allocated"] = g.Nodes[last].AllocatedMemory >> 20
	}
	features := strings.TrimPrefix(nodeFeatures(n), null)
	whole := site.Partitions[slices.IndexFunc(site.Partitions, func(x *v1.PartitionNodes) bool { return x.Partition.Name == g.Partition.Name })]
	o := object{
		"node": object{"state": strings.Split(stateOf(n).flags, "+")}, "nodes": nodes, "cpus": cpus, "memory": memory,
		"sockets": span(one, one), "cores": cores, "threads": span(one, one), "weight": span(extremes(nodeWeight)),
		"disk":     span(extremes(func(n *v1.JobNode) int64 { return n.Scratch >> 20 })),
		"features": object{"total": features, "active": features}, "reason": object{"description": nodeReason(n)}, "reservation": n.Reservation,
		"gres":      object{"total": gresNames(n.Named), "used": strings.TrimPrefix(usedGres2411(n), null)},
		"partition": e.Partition(site, whole),
	}
	e.fill(o, "", "cluster comment extra reason.user resource_spec.cpus@42")
	e.fill(o, 0, "port reason.time resource_spec.memory@42")
	e.fill(o, []string{}, "nodes.addresses nodes.hostnames")
	e.fill(o, limit(nil), "cpus.per_node.max")
	if len(g.Nodes) == 0 {
		e.fill(o, Number(0), "cpus.per_node.max")
		e.fill(o, []string{"UNKNOWN"}, "node.state")
		e.fill(o, "", "reason.description")
		e.fill(o, 0, "weight.minimum weight.maximum")
	}
	return o
}
