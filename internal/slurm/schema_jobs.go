package slurm

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/slurm/job"
	"github.com/runink/runink/internal/slurm/job/notation"
)

// QueuedJob describes a job as the controller knows it. Its dependencies must have been loaded.
func (e Encoder) QueuedJob(j *v1.Job) map[string]any {
	o, s, gres := e.p.queuedJSON(j), j.Spec, []string{}
	for _, share := range j.Shares {
		if text := gresNames(share.Named); share.Node != "" && text != "" {
			gres = append(gres, text)
		}
	}
	maps.Copy(o, object{
		"cluster": e.p.Cluster, "container": s.Container, "deadline": s.Deadline, "suspend_time": j.Suspended.GetSeconds(), "accrue_time": j.Eligible.GetSeconds(),
		"required_nodes": strings.Join(s.NodeNames, ","), "excluded_nodes": strings.Join(s.ExcludedNodes, ","), "gres_detail": gres,
		"tres_per_socket": "", "job_resources": e.resources(j),
	})
	if e.schema != LegacySchema {
		e.modernizeQueuedJob(o, j)
		return o
	}
	for name, named := range map[string]map[string]int64{"tres_per_job": s.PerJob, "tres_per_node": s.PerNode, "tres_per_task": s.PerTask} {
		o[name] = strings.ReplaceAll(strings.Join(gresList(named), ","), "gres/", "gres:")
	}
	o["memory_per_cpu"], o["exit_code"] = nilIfZero(s.MemoryPerCpu>>20), exitCode(j)<<8|j.ExitSignal
	if s.MemoryPerCpu != 0 { // Slurm sets only one of the two.
		o["memory_per_node"] = nil
	}
	return o
}

func (e Encoder) queuedJobWithoutDetails(j *v1.Job) object {
	o := e.QueuedJob(j)
	o["gres_detail"], o["job_resources"] = []string{}, e.resources(&v1.Job{})
	return o
}

func (e Encoder) modernizeQueuedJob(o object, j *v1.Job) {
	q, s, worst := request{j}, j.Spec, accountRow{Job: j}.worstStep()
	suspended, ran := q.lastSuspension()
	wrapNumbers(o, "array_job_id array_task_id array_max_tasks node_count cpus cpus_per_task submit_time deadline")
	maps.Copy(o, q.memoryMembers())
	maps.Copy(o, object{
		"job_state": []string{j.State}, "time_limit": limit(o["time_limit"]), "start_time": Number(q.start().GetSeconds()), "end_time": Number(q.end().GetSeconds()),
		"eligible_time": Number(q.eligible().GetSeconds()), "accrue_time": Number(q.accrual().GetSeconds()), "priority": Number(q.priority()), "requeue": q.mayRequeue(),
		"exit_code": exitStatus(exitCode(j), j.ExitSignal), "derived_exit_code": exitStatus(worst.GetExitCode(), worst.GetExitSignal()),
		"hold": isHeld(j) || j.State == job.Suspended, "group_name": j.Group.GetName(), "shared": listIf(s.Exclusive, "none"),
		"flags": listIf(s.KillOnInvalidDependency, "KILL_INVALID_DEPENDENCY"), "profile": []string{"NOT_SET"}, "thread_spec": 32766,
		"tasks": Number(q.tasks()), "tasks_per_node": Number(s.TasksPerNode), "max_nodes": Number(q.maxNodes()), "billable_tres": Number(nil),
		"minimum_cpus_per_node": Number(q.cpusPerNode()), "minimum_tmp_disk_per_node": Number(s.Scratch >> 20),
		"mail_user": cmp.Or(s.MailTo, j.User), "mail_type": q.mailEvents("BEGIN END FAIL REQUEUE TIME_LIMIT STAGE_OUT ARRAY_TASKS INVALID_DEPEND", MailFlag),
		"cpus_per_tres": q.cpusPerGPU(), "memory_per_tres": q.memoryPerGPU(), "tres_bind": q.binding(),
		"tres_per_job": q.perJob(), "tres_per_node": q.perNode(), "tres_per_task": q.perTask(),
		"tres_req_str": q.requested(memoryText2411), "tres_alloc_str": q.allocated(memoryText2411),
		"required_nodes": notation.CompressHosts(s.NodeNames), "excluded_nodes": sortedHosts(s.ExcludedNodes),
		"maximum_switch_wait_time": q.switchWait(), "suspend_time": Number(suspended.GetSeconds()), "pre_sus_time": Number(ran),
	})
	if j.Node != "" {
		o["billable_tres"] = Number(j.Cpus)
	}
	if j.Ended != nil {
		o["gres_detail"] = []string{}
	} else if j.Started != nil && s.TimeLimitSeconds == 0 {
		o["end_time"] = Number(j.Started.Seconds + job.AssumedLimit)
	}
	if j.State == job.Failed && j.ExitSignal != 0 {
		o["state_reason"] = "RaisedSignal"
	}
	if s.Allocation {
		e.fill(o, "", "standard_input standard_output standard_error")
	}
	e.fill(o, s.Switches, "required_switches@42 minimum_switches@-41")
	e.fill(o, "", `admin_comment allocating_node batch_features burst_buffer burst_buffer_state cluster_features container_id cron extra failed_node
		federation_origin federation_siblings_active federation_siblings_viable het_job_id_set mcs_label network prefer scheduled_nodes selinux_context
		system_comment tres_freq wckey`)
	e.fill(o, 0, "association_id core_spec sockets_per_board")
	e.fill(o, false, "contiguous reboot")
	e.fill(o, []string{}, "job_size_str power.flags priority_by_partition@42 show_flags@-41")
	e.fill(o, listIf(s.Exclusive, "true"), "exclusive@-41")
	e.fill(o, !s.Exclusive, "oversubscribe@-41")
	e.fill(o, Number(0), `delay_boot het_job_id het_job_offset last_sched_evaluation max_cpus preempt_time preemptable_time resize_time tasks_per_board
		tasks_per_tres time_minimum`)
	e.fill(o, Number(nil), "cores_per_socket cpu_frequency_governor cpu_frequency_maximum cpu_frequency_minimum sockets_per_node threads_per_core")
	e.fill(o, limit(nil), "tasks_per_core tasks_per_socket")
	if e.schema >= 43 {
		o["stdin_expanded"], o["stdout_expanded"], o["stderr_expanded"] = job.Files(j)
	}
}

func listIf(condition bool, item string) []string {
	if condition {
		return []string{item}
	}
	return []string{}
}

// memoryMembers returns the memory in MiB. Slurm sets only one of the two members.
func (r request) memoryMembers() object {
	bytes, perCPU := r.memory()
	if perCPU {
		return object{"memory_per_cpu": Number(bytes >> 20), "memory_per_node": Number(nil)}
	}
	return object{"memory_per_cpu": Number(nil), "memory_per_node": Number(bytes >> 20)}
}

// MailFlag returns the schema's name for an event of --mail-type.
func MailFlag(event string) string {
	switch event {
	case "TIME_LIMIT":
		return "TIME=100%"
	case "INVALID_DEPEND":
		return "INVALID_DEPENDENCY"
	}
	return event
}

// resources describes what a job has on each of its nodes. The control plane does not know which cores those are.
func (e Encoder) resources(j *v1.Job) any {
	if j.Node == "" && e.schema == 40 {
		return object{}
	} else if j.Node == "" {
		return nil
	}
	var nodes []object
	for i, s := range j.Shares {
		cpus, memory := s.Cpus, s.Memory>>20
		switch e.schema {
		case LegacySchema:
			nodes = append(nodes, object{"nodename": s.Node, "cpus": cpus, "memory": memory, "sockets": object{}})
		case 40:
			nodes = append(nodes, object{"nodename": s.Node, "cpus_used": 0, "memory_used": 0, "memory_allocated": memory, "sockets": object{}})
		default:
			nodes = append(nodes, object{
				"index": i, "name": s.Node, "cpus": object{"count": cpus, "used": 0}, "memory": object{"allocated": memory, "used": 0}, "sockets": []object{},
			})
		}
	}
	if e.schema == LegacySchema {
		return object{"nodes": nodeList(j), "allocated_cpus": j.Cpus, "allocated_hosts": nodeCount(j), "allocated_nodes": nodes}
	} else if e.schema == 40 {
		return object{"nodes": nodeList(j), "allocated_cpus": j.Cpus, "allocated_cores": j.Cpus, "allocated_hosts": nodeCount(j), "allocated_nodes": nodes}
	}
	return object{
		"nodes": object{"list": nodeList(j), "count": nodeCount(j), "allocation": nodes, "select_type": []string{"ONE_ROW"}, "whole": j.Spec.Exclusive},
		"cpus":  j.Cpus, "select_type": []string{"CPU", "MEMORY"}, "threads_per_core": Number(nil),
	}
}

// AccountedJob describes a job as the accounting knows it.
func (e Encoder) AccountedJob(j *v1.Job) map[string]any {
	o := e.p.accountedJSON(j)
	o["priority"], o["association"] = j.Priority, object{"account": j.Spec.Herd, "cluster": e.p.Cluster, "user": j.User}
	if array := member[object](o, "array"); array["task_id"] == nil {
		array["task"] = j.Indexes
	}
	if e.schema != LegacySchema {
		e.modernizeAccountedJob(o, j)
	} else if code := exitCode(j); code != j.ExitCode {
		o["exit_code"] = object{"status": "ERROR", "return_code": code}
	}
	return o
}

func (e Encoder) modernizeAccountedJob(o object, j *v1.Job) {
	q, row := request{j}, accountRow{Job: j}
	array, times, state, tres := member[object](o, "array"), member[object](o, "time"), member[object](o, "state"), member[object](o, "tres")
	wrapNumbers(o, "priority")
	wrapNumbers(array, "task_id")
	array["task"] = ""
	if isMultiElement(j) {
		array["task"] = indexText(j)
	}
	times["limit"], times["suspended"] = limit(times["limit"]), job.SuspendedSeconds(j, e.p.Now)
	state["current"] = []any{state["current"]}
	required := q.memoryMembers()
	required["CPUs"] = j.Cpus
	maps.Copy(o, object{
		"exit_code": exitStatus(exitCode(j), j.ExitSignal), "derived_exit_code": exitStatus(row.worstStep().GetExitCode(), row.worstStep().GetExitSignal()),
		"required": required, "partition": partitionText(j), "constraints": strings.Join(j.Spec.Labels, "&"), "container": j.Spec.Container,
		"licenses": q.licences(), "reservation": object{"id": 0, "name": j.Spec.Reservation}, "hold": isHeld(j),
		"kill_request_user": "", "nodes": cmp.Or(nodeList(j), "None assigned"),
	})
	if uid, ok := cancellingUser(j); ok && uid == j.Uid {
		o["kill_request_user"] = j.User
	} else if ok {
		o["kill_request_user"] = "root"
	}
	if row.stopped() && j.State != job.NodeFail && e.p.release().signalOnlyInSteps {
		o["exit_code"] = exitStatus(0, 0)
	}
	tres["requested"] = tresList(q.requested(mebibytes))
	tres["allocated"] = tresList(row.allocated2411(mebibytes))
	if j.Node == "" {
		o["allocation_nodes"] = 0
	}
	e.fill(o, j.Spec.Throttle, "array.limits.max.running.tasks")
	e.fill(o, "", "association.partition block comment.administrator extra failed_node mcs.label qosreq@42 script submit_line used_gres wckey.wckey")
	e.fill(o, 0, "association.id het.job_id")
	e.fill(o, Number(nil), "het.job_offset")
	e.fill(o, []string{}, "flags wckey.flags")
	e.fill(o, Number(e.p.waited(j)), "time.planned@41")
	e.fill(o, j.Restarts, "restart_cnt@42")
	if e.schema >= 41 {
		o["stdin"], o["stdout"], o["stderr"] = q.patterns()
		o["stdin_expanded"], o["stdout_expanded"], o["stderr_expanded"] = job.Files(j)
	}
	times["eligible"] = q.eligible().GetSeconds()
	for i, step := range member[[]object](o, "steps") {
		e.modernizeStep(step, accountRows(j)[i+1])
	}
}

func (e Encoder) modernizeStep(o object, r accountRow) {
	id, times := member[object](o, "step"), member[object](o, "time")
	o["step"], o["state"] = object{"id": fmt.Sprintf("%d.%s", r.Id, id["id"]), "name": id["name"]}, []string{r.state2411()}
	o["exit_code"] = byRowKind(r, nil, exitStatus(r.ExitCode, r.ExitSignal), exitStatus(r.step.GetExitCode(), r.step.GetExitSignal()))
	wrapNumbers(times, "start end")
	times["suspended"] = job.SuspendedSeconds(r.period(), e.p.Now)
	member[object](o, "nodes")["list"] = byRowKind(r, nil, []string{r.Node}, r.stepNodes())
	member[object](o, "tres")["allocated"] = tresList(r.allocated2411(mebibytes))
	e.fill(o, "", "pid kill_request_user")
	e.fill(o, "Unknown", "task.distribution")
	e.fill(o, byRowKind(r, "", "0", "Unknown"), "CPU.governor")
	e.fill(o, byRowKind(r, nil, Number(0), Number(nil)), "CPU.requested_frequency.min CPU.requested_frequency.max")
	e.fill(o, 0, "statistics.CPU.actual_frequency")
	e.fill(o, Number(0), "statistics.energy.consumed")
	e.fill(o, []object{}, "tres.requested.min tres.requested.average tres.requested.total tres.consumed.max tres.consumed.min tres.consumed.average tres.consumed.total")
}

func mebibytes(bytes int64) string { return decimal(bytes >> 20) }

// tresList converts a list such as cpu=2,mem=64, so that the text and the JSON cannot disagree.
func tresList(text string) []object {
	list := []object{}
	for item := range strings.SplitSeq(text, ",") {
		var count int64
		name, amount, _ := strings.Cut(item, "=")
		if _, err := fmt.Sscan(amount, &count); err != nil {
			continue // The text is empty.
		}
		o := tresJSON(name, count)
		if name == "billing" {
			o["id"] = 5
		}
		list = append(list, o)
	}
	return list
}

// exitCode returns 1 for a job that failed without an exit status, so that a portal does not report a success.
func exitCode(j *v1.Job) int32 {
	if j.ExitSignal == 0 && slices.Contains([]string{job.Failed, job.OutOfMemory, job.NodeFail}, j.State) {
		return cmp.Or(j.ExitCode, 1)
	}
	return j.ExitCode
}

func exitStatus(code, signal int32) object {
	status, returned := "SUCCESS", Number(code)
	if signal != 0 {
		status, returned = "SIGNALED", Number(nil)
	} else if code != 0 {
		status = "ERROR"
	}
	name := strings.TrimPrefix(unix.SignalName(unix.Signal(signal)), "SIG")
	return object{"status": []string{status}, "return_code": returned, "signal": object{"id": Number(nilIfZero(signal)), "name": name}}
}
