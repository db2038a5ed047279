package jobinit

import (
	"cmp"
	"fmt"
	"os"
	"strings"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/slurm/job"
	"github.com/runink/runink/internal/slurm/job/plain"
)

// setReleaseVars sets the variables that Slurm has added since 22.05, if the cluster imitates a later release.
func (e environment) setReleaseVars(v variables) {
	if e.SlurmRelease != plain.Release2411 {
		return
	}
	spec := e.Job.Spec
	// These make the launchers of MPI start their daemons with srun, unless the user has chosen otherwise.
	for name, value := range map[string]string{
		"HYDRA_BOOTSTRAP": "slurm", "HYDRA_LAUNCHER_EXTRA_ARGS": "--external-launcher",
		"I_MPI_HYDRA_BOOTSTRAP": "slurm", "I_MPI_HYDRA_BOOTSTRAP_EXEC_EXTRA_ARGS": "--external-launcher",
		"OMPI_MCA_plm_slurm_args": "--external-launcher", "PRTE_MCA_plm_slurm_args": "--external-launcher",
	} {
		bootstrap := map[string]string{"HYDRA_LAUNCHER_EXTRA_ARGS": v["HYDRA_BOOTSTRAP"], "I_MPI_HYDRA_BOOTSTRAP_EXEC_EXTRA_ARGS": v["I_MPI_HYDRA_BOOTSTRAP"]}[name]
		if cmp.Or(bootstrap, "slurm") == "slurm" { // another launcher, such as ssh, would reject srun's option
			v[name] = cmp.Or(v[name], value)
		}
	}
	var licences []string
	for name, count := range mapsx.Sorted(spec.PerJob) {
		if licence, ok := strings.CutPrefix(name, "licence/"); ok {
			licences = append(licences, fmt.Sprint(licence, ":", count))
		}
	}
	v.set(len(licences) > 0, strings.Join(licences, ","), "SLURM_JOB_LICENSES")
	v.set(job.TRESPerTask(spec) != "", job.TRESPerTask(spec), "SLURM_TRES_PER_TASK")
	v.set(true, 0, "SLURM_OOM_KILL_STEP")
	v.set(true, e.started.Unix()+cmp.Or(spec.TimeLimitSeconds, job.AssumedLimit), "SLURM_JOB_END_TIME")
	group := e.User.Name
	if len(e.Groups) > 0 && e.Groups[0].Gid == e.User.Gid {
		group = e.Groups[0].Name
	}
	v.set(spec.Allocation, group, "SLURM_JOB_GROUP")
}

// requestOf is like newRequest. If the cluster imitates a later release, it also rejects the steps that only run for the
// sake of earlier scripts.
func (e environment) requestOf(shape *v1.StepShape) (*request, error) {
	r, err := newRequest(e.Job, shape)
	if err == nil && e.SlurmRelease == plain.Release2411 {
		err = r.slurmsRejection
	}
	return r, err
}

// memoryVarsOfStep returns the variables that describe the memory in a step with a limit of its own. Slurm passes on
// those of the job.
func (e environment) memoryVarsOfStep(srunVars variables) variables {
	if e.SlurmRelease != plain.Release2411 {
		return srunVars
	}
	jobVars := variables{}
	e.setJobVars(jobVars)
	return jobVars
}

// replaceMissingDir moves a task whose directory is missing to /tmp, if the cluster imitates a later release. It then
// returns a line for the task's standard error.
func (e environment) replaceMissingDir(task *processSpec) (warning []byte) {
	if e.SlurmRelease != plain.Release2411 {
		return nil
	}
	_, err := os.Stat(task.dir)
	if err == nil {
		return nil
	}
	task.dir = "/tmp"
	return fmt.Appendf(nil, "srun: error: couldn't chdir: %v: going to /tmp instead\n", err)
}
