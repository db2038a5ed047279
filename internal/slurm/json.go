package slurm

import (
	"cmp"
	"encoding/json"
	"slices"
	"strings"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/slurm/cmdline"
	"github.com/runink/runink/internal/slurm/job"
	"github.com/runink/runink/internal/slurm/job/notation"
	"github.com/runink/runink/internal/slurm/job/plain"
)

// object is a JSON object in the output of --json. Its members have the names and types of version 0.0.38 of Slurm's
// OpenAPI, which ships with Slurm 22.05. Members for which Runink has no value are omitted.
type object = map[string]any

func legacyDocument() object {
	about := object{"release": cmdline.Version(plain.Release2205), "version": object{"major": 22, "minor": 5, "micro": 8}}
	return object{"meta": object{"plugin": object{"type": "openapi/v0.0.38"}, "Slurm": about}, "errors": []any{}}
}

// minutes converts a time limit to minutes, rounding up. It returns nil if there is no limit.
func minutes(seconds int64) any {
	if seconds == 0 {
		return nil
	}
	return (seconds + 59) / 60
}

// taskIndex returns the array index if the row is a single array element, and nil otherwise.
func taskIndex(j *v1.Job) any {
	if j.ArrayId == 0 || isMultiElement(j) {
		return nil
	}
	return json.Number(j.Indexes)
}

func (p *process) queuedJSON(j *v1.Job) object {
	s := j.Spec
	stdin, stdout, stderr := job.Files(j)
	o := object{
		"job_id": j.Id, "array_job_id": j.ArrayId, "array_task_id": taskIndex(j), "array_task_string": "", "array_max_tasks": s.Throttle,
		"name": s.Name, "user_name": j.User, "user_id": j.Uid, "account": s.Herd, "partition": partitionText(j), "qos": cmp.Or(s.Qos, "normal"), "resv_name": s.Reservation,
		"job_state": j.State, "state_reason": cmp.Or(j.Reason, "None"), "state_description": j.Message, "exit_code": j.ExitCode<<8 | j.ExitSignal,
		"priority": j.Priority, "nice": s.Nice, "restart_cnt": j.Restarts, "requeue": !s.NoRequeue, "batch_flag": !s.Allocation,
		"submit_time": j.Submitted.GetSeconds(), "eligible_time": p.eligibleTime(j).GetSeconds(), "start_time": expectedStart(j).GetSeconds(),
		"end_time": expectedEnd(j).GetSeconds(), "time_limit": minutes(s.TimeLimitSeconds),
		"nodes": nodeList(j), "batch_host": j.Node, "node_count": nodeCount(j), "cpus": j.Cpus, "tasks": max(1, job.Total(j).Tasks),
		"cpus_per_task": max(1, s.CpusPerTask), "memory_per_node": j.Memory >> 20, "tres_req_str": totalText(j, job.Requested(j), memoryText), "tres_alloc_str": "",
		"tres_per_node": strings.TrimPrefix(requestText(s.PerNode), "N/A"), "features": strings.TrimPrefix(featureText(j), null),
		"dependency": strings.TrimPrefix(p.awaited.text(j), null), "licenses": strings.TrimPrefix(licenceText(j), null), "comment": s.Comment,
		"command": s.Command, "current_working_directory": s.WorkDir, "standard_input": stdin, "standard_output": stdout, "standard_error": stderr,
	}
	if isMultiElement(j) {
		o["array_task_string"] = indexText(j)
	}
	if j.Group != nil {
		o["group_id"] = j.Group.Gid
	}
	if j.Node != "" {
		o["tres_alloc_str"] = resourceText(j, memoryText)
	}
	return o
}

func exitJSON(code, signal int32) object {
	switch {
	case signal != 0:
		return object{"status": "SIGNALED", "return_code": code, "signal": object{"signal_id": signal}}
	case code != 0:
		return object{"status": "ERROR", "return_code": code}
	}
	return object{"status": "SUCCESS", "return_code": 0}
}

// timesJSON adds the user, system and total CPU times from u to o, and returns o. o is the "time" object of a job or
// step.
func timesJSON(o object, u *v1.Usage) object {
	user, system := u.GetUserMicros(), u.GetSystemMicros()
	for name, micros := range map[string]int64{"user": user, "system": system, "total": user + system} {
		o[name] = object{"seconds": micros / 1e6, "microseconds": micros % 1e6}
	}
	return o
}

// tresJSON describes an amount of a resource, such as cpu or gres/gpu. Only Slurm's built-in resources have fixed IDs.
func tresJSON(resource string, count int64) object {
	kind, name, _ := strings.Cut(resource, "/")
	o := object{"type": kind, "name": name, "count": count}
	if i := slices.Index([]string{"cpu", "mem", "energy", "node"}, resource); i >= 0 {
		o["id"] = i + 1
	}
	return o
}

func totalJSON(j *v1.Job, total *v1.JobShare) []object {
	list := []object{tresJSON("cpu", int64(j.Cpus)), tresJSON("mem", total.Memory>>20), tresJSON("node", int64(nodeCount(j)))}
	for name, count := range mapsx.Sorted(total.Named) {
		list = append(list, tresJSON(resourceName(name), count))
	}
	return list
}

func (p *process) accountedJSON(j *v1.Job) object {
	requested, worst := totalJSON(j, job.Requested(j)), accountRow{Job: j}.worstStep()
	allocated, steps := []object{}, []object{}
	if j.Node != "" {
		allocated = totalJSON(j, job.Total(j))
	}
	for _, r := range accountRows(j)[1:] {
		period := r.period()
		used, nodes := r.resourceUsage(), byRowKind(r, nil, []string{j.Node}, r.stepNodes())
		resources := []object{tresJSON("cpu", r.cpus()), tresJSON("node", int64(len(nodes)))}
		if r.step.GetMemory() > 0 {
			resources = slices.Insert(resources, 1, tresJSON("mem", r.step.Memory>>20))
		}
		if r.step.GetGpus() > 0 {
			resources = append(resources, tresJSON("gres/gpu", int64(r.step.Gpus)))
		}
		if r.batch {
			script := r.script()
			resources = totalJSON(script, job.Total(script))
		}
		steps = append(steps, object{
			"step":  object{"job_id": j.Id, "id": r.suffix()[1:], "name": byRowKind(r, "", "batch", r.step.GetName())},
			"state": r.state(), "exit_code": byRowKind(r, nil, exitJSON(j.ExitCode, j.ExitSignal), exitJSON(r.step.GetExitCode(), r.step.GetExitSignal())),
			"nodes": object{"count": len(nodes), "range": notation.CompressHosts(nodes)},
			"tasks": object{"count": byRowKind(r, 0, 1, r.step.GetTasks())},
			"time": timesJSON(object{
				"start": period.Started.GetSeconds(), "end": period.Ended.GetSeconds(), "elapsed": p.elapsed(period),
			}, used),
			"tres": object{
				"requested": object{"max": []object{tresJSON("mem", used.GetPeakMemory())}},
				"allocated": resources,
			},
		})
	}
	return object{
		"job_id": j.Id, "array": object{"job_id": j.ArrayId, "task_id": taskIndex(j)}, "name": j.Spec.Name, "user": j.User, "group": j.Group.GetName(), "account": j.Spec.Herd,
		"cluster": p.Cluster, "partition": j.Spec.Partition, "qos": cmp.Or(j.Spec.Qos, "normal"), "nodes": nodeList(j), "allocation_nodes": nodeCount(j),
		"state": object{"current": accountRow{Job: j}.state(), "reason": cmp.Or(j.Reason, "None")}, "exit_code": exitJSON(j.ExitCode, j.ExitSignal),
		"derived_exit_code": exitJSON(worst.GetExitCode(), worst.GetExitSignal()),
		"comment":           object{"job": j.Spec.Comment, "system": j.Message}, "working_directory": j.Spec.WorkDir,
		"required": object{"CPUs": j.Cpus, "memory": j.Memory >> 20}, "tres": object{"requested": requested, "allocated": allocated}, "steps": steps,
		"time": timesJSON(object{
			"submission": j.Submitted.GetSeconds(), "eligible": p.eligibleTime(j).GetSeconds(), "start": j.Started.GetSeconds(), "end": j.Ended.GetSeconds(),
			"elapsed": p.elapsed(j), "limit": minutes(j.Spec.TimeLimitSeconds),
		}, j.Usage),
	}
}

// Node is a node with the names of its partitions.
type Node struct {
	*v1.JobNode
	partitions []string
}

// Nodes returns the distinct nodes of the partitions.
func Nodes(partitions []*v1.PartitionNodes) (nodes []Node) {
	positions := map[string]int{}
	for _, x := range partitions {
		for _, n := range x.Nodes {
			if _, seen := positions[n.Name]; !seen {
				positions[n.Name], nodes = len(nodes), append(nodes, Node{JobNode: n})
			}
			node := &nodes[positions[n.Name]]
			node.partitions = append(node.partitions, x.Partition.Name)
		}
	}
	return nodes
}

func nodeJSON(node Node) object {
	n := node.JobNode
	flags := strings.Split(stateOf(n).flags, "+")
	return object{
		"name": n.Name, "hostname": n.Name, "state": strings.ToLower(flags[0]), "state_flags": flags[1:], "reason": nodeReason(n), "partitions": node.partitions,
		"cpus": n.Cpus, "alloc_cpus": n.AllocatedCpus, "idle_cpus": n.Cpus - n.AllocatedCpus, "real_memory": n.Memory >> 20, "alloc_memory": n.AllocatedMemory >> 20,
		"cpu_load": int64(100 * n.Load.GetLoad()), "free_memory": n.Load.GetFreeMemory() >> 20,
		"features": strings.TrimPrefix(nodeFeatures(n), null),
		"gres":     gresNames(n.Named), "gres_used": strings.TrimPrefix(usedGresText(n), null), "tres": nodeTRES(n), "tres_used": usedTRES(n),
	}
}

func partitionJSON(x *v1.PartitionNodes) object {
	flags := []string{}
	if x.Partition.IsDefault {
		flags = append(flags, "default")
	}
	return object{
		"name": x.Partition.Name, "state": strings.ToUpper(availability(x)), "flags": flags, "nodes": nodeNames(x), "total_nodes": len(x.Nodes),
		"total_cpus": partitionTotal(x).Cpus, "tres": partitionTRES(x),
		"max_time_limit": minutes(x.Partition.MaxTimeSeconds), "default_time_limit": minutes(x.Partition.DefaultTimeSeconds),
		"default_memory_per_cpu": x.Partition.MemoryPerCpu >> 20, "allowed_accounts": strings.Join(x.Partition.Herds, ","), "priority_tier": x.Partition.Class.GetTier(),
	}
}
