package restd

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slurm"
	"github.com/runink/runink/internal/slurm/cmdline"
	"github.com/runink/runink/internal/slurm/job"
)

func (r *request) cancel(ctx context.Context) (object, error) {
	out := object{}
	if r.version >= 42 {
		out["status"] = []object{}
	}
	return out, r.client.Cancel(ctx, r.id, r.fields)
}

func (r *request) queue(ctx context.Context) (object, error) {
	jobs, err := r.client.Queue(ctx, r.id, r.fields)
	if err == nil && r.id != "" && len(jobs) == 0 {
		err = errs.E(errs.NotFound, "Invalid job id specified", "job %.80s not found", r.id)
	}
	out := r.listing("jobs", rowsOf(jobs, r.queuedJob))
	if r.version != legacy {
		out["last_backfill"] = number(0)
	}
	return out, err
}

// accounting returns an empty list for an unknown job, as Slurm does.
func (r *request) accounting(ctx context.Context) (object, error) {
	jobs, err := r.client.Accounting(ctx, r.id, r.fields)
	return object{"jobs": rowsOf(jobs, r.accountedJob)}, err
}

func (r *request) queuedJob(j *v1.Job) object {
	o, gres := r.client.QueuedJSON(j), []string{}
	for _, share := range j.Shares {
		if text := slurm.GresList(share.Named); share.Node != "" && text != "" {
			gres = append(gres, text)
		}
	}
	maps.Copy(o, object{
		"cluster": r.site.Cluster, "container": j.Spec.Container, "deadline": j.Spec.Deadline, "suspend_time": j.Suspended.GetSeconds(), "accrue_time": o["eligible_time"],
		"required_nodes": strings.Join(j.Spec.NodeNames, ","), "excluded_nodes": strings.Join(j.Spec.ExcludedNodes, ","), "gres_detail": gres,
		"tres_per_job": r.tresText(j.Spec.PerJob), "tres_per_node": r.tresText(j.Spec.PerNode), "tres_per_task": r.tresText(j.Spec.PerTask), "tres_per_socket": "",
		"memory_per_cpu": nilIfZero(j.Spec.MemoryPerCpu >> 20), "exit_code": exitCode(j)<<8 | j.ExitSignal,
	})
	if j.Node != "" && r.version <= 40 {
		o["job_resources"] = object{"nodes": o["nodes"], "allocated_cpus": j.Cpus, "allocated_hosts": o["node_count"]}
	} else if j.Node != "" {
		o["job_resources"] = object{
			"nodes": object{"list": o["nodes"], "count": o["node_count"]}, "cpus": j.Cpus, "select_type": []string{"CPU", "MEMORY"}, "threads_per_core": number(nil),
		}
	} else {
		o["job_resources"] = nil
	}
	if r.version == legacy {
		return o
	}
	wrapNumbers(o, "array_job_id", "array_task_id", "array_max_tasks", "priority", "node_count", "cpus", "tasks", "cpus_per_task", "sockets_per_node",
		"memory_per_node", "memory_per_cpu", "submit_time", "eligible_time", "accrue_time", "start_time", "end_time", "suspend_time", "deadline", "last_sched_evaluation")
	maps.Copy(o, object{
		"job_state": []string{j.State}, "time_limit": limit(o["time_limit"]), "exit_code": exitStatus(exitCode(j), j.ExitSignal),
		"hold": strings.HasPrefix(j.Reason, "JobHeld"), "group_name": j.Group.GetName(), "shared": []string{},
	})
	if j.Spec.Exclusive {
		o["shared"] = []string{"none"}
	}
	if r.version >= 43 {
		o["stdin_expanded"], o["stdout_expanded"], o["stderr_expanded"] = job.Files(j)
	}
	return o
}

// tresText formats a request for generic resources, such as gres/gpu:h100:2.
func (r *request) tresText(named map[string]int64) string {
	text, prefix := slurm.GresList(named), "gres/"
	if text == "" {
		return ""
	}
	if r.version == legacy {
		prefix = "gres:"
	}
	return prefix + strings.ReplaceAll(text, ",", ","+prefix)
}

func (r *request) accountedJob(j *v1.Job) object {
	o := r.client.AccountedJSON(j)
	o["priority"], o["association"] = j.Priority, object{"account": j.Spec.Herd, "cluster": r.site.Cluster, "user": j.User}
	array, times, state := member[object](o, "array"), member[object](o, "time"), member[object](o, "state")
	if array["task_id"] == nil {
		array["task"] = j.Indexes
	}
	if slices.ContainsFunc(r.fields, func(f cmdline.Field) bool { return f.Option == skipSteps }) {
		o["steps"] = []object{}
	}
	if r.version == legacy {
		if code := exitCode(j); code != j.ExitCode {
			o["exit_code"] = object{"status": "ERROR", "return_code": code}
		}
		return o
	}
	wrapNumbers(o, "priority")
	wrapNumbers(array, "task_id")
	times["limit"], times["suspended"] = limit(times["limit"]), job.SuspendedSeconds(j, r.now)
	state["current"] = []any{state["current"]}
	o["exit_code"], o["wckey"] = exitStatus(exitCode(j), j.ExitSignal), object{"wckey": "", "flags": []string{}}
	o["required"] = object{"CPUs": j.Cpus, "memory_per_node": number(j.Memory >> 20), "memory_per_cpu": number(nilIfZero(j.Spec.MemoryPerCpu >> 20))}
	if r.version >= 41 {
		o["stdin_expanded"], o["stdout_expanded"], o["stderr_expanded"] = job.Files(j)
	}
	for _, step := range member[[]object](o, "steps") {
		id, exit := member[object](step, "step"), member[object](step, "exit_code")
		step["step"], step["state"] = object{"id": fmt.Sprintf("%d.%s", j.Id, id["id"]), "name": id["name"]}, []any{step["state"]}
		step["exit_code"] = exitStatus(member[int32](exit, "return_code"), member[int32](member[object](exit, "signal"), "signal_id"))
		wrapNumbers(member[object](step, "time"), "start", "end")
	}
	return o
}

// exitCode returns 1 for a job that failed without an exit status, so that a portal does not report a success.
func exitCode(j *v1.Job) int32 {
	if j.ExitSignal == 0 && slices.Contains([]string{job.Failed, job.OutOfMemory, job.NodeFail}, j.State) {
		return cmp.Or(j.ExitCode, 1)
	}
	return j.ExitCode
}

func exitStatus(code, signal int32) object {
	status, returned := "SUCCESS", number(code)
	if signal != 0 {
		status, returned = "SIGNALED", number(nil)
	} else if code != 0 {
		status = "ERROR"
	}
	name := strings.TrimPrefix(unix.SignalName(unix.Signal(signal)), "SIG")
	return object{"status": []string{status}, "return_code": returned, "signal": object{"id": number(nilIfZero(signal)), "name": name}}
}
