package jobinit

import (
	"cmp"
	"errors"
	"os"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/internal/slurm/job/cores"
)

// binder binds a step's tasks on this node to CPUs and GPUs.
type binder struct {
	cpuBinding, gpuBinding cores.Binding
	jobCPUs                []cores.CPU // the job's CPUs; empty if the job shares the node's CPUs, in which case no task is bound
	numCPUs, numGPUs       int         // number of CPUs and GPUs that the job has on this node
	stepGPUs               []int32     // GPUs of all of the step's tasks on this node
	err                    error
}

func (e environment) binder(g *v1.StepGrant, l *v1.StepLaunch) binder {
	cpu, cpuErr := cores.ParseCPUs(l.CpuBind)
	gpu, gpuErr := cores.ParseGPUs(l.GpuBind)
	b := binder{cpu, gpu, cores.Read(os.DirFS("/"), e.Cpus), int(e.Job.Shares[e.Share].Cpus), len(e.Gpus), nil, errors.Join(cpuErr, gpuErr)}
	usedCPUs := 0
	for _, t := range g.Tasks {
		if t.Share == e.Share {
			usedCPUs += len(t.Cpus)
			b.stepGPUs = append(b.stepGPUs, t.Gpus...)
		}
	}
	b.stepGPUs = slicesx.Distinct(b.stepGPUs)
	// As in Slurm, bind by default only if the tasks use exactly the job's CPUs. A single task of a large job, such
	// as mpirun's daemon, must be able to use all of the job's CPUs. If there are more tasks than CPUs, the kernel
	// schedules the tasks.
	if usedCPUs != b.numCPUs {
		b.cpuBinding.Kind = cmp.Or(b.cpuBinding.Kind, "none")
	}
	return b
}

// bind returns a task's CPU numbers and GPU indexes. An empty list means that the task may use all of the job's CPUs
// or GPUs.
func (b binder) bind(placement *v1.StepTask, localRank int) (cpus, gpus []int32, err error) {
	t := cores.Task{Local: localRank, CPUs: placement.Cpus, GPUs: placement.Gpus}
	// As in Slurm, --gpu-bind overrides --gpus-per-task. "closest" needs no override, because a task's own GPUs are
	// already the closest.
	if b.gpuBinding.Kind != "" && b.gpuBinding.Kind != "closest" {
		t.GPUs = b.stepGPUs
	}
	if len(t.GPUs) == 0 {
		t.GPUs = cores.UpTo(b.numGPUs)
	}
	var gpuErr error
	if len(t.GPUs) > 0 {
		gpus, gpuErr = b.gpuBinding.GPUs(b.numCPUs, b.numGPUs, t)
	}
	if len(b.jobCPUs) > 0 {
		cpus, err = b.cpuBinding.CPUs(b.jobCPUs, t)
	}
	return cpus, gpus, errors.Join(b.err, gpuErr, err)
}
