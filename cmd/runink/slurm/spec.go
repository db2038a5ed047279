package slurm

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/job"
)

// jobSpec translates sbatch's options. It records a wrong value in o.err.
func (p *process) jobSpec(o *options, dir string) *v1.JobSpec {
	begin := value(o, "begin", func(text string) (time.Time, error) { return parseTime(text, p.now, true) })
	s := &v1.JobSpec{
		Name:             value(o, "job-name", parseText),
		Herd:             value(o, "account", parseText),
		Partition:        value(o, "partition", parseText),
		Comment:          value(o, "comment", parseText),
		WorkDir:          absolute(dir, value(o, "chdir", parseText)),
		Input:            value(o, "input", parseFileName),
		Output:           value(o, "output", parseFileName),
		Error:            value(o, "error", parseFileName),
		Append:           o.choice("open-mode", "append", "truncate") == "append",
		Tasks:            value(o, "ntasks", parseCount),
		TasksPerNode:     value(o, "ntasks-per-node", parseCount),
		NodeNames:        value(o, "nodelist", parseNodes),
		ExcludedNodes:    value(o, "exclude", parseNodes),
		Qos:              value(o, "qos", parseText),
		Reservation:      value(o, "reservation", parseText),
		Nice:             value(o, "nice", parseNice),
		Scratch:          value(o, "tmp", parseMemory),
		Singleton:        strings.Contains(strings.ToLower(o.text("dependency")), "singleton"),
		CpusPerTask:      value(o, "cpus-per-task", parseCount),
		CpusPerGpu:       value(o, "cpus-per-gpu", parseCount),
		MinCpus:          value(o, "mincpus", parseCount),
		Exclusive:        o.has("exclusive"),
		Labels:           value(o, "constraint", parseConstraint),
		TimeLimitSeconds: value(o, "time", parseLimit),
		Signal:           value(o, "signal", parseWarning),
		Begin:            max(0, begin.Unix()),
		NoRequeue:        o.overrides("no-requeue", "requeue"),
		Dependencies:     value(o, "dependency", parseDependencies),
		AnyDependency:    strings.Contains(o.text("dependency"), "?"),

		KillOnInvalidDependency: o.choice("kill-on-invalid-dep", "yes", "no") == "yes",
	}
	if root := value(o, "container", parseText); root != "" {
		o.fail("container", job.CheckRoot(root))
		s.Container = absolute(dir, root)
	}
	if o.overrides("nodefile", "nodelist") {
		s.NodeNames = value(o, "nodefile", readNodes)
	}
	nodes := value(o, "nodes", parseNodeRange)
	s.Nodes, s.MaxNodes = nodes[0], nodes[1]
	setResources(s, o)
	if s.Tasks > 0 && s.Tasks < s.Nodes {
		p.notice("%d tasks cannot run on %d nodes, so the job gets %[1]d", s.Tasks, s.Nodes)
	}
	if !slices.Contains([]string{"", "exclusive", "1", "yes"}, o.text("exclusive")) {
		o.fail("exclusive", unsupported("nodes that are shared by user or label").WithHint("use --exclusive without a value"))
	}
	if first, _, several := strings.Cut(s.Partition, ","); several {
		s.Partition = first
		p.notice("a job waits in one partition; Runink uses the first, %s", first)
	}
	setMemory(s, o)
	setArray(s, o)
	checkMailTypes(o)
	return s
}

func parseFileName(text string) (string, error) {
	if strings.EqualFold(text, "none") {
		return "/dev/null", nil
	}
	return parseText(text)
}

// setMemory takes the memory option of the highest source, which may have only one.
func setMemory(s *v1.JobSpec, o *options) {
	const wholeNode = -1
	names := []string{"mem", "mem-per-cpu", "mem-per-gpu"}
	slices.SortStableFunc(names, func(a, b string) int { return cmp.Compare(o.given[b].from, o.given[a].from) })
	switch name, size := names[0], value(o, names[0], parseMemory); {
	case !o.has(name):
	case o.given[name].from == o.given[names[1]].from:
		o.fail(name, fmt.Errorf("--%s and --%s are mutually exclusive", name, names[1]))
	case name == "mem" || size == 0:
		s.Memory = cmp.Or(size, wholeNode)
	case name == "mem-per-cpu":
		s.MemoryPerCpu = size
	default:
		s.MemoryPerGpu = size
	}
}

func setArray(s *v1.JobSpec, o *options) {
	if !o.has("array") || o.err != nil {
		return
	}
	text, limit, limited := strings.Cut(strings.NewReplacer("[", "", "]", "").Replace(o.text("array")), "%")
	indexes, err := job.ParseIndexes(text)
	throttle, limitErr := strconv.ParseUint(limit, 10, 31)
	if limited && limitErr != nil {
		err = errors.New("expected a number after %")
	}
	if err != nil {
		// Slurm leaves this check to its controller, so the exit code is that of a refused job.
		o.err = invalid("%sInvalid job array specification: %w", o.given["array"].place, err)
	}
	s.Array, s.Throttle = indexes.String(), int32(throttle)
}

func checkMailTypes(o *options) {
	const known = "NONE BEGIN END FAIL REQUEUE ALL INVALID_DEPEND STAGE_OUT TIME_LIMIT TIME_LIMIT_90 TIME_LIMIT_80 TIME_LIMIT_50 ARRAY_TASKS"
	for _, word := range o.list("mail-type") {
		if !slices.Contains(strings.Fields(known), strings.ToUpper(word)) {
			o.fail("mail-type", fmt.Errorf("expected some of %s", known))
		}
	}
}
