package filter

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"

	"cel.dev/cel-go/cel"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/slurm/cmdline"
	"github.com/runink/runink/internal/slurm/job"
	"github.com/runink/runink/internal/slurm/job/plain"
)

// unbounded is the value of minutes or memory_mib for a job that requests as much as possible. Such a job must not pass
// as a small job, or as a job that omits the option.
const unbounded = math.MaxInt32

// variables returns what a condition can read. A job without shares is a request that has not been sized yet.
func variables(j *v1.Job) map[string]any {
	s := j.Spec
	nodes := int64(job.MinNodes(s))
	if s.TasksPerNode > 0 {
		nodes = max(nodes, int64((s.Tasks+s.TasksPerNode-1)/s.TasksPerNode))
	}
	tasks := cmp.Or(int64(s.Tasks), nodes*int64(max(1, s.TasksPerNode)))
	gpus := int64(job.GPUs(s.PerJob)) + nodes*int64(job.GPUs(s.PerNode)) + tasks*int64(job.GPUs(s.PerTask))
	cpus := max(tasks*int64(max(1, s.CpusPerTask)), nodes*int64(s.MinCpus), gpus*int64(s.CpusPerGpu))
	memory := max(nodes*s.Memory, cpus*s.MemoryPerCpu, gpus*s.MemoryPerGpu)
	if s.Memory < 0 {
		memory = unbounded << 20
	}
	minutes := (s.TimeLimitSeconds + 59) / 60
	if s.TimeLimitSeconds == plain.Unlimited {
		minutes = unbounded
	}
	if len(j.Shares) > 0 {
		nodes, tasks, cpus, gpus, memory = int64(len(j.Shares)), 0, 0, 0, 0
		minutes = cmp.Or(minutes, unbounded)
	}
	for _, share := range j.Shares {
		tasks, cpus, gpus, memory = tasks+int64(share.Tasks), cpus+int64(share.Cpus), gpus+int64(job.GPUs(share.Named)), memory+share.Memory
	}
	var resources []string
	for _, requested := range []map[string]int64{s.PerJob, s.PerNode, s.PerTask} {
		resources = append(resources, slices.Sorted(maps.Keys(requested))...)
	}
	return map[string]any{
		"user": j.User, "account": s.Herd, "partition": s.Partition, "qos": s.Qos, "reservation": s.Reservation,
		"name": s.Name, "comment": s.Comment, "work_dir": s.WorkDir, "container": s.Container,
		"nodes": nodes, "tasks": tasks, "cpus": cpus, "gpus": gpus, "memory_mib": memory >> 20, "minutes": minutes, "nice": int64(s.Nice),
		"interactive": s.Allocation, "exclusive": s.Exclusive, "array": s.Array != "",
		"constraints": s.Labels, "nodelist": s.NodeNames, "resources": resources,
	}
}

func declarations() (all []cel.EnvOption) {
	for name, value := range variables(&v1.Job{Spec: &v1.JobSpec{}}) {
		t := cel.StringType
		switch value.(type) {
		case int64:
			t = cel.IntType
		case bool:
			t = cel.BoolType
		case []string:
			t = cel.ListType(cel.StringType)
		}
		all = append(all, cel.Variable(name, t))
	}
	return all
}

func setOptions(s *v1.JobSpec, options map[string]string) (err error) {
	texts := map[string]*string{"account": &s.Herd, "comment": &s.Comment, "partition": &s.Partition, "qos": &s.Qos, "reservation": &s.Reservation}
	for name, value := range options {
		switch {
		case texts[name] != nil:
			*texts[name] = value
		case name == "time":
			s.TimeLimitSeconds, err = cmdline.ParseRequestedLimit(value)
		case name == "nice":
			s.Nice, err = cmdline.ParseNice(value)
		case name == "constraint":
			s.Labels = append(s.Labels, value)
		default:
			err = errors.New("a filter can set only account, comment, constraint, nice, partition, qos, reservation and time")
		}
		if err != nil {
			return fmt.Errorf("%s=%s: %w", name, value, err)
		}
	}
	return nil
}
