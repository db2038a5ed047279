package jobinit

import (
	"fmt"
	"iter"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/internal/slurm/job"
	"github.com/runink/runink/internal/slurm/job/cores"
	"github.com/runink/runink/internal/slurm/job/notation"
	"github.com/runink/runink/internal/slurm/job/plain"
)

// commandDir holds the Slurm commands inside a job.
const commandDir = "/bundle/bin"

const defaultPath = "/usr/local/bin:/usr/bin:/bin"

// variables is the environment of a script or task. Slurm's variables are listed under OUTPUT ENVIRONMENT VARIABLES
// in sbatch(1) and srun(1).
type variables map[string]string

// set sets the named variables to value if cond is true. Otherwise it deletes them, because the job may have
// inherited them from the job that submitted it.
func (v variables) set(cond bool, value any, names ...string) {
	for _, name := range names {
		delete(v, name)
		if cond {
			v[name] = fmt.Sprint(value)
		}
	}
}

func (v variables) add(env [][]byte) {
	for _, e := range env {
		if name, value, ok := strings.Cut(string(e), "="); ok {
			v[name] = value
		}
	}
}

func (v variables) list() (out []string) {
	for name, value := range v {
		out = append(out, name+"="+value)
	}
	slices.Sort(out)
	return out
}

// driverDir equals sandbox.LibraryDir. It also holds an extension's binaries, such as nvidia-smi.
const driverDir = "/dev/host-libraries"

// environment computes a job's environment variables on this node.
type environment struct {
	*v1.JobLaunch
	started time.Time
	array   job.Indexes // indexes of the whole job array
}

func newEnvironment(l *v1.JobLaunch, started time.Time) (e environment, err error) {
	e = environment{JobLaunch: l, started: started}
	if l.Job.ArrayId != 0 {
		e.array, err = job.ParseIndexes(l.Job.Spec.Array)
	}
	return e, err
}

// entryVars returns the environment for a program that is started from outside the job, based on the caller's env.
func (e environment) entryVars(env ...[][]byte) variables {
	v := variables{"HOME": e.User.Home, "USER": e.User.Name, "LOGNAME": e.User.Name, "PATH": defaultPath}
	for _, list := range env {
		v.add(list)
	}
	maps.DeleteFunc(v, func(name, _ string) bool {
		return strings.HasPrefix(name, "SLURM_STEP") || name == plain.LoginVariable || name == plain.SocketVariable
	})
	for name := range gpuVariableNames() { // Drop these, because they refer to the GPUs of the submitter's node.
		delete(v, name)
	}
	v["PATH"] = commandDir + ":" + strings.TrimPrefix(v["PATH"], commandDir+":")
	if _, err := os.Stat(driverDir); err == nil && !strings.Contains(v["PATH"], driverDir) {
		v["PATH"] += ":" + driverDir
	}
	v.set(true, e.Job.Spec.WorkDir, "PWD")
	v.set(true, "/tmp", "TMPDIR", "SLURM_TMPDIR")
	v.set(true, 0, "SLURM_PROCID", "SLURM_LOCALID", "SLURM_GTIDS")
	if e.Script.Kind == "" {
		v["ENVIRONMENT"] = "BATCH"
	}
	if len(e.Egress) > 0 {
		v.set(true, "http://"+job.Proxy, "HTTP_PROXY", "HTTPS_PROXY", "http_proxy", "https_proxy")
		v.set(true, strings.Join(append([]string{"localhost", "127.0.0.1", "::1", "198.18.0.0/16", "244.0.0.0/6"}, e.nodes()...), ","), "NO_PROXY", "no_proxy")
	}
	e.setJobVars(v)
	e.setNodeVars(v)
	return v
}

func (e environment) nodes() (names []string) {
	for _, s := range e.Job.Shares {
		names = append(names, s.Node)
	}
	return names
}

// firstAddress returns the address at which all tasks can reach the job's first node.
func (e environment) firstAddress() string {
	if len(e.Job.Shares) > 1 && e.Network == job.NodeNetwork {
		return e.Addresses[0]
	}
	return job.NodeAddress(e.RoutableAddresses, len(e.Job.Shares), 0)
}

// setJobVars sets the variables that are the same on all nodes and in salloc's shell.
func (e environment) setJobVars(v variables) {
	j, spec, u := e.Job, e.Job.Spec, e.User
	var tasks, cpus []int32
	total := int32(0)
	for _, s := range j.Shares {
		slots := s.Tasks
		if spec.Tasks == 0 && spec.TasksPerNode == 0 { // With no task count, offer all CPUs as slots, because MPI launchers start one rank per slot.
			slots = max(slots, s.Cpus/max(1, spec.CpusPerTask))
		}
		tasks, cpus, total = append(tasks, slots), append(cpus, s.Cpus), total+s.Tasks
	}
	v.set(true, j.Id, "SLURM_JOB_ID", "SLURM_JOBID")
	v.set(true, spec.Name, "SLURM_JOB_NAME")
	v.set(true, spec.Partition, "SLURM_JOB_PARTITION")
	v.set(true, spec.Herd, "SLURM_JOB_ACCOUNT")
	v.set(spec.Qos != "", spec.Qos, "SLURM_JOB_QOS")
	v.set(spec.Reservation != "", spec.Reservation, "SLURM_JOB_RESERVATION")
	v.set(true, u.Name, "SLURM_JOB_USER")
	v.set(true, u.Uid, "SLURM_JOB_UID")
	v.set(true, u.Gid, "SLURM_JOB_GID")
	v.set(true, e.Cluster, "SLURM_CLUSTER_NAME")
	v.set(true, notation.CompressHosts(e.nodes()), "SLURM_JOB_NODELIST", "SLURM_NODELIST")
	v.set(true, len(j.Shares), "SLURM_JOB_NUM_NODES", "SLURM_NNODES")
	v.set(true, notation.CompressCounts(cpus), "SLURM_JOB_CPUS_PER_NODE")
	v.set(true, notation.CompressCounts(tasks), "SLURM_TASKS_PER_NODE")
	v.set(true, e.started.Unix(), "SLURM_JOB_START_TIME")
	v.set(spec.TimeLimitSeconds > 0, e.started.Unix()+spec.TimeLimitSeconds, "SLURM_JOB_END_TIME")
	v.set(spec.Tasks > 0 || spec.TasksPerNode > 0, total, "SLURM_NTASKS", "SLURM_NPROCS")
	v.set(spec.TasksPerNode > 0, spec.TasksPerNode, "SLURM_NTASKS_PER_NODE")
	v.set(spec.CpusPerTask > 0, spec.CpusPerTask, "SLURM_CPUS_PER_TASK")
	v.set(spec.Overcommit, 1, "SLURM_OVERCOMMIT")
	v.set(spec.Memory != 0, j.Memory>>20, "SLURM_MEM_PER_NODE")
	perCPU := spec.MemoryPerCpu
	if perCPU == 0 && spec.Memory == 0 && spec.MemoryPerGpu == 0 {
		perCPU = e.MemoryPerCpu
	}
	v.set(perCPU > 0, perCPU>>20, "SLURM_MEM_PER_CPU")
	v.set(true, 0, "SLURM_PRIO_PROCESS")
	v.set(spec.MemoryPerGpu > 0, spec.MemoryPerGpu>>20, "SLURM_MEM_PER_GPU")
	v.set(spec.CpusPerGpu > 0, spec.CpusPerGpu, "SLURM_CPUS_PER_GPU")
	v.set(j.Restarts > 0, j.Restarts, "SLURM_RESTART_COUNT")
	for name, requested := range map[string]map[string]int64{"SLURM_GPUS": spec.PerJob, "SLURM_GPUS_PER_NODE": spec.PerNode, "SLURM_GPUS_PER_TASK": spec.PerTask} {
		// The submitting command has already set these variables to what the user typed, which may include the GPU
		// type. Keep that value if it has the right number of GPUs.
		if count := job.GPUs(requested); count > 0 && !strings.HasSuffix(":"+v[name], fmt.Sprint(":", count)) {
			v.set(true, count, name)
		}
	}
	if j.ArrayId != 0 {
		v.set(true, j.ArrayId, "SLURM_ARRAY_JOB_ID")
		v.set(true, j.Indexes, "SLURM_ARRAY_TASK_ID")
		v.set(true, e.array.Count(), "SLURM_ARRAY_TASK_COUNT")
		v.set(true, e.array[0].First, "SLURM_ARRAY_TASK_MIN")
		v.set(true, e.array[len(e.array)-1].Last, "SLURM_ARRAY_TASK_MAX")
		v.set(true, e.array[0].Step, "SLURM_ARRAY_TASK_STEP")
	}
	e.setReleaseVars(v)
}

func (e environment) setNodeVars(v variables) {
	share := e.Job.Shares[e.Share]
	v.set(true, share.Node, "SLURMD_NODENAME", "HOSTNAME")
	v.set(true, e.Share, "SLURM_NODEID")
	v.set(true, share.Cpus, "SLURM_CPUS_ON_NODE")
	v.set(len(e.Gpus) > 0, len(e.Gpus), "SLURM_GPUS_ON_NODE")
	v.set(len(e.Gpus) > 0, cores.List(e.Gpus), "SLURM_JOB_GPUS")
	e.setGPUVars(v, cores.UpTo(len(e.Gpus)))
}

func (e environment) setGPUVars(v variables, positions []int32) {
	for name, value := range cores.GPUVariables(positions, e.AmdGpus, e.GpuUuids...) {
		v.set(true, value, name)
	}
}

// stepVars returns the variables shared by all of a step's tasks on this node.
func (e environment) stepVars(g *v1.StepGrant, l *v1.StepLaunch) variables {
	v := variables{}
	switch {
	case l.Inherit:
		v = e.entryVars(e.Script.Env, l.Env)
	case l.Outside && e.Script.Kind == job.KindAllocation:
		v = e.entryVars(l.Env, e.Script.Env) // an allocation's Script.Env holds only its image's variables
	case l.Outside:
		v = e.entryVars(l.Env)
	default:
		v["TMPDIR"] = "/tmp" // As in Slurm, a step has it even if --export leaves it out.
		v.add(l.Env)
		e.setNodeVars(v)
	}
	if !l.Inherit { // srun sets these from the step's options, which override the job's options.
		srunVars := variables{}
		srunVars.add(l.Env)
		for _, name := range []string{"SLURM_JOB_NAME", "SLURM_NTASKS_PER_NODE", "SLURM_OVERCOMMIT"} {
			if value, ok := srunVars[name]; ok {
				v[name] = value
			}
		}
		if g.Memory[e.Share] > 0 { // The step has less memory than the job.
			source := e.memoryVarsOfStep(srunVars)
			for _, name := range []string{"SLURM_MEM_PER_NODE", "SLURM_MEM_PER_CPU", "SLURM_MEM_PER_GPU"} {
				v.set(source[name] != "", source[name], name)
			}
		}
	}
	maps.DeleteFunc(v, func(name, _ string) bool { // Drop PMIx variables inherited from the parent step.
		return strings.HasPrefix(name, "PMIX_") && !strings.HasPrefix(name, "PMIX_MCA_") && v["PMIX_SERVER_URI3"] != "" && name != "PMIX_SERVER_URI3"
	})
	delete(v, "PMIX_SERVER_URI3")
	shares, counts := sharesOf(g)
	var nodes []string
	var localRanks, cpus, gpus []int32
	for _, share := range shares {
		nodes = append(nodes, e.Job.Shares[share].Node)
	}
	for rank, t := range g.Tasks {
		if t.Share == e.Share {
			localRanks, cpus, gpus = append(localRanks, int32(rank)), append(cpus, t.Cpus...), append(gpus, t.Gpus...)
		}
	}
	v.set(l.Dir != "" && (v["PWD"] != "" || e.SlurmRelease != plain.Release2411), l.Dir, "PWD") // Slurm obeys --export.
	v.set(true, g.Number, "SLURM_STEP_ID", "SLURM_STEPID")
	v.set(true, len(g.Tasks), "SLURM_STEP_NUM_TASKS")
	v.set(true, notation.CompressCounts(counts), "SLURM_STEP_TASKS_PER_NODE")
	v.set(true, notation.CompressHosts(nodes), "SLURM_STEP_NODELIST")
	v.set(true, len(nodes), "SLURM_STEP_NUM_NODES")
	if !l.PreserveEnv {
		v.set(true, len(g.Tasks), "SLURM_NTASKS", "SLURM_NPROCS")
		v.set(true, notation.CompressCounts(counts), "SLURM_TASKS_PER_NODE")
		v.set(true, len(nodes), "SLURM_NNODES")
	}
	if l.Exact && len(cpus) > 0 {
		v.set(true, countDistinct(cpus), "SLURM_CPUS_ON_NODE")
	}
	if len(gpus) > 0 {
		v.set(true, countDistinct(gpus), "SLURM_GPUS_ON_NODE")
	}
	v.set(true, slices.Index(shares, e.Share), "SLURM_NODEID")
	v.set(true, cores.List(localRanks), "SLURM_GTIDS")
	v.set(true, e.firstAddress(), "SLURM_LAUNCH_NODE_IPADDR", "SLURM_SRUN_COMM_HOST")
	v.set(g.CpusPerTask > 0, g.CpusPerTask, "SLURM_CPUS_PER_TASK")
	v.set(l.Pmi, pmiFD, "PMI_FD")
	v.set(l.Pmi, len(g.Tasks), "PMI_SIZE")
	v.set(l.Pmi, fmt.Sprint(e.Job.Id, ".", g.Number), "PMI_JOBID")
	return v
}

func countDistinct(all []int32) int { return len(slicesx.Distinct(all)) }

// gpuVariableNames returns the variables that drivers use to select GPUs.
func gpuVariableNames() iter.Seq[string] { return maps.Keys(cores.GPUVariables(cores.UpTo(1), false)) }

// hideGPUs sets the drivers' variables to empty strings. If they were unset, the drivers would expose all GPUs.
func (v variables) hideGPUs() {
	for name := range gpuVariableNames() {
		v.set(v[name] != "", "", name)
	}
	v.set(false, nil, "SLURM_GPUS_ON_NODE", "SLURM_STEP_GPUS")
}

// taskVars returns the step's variables plus those of one task.
func (e environment) taskVars(step variables, gpus []int32, rank, localRank int, pmi bool) variables {
	v := maps.Clone(step)
	v.set(true, rank, "SLURM_PROCID")
	v.set(true, localRank, "SLURM_LOCALID")
	v.set(pmi, rank, "PMI_RANK")
	e.setGPUVars(v, gpus)
	var numbers []int32
	for position, number := range e.Gpus {
		if len(gpus) == 0 || slices.Contains(gpus, int32(position)) {
			numbers = append(numbers, number)
		}
	}
	v.set(len(numbers) > 0, cores.List(numbers), "SLURM_STEP_GPUS")
	return v
}
