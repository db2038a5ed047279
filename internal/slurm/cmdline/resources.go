package cmdline

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/slurm/job/plain"
)

// setResources applies the options that request named resources to s.
func setResources(s *plain.Spec, o *Options) {
	add := func(counts *map[string]int64, option string, parse func(string) (string, int64, error)) {
		for _, item := range o.List(option) {
			name, count, err := parse(item)
			o.Fail(option, err)
			if err != nil || count == 0 {
				continue
			}
			if *counts == nil {
				*counts = map[string]int64{}
			}
			(*counts)[name] = count
		}
	}
	gpus := func(item string) (string, int64, error) { return parseGres("gpu:" + item) }
	add(&s.PerNode, "gres", parseGres)
	add(&s.PerNode, "gpus-per-node", gpus)
	add(&s.PerTask, "gpus-per-task", gpus)
	add(&s.PerJob, "gpus", gpus)
	add(&s.PerJob, "licenses", func(item string) (string, int64, error) {
		name, count, err := parseGres(strings.Replace(item, "*", ":", 1))
		return "licence/" + name, count, err
	})
	setTasksPerGPU(s, o)
	// As in Slurm, the GPU counts per job, per node and per task all describe the same GPUs. If several are given,
	// their ratios supply any missing node and task counts, and only the most fine-grained GPU count is kept.
	total, perNode, perTask := CountGPUs(s.PerJob), CountGPUs(s.PerNode), CountGPUs(s.PerTask)
	derive := func(count *int32, whole, part int64) {
		if *count == 0 && whole > 0 && part > 0 {
			*count = int32(max(1, whole/part))
		}
	}
	derive(&s.Nodes, total, perNode)
	derive(&s.Tasks, total, perTask)
	derive(&s.TasksPerNode, perNode, perTask)
	inheritGPUType(s.PerNode, s.PerJob)
	inheritGPUType(s.PerTask, s.PerNode)
	inheritGPUType(s.PerTask, s.PerJob)
	if perTask > 0 {
		o.Fail("gpus-per-task", cmp.Or(dropGPUsFor(s.PerJob, s.PerTask), dropGPUsFor(s.PerNode, s.PerTask)))
	} else if perNode > 0 {
		o.Fail("gpus", dropGPUsFor(s.PerJob, s.PerNode))
	}
}

// dropGPUsFor removes the GPUs of whole, which part describes too. It fails if the job would lose a type that way.
func dropGPUsFor(whole, part map[string]int64) (err error) {
	for _, name := range slices.Sorted(maps.Keys(whole)) {
		if kind, isTyped := strings.CutPrefix(name, "gpu/"); isTyped && part[name]+part["gpu"] == 0 {
			err = fmt.Errorf("the GPU type %s is missing from the count per node or per task; name the same types in all options", kind)
		}
		if isGPU(name) {
			delete(whole, name)
		}
	}
	return err
}

// inheritGPUType gives the untyped GPUs of part the type that all GPUs of whole have, if there is one.
func inheritGPUType(part, whole map[string]int64) {
	for name, count := range whole {
		if strings.HasPrefix(name, "gpu/") && count == CountGPUs(whole) && part["gpu"] > 0 {
			part[name] += part["gpu"]
			delete(part, "gpu")
		}
	}
}

// setTasksPerGPU applies --ntasks-per-gpu. It derives the task count from the GPU count, or else the GPU count from
// the task count. With only a node count, the job gets as many GPUs as nodes.
func setTasksPerGPU(s *plain.Spec, o *Options) {
	const option = "ntasks-per-gpu"
	tasksPerGPU := int64(Value(o, option, ParseCount))
	if tasksPerGPU == 0 {
		return
	}
	if s.Nodes > 0 && s.Tasks+s.TasksPerNode == 0 && CountGPUs(s.PerJob)+CountGPUs(s.PerNode) == 0 {
		s.Tasks = countOf(o, "tasks", int64(s.Nodes)*tasksPerGPU)
	}
	gpus, tasks := &s.PerJob, &s.Tasks
	if CountGPUs(s.PerNode) > 0 || CountGPUs(s.PerJob) == 0 && s.TasksPerNode > 0 {
		gpus, tasks = &s.PerNode, &s.TasksPerNode
	}
	if CountGPUs(*gpus) == 0 && int64(*tasks) >= tasksPerGPU {
		if *gpus == nil {
			*gpus = map[string]int64{}
		}
		(*gpus)["gpu"] = int64(*tasks) / tasksPerGPU
	}
	switch want := tasksPerGPU * CountGPUs(*gpus); {
	case CountGPUs(s.PerTask) > 0:
		o.Fail(option, errors.New("--ntasks-per-gpu and --gpus-per-task are mutually exclusive"))
	case want == 0:
		o.Fail(option, errors.New("this option requires --gpus, --gres, --nodes or a large enough --ntasks"))
	case want > maxCount:
		o.Fail(option, fmt.Errorf("a job can have at most %d tasks", maxCount))
	case *tasks != 0 && int64(*tasks) != want:
		o.Fail(option, fmt.Errorf("%d tasks do not match %d tasks per GPU", *tasks, tasksPerGPU))
	default:
		*tasks = int32(want)
	}
	// With one task per GPU, each task gets its own GPU, provided that all GPUs are of one type.
	names := slices.DeleteFunc(slices.Collect(maps.Keys(*gpus)), func(name string) bool { return !isGPU(name) })
	if tasksPerGPU == 1 && len(names) == 1 {
		s.PerTask = map[string]int64{names[0]: 1}
	}
}

// GPUBinding returns the value of --gpu-bind, or else the binding that --ntasks-per-gpu implies. One task per GPU
// needs no binding, because setTasksPerGPU has already given each task its own GPU.
func GPUBinding(o *Options) string {
	if tasksPerGPU := Value(o, "ntasks-per-gpu", ParseCount); tasksPerGPU > 1 && !o.Has("gpu-bind") {
		return fmt.Sprint("single:", tasksPerGPU)
	}
	return o.Text("gpu-bind")
}

func isGPU(name string) bool { return name == "gpu" || strings.HasPrefix(name, "gpu/") }

// CountGPUs returns the total number of GPUs of all types.
func CountGPUs(counts map[string]int64) (sum int64) {
	for name, count := range counts {
		if isGPU(name) {
			sum += count
		}
	}
	return sum
}

// parseGres parses NAME[:TYPE][:COUNT]. It returns NAME or NAME/TYPE, and the count, which defaults to 1.
func parseGres(text string) (name string, count int64, err error) {
	parts := strings.Split(strings.TrimPrefix(strings.TrimPrefix(text, "gres:"), "gres/"), ":")
	count = 1
	if last := parts[len(parts)-1]; len(parts) > 1 && strings.Trim(last, Digits) == "" {
		if count, err = strconv.ParseInt(last, 10, 20); err != nil {
			return "", 0, fmt.Errorf("invalid count %q", last)
		}
		parts = parts[:len(parts)-1]
	}
	if strings.EqualFold(text, "none") {
		return "", 0, nil
	}
	if len(parts) > 2 || parts[0] == "" {
		return "", 0, errors.New("expected a name, an optional type and a count, such as gpu:2 or gpu:h100:2")
	}
	name, err = ParseText(strings.Join(parts, "/"))
	return name, count, err
}

// applyTRESPerTask translates --tres-per-task, such as cpu=2,gres/gpu:h100=1, into --cpus-per-task and --gpus-per-task.
func applyTRESPerTask(o *Options) {
	const option = "tres-per-task"
	values := map[string][]string{}
	for _, item := range o.List(option) {
		resource, count, _ := strings.Cut(strings.Replace(strings.Replace(item, "gres:", "gres/", 1), "=", ":", 1), ":")
		switch resource {
		case "cpu":
			values["cpus-per-task"] = []string{count}
		case "gres/gpu":
			values["gpus-per-task"] = append(values["gpus-per-task"], cmp.Or(count, "1"))
		default:
			o.Fail(option, Unsupported(fmt.Sprintf("the resource %.40q for each task", resource)).WithHint("use cpu or gres/gpu, or request it with --gres or --licenses"))
		}
	}
	for name, list := range values {
		s := o.settings[option]
		s.text = strings.Join(list, ",")
		if other := o.settings[name]; other.from == s.from && s.from != variable && other.text != s.text {
			o.Fail(option, fmt.Errorf("the value conflicts with --%s", name))
		} else if other.from < s.from {
			o.settings[name], o.allValues[name] = s, []string{s.text}
		}
	}
	o.Remove(option)
}
