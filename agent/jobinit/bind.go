package jobinit

import (
	"cmp"
	"errors"
	"os"
	"slices"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/job/cores"
)

// binder gives the tasks of a step on this node their processors and GPUs.
type binder struct {
	cpu, gpu   cores.Binding
	own        []cores.CPU // empty: the job shares the node's processors, and no task is bound
	cpus, gpus int         // how many the job has here
	stepGPUs   []int32     // of all tasks of the step here
	err        error
}

func (e environment) binder(g *v1.StepGrant, l *v1.StepLaunch) binder {
	cpu, cpuErr := cores.ParseCPUs(l.CpuBind)
	gpu, gpuErr := cores.ParseGPUs(l.GpuBind)
	b := binder{cpu, gpu, cores.Read(os.DirFS("/"), e.Cpus), int(e.Job.Shares[e.Share].Cpus), len(e.Gpus), nil, errors.Join(cpuErr, gpuErr)}
	kept := 0
	for _, t := range g.Tasks {
		if t.Share == e.Share {
			kept += len(t.Cpus)
			b.stepGPUs = append(b.stepGPUs, t.Gpus...)
		}
	}
	b.stepGPUs = slices.Compact(slices.Sorted(slices.Values(b.stepGPUs)))
	// As in Slurm. A single task of a large job, such as the daemon of an mpirun, must be able to use all of it. More
	// tasks than CPUs are left to the kernel.
	if kept != b.cpus {
		b.cpu.Kind = cmp.Or(b.cpu.Kind, "none")
	}
	return b
}

// bind returns the numbers of a task's processors, and the positions of its GPUs. Either is empty if it gets all.
func (b binder) bind(at *v1.StepTask, local int) (cpus, gpus []int32, err error) {
	t := cores.Task{Local: local, CPUs: at.Cpus, GPUs: at.Gpus}
	// As in Slurm, --gpu-bind overrides --gpus-per-task. A task's own GPUs are its closest already.
	if b.gpu.Kind != "" && b.gpu.Kind != "closest" {
		t.GPUs = b.stepGPUs
	}
	if len(t.GPUs) == 0 {
		t.GPUs = cores.UpTo(b.gpus)
	}
	var gpuErr error
	if len(t.GPUs) > 0 {
		gpus, gpuErr = b.gpu.GPUs(b.cpus, b.gpus, t)
	}
	if len(b.own) > 0 {
		cpus, err = b.cpu.CPUs(b.own, t)
	}
	return cpus, gpus, errors.Join(b.err, gpuErr, err)
}
