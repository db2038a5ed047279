package jobinit

import (
	"fmt"
	"slices"
	"strings"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/job"
)

// commandDir holds Slurm's commands inside a job.
const commandDir = "/bundle/bin"

type variables map[string]string

// set gives variables a value if given is true. Otherwise it removes them, because the job may have inherited them from
// a job that submitted it.
func (v variables) set(given bool, value any, names ...string) {
	for _, name := range names {
		if delete(v, name); given {
			v[name] = fmt.Sprint(value)
		}
	}
}

// environment returns the submitter's variables with those that sbatch(1) lists under OUTPUT ENVIRONMENT VARIABLES.
func environment(l *v1.JobLaunch, now time.Time) ([]string, error) {
	j, spec, u := l.Job, l.Job.Spec, l.User
	v := variables{"HOME": u.Home, "USER": u.Name, "LOGNAME": u.Name, "PATH": "/usr/local/bin:/usr/bin:/bin"}
	for _, e := range l.Script.Env {
		if name, value, ok := strings.Cut(string(e), "="); ok && !strings.HasPrefix(name, "SLURM_STEP") && !strings.HasPrefix(name, "SLURM_ARRAY_") {
			v[name] = value
		}
	}
	v["PATH"] = commandDir + ":" + strings.TrimPrefix(v["PATH"], commandDir+":")
	v.set(true, spec.WorkDir, "PWD")
	v.set(true, "/tmp", "TMPDIR", "SLURM_TMPDIR")
	v.set(true, j.Id, "SLURM_JOB_ID", "SLURM_JOBID")
	v.set(true, spec.Name, "SLURM_JOB_NAME")
	v.set(true, spec.Partition, "SLURM_JOB_PARTITION")
	v.set(true, spec.Herd, "SLURM_JOB_ACCOUNT")
	v.set(true, u.Name, "SLURM_JOB_USER")
	v.set(true, u.Uid, "SLURM_JOB_UID")
	v.set(true, u.Gid, "SLURM_JOB_GID")
	v.set(true, l.Cluster, "SLURM_CLUSTER_NAME")
	v.set(true, j.Node, "SLURM_JOB_NODELIST", "SLURM_NODELIST", "SLURMD_NODENAME", "HOSTNAME")
	v.set(true, 1, "SLURM_JOB_NUM_NODES", "SLURM_NNODES")
	v.set(true, 0, "SLURM_PROCID", "SLURM_LOCALID", "SLURM_NODEID")
	v.set(true, j.Cpus, "SLURM_CPUS_ON_NODE", "SLURM_JOB_CPUS_PER_NODE")
	v.set(true, max(1, spec.Tasks), "SLURM_TASKS_PER_NODE")
	v.set(true, now.Unix(), "SLURM_JOB_START_TIME")
	v.set(spec.TimeLimitSeconds > 0, now.Unix()+spec.TimeLimitSeconds, "SLURM_JOB_END_TIME")
	v.set(spec.Tasks > 0, spec.Tasks, "SLURM_NTASKS", "SLURM_NPROCS")
	v.set(spec.CpusPerTask > 0, spec.CpusPerTask, "SLURM_CPUS_PER_TASK")
	v.set(spec.Memory != 0, j.Memory>>20, "SLURM_MEM_PER_NODE")
	v.set(spec.MemoryPerCpu > 0, spec.MemoryPerCpu>>20, "SLURM_MEM_PER_CPU")
	v.set(j.Restarts > 0, j.Restarts, "SLURM_RESTART_COUNT")
	if j.ArrayId != 0 {
		all, err := job.ParseIndexes(spec.Array)
		if err != nil {
			return nil, err
		}
		v.set(true, j.ArrayId, "SLURM_ARRAY_JOB_ID")
		v.set(true, j.Indexes, "SLURM_ARRAY_TASK_ID")
		v.set(true, all.Count(), "SLURM_ARRAY_TASK_COUNT")
		v.set(true, all[0].First, "SLURM_ARRAY_TASK_MIN")
		v.set(true, all[len(all)-1].Last, "SLURM_ARRAY_TASK_MAX")
		v.set(true, all[0].Step, "SLURM_ARRAY_TASK_STEP")
	}
	var out []string
	for name, value := range v {
		out = append(out, name+"="+value)
	}
	slices.Sort(out)
	return out, nil
}
