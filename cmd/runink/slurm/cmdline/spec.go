package cmdline

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/runink/runink/internal/job/notation"
	"github.com/runink/runink/internal/job/plain"
)

// JobSpec translates sbatch's options. It records a wrong value in o.Err.
func (p *Process) JobSpec(o *Options, dir string) *plain.Spec {
	begin := Value(o, "begin", func(text string) (time.Time, error) { return ParseTime(text, p.Now, true) })
	s := &plain.Spec{
		Name:             Value(o, "job-name", ParseText),
		Herd:             Value(o, "account", ParseText),
		Partition:        Value(o, "partition", ParseText),
		Comment:          Value(o, "comment", ParseText),
		WorkDir:          Absolute(dir, Value(o, "chdir", ParseText)),
		Input:            Value(o, "input", parseFileName),
		Output:           Value(o, "output", parseFileName),
		Error:            Value(o, "error", parseFileName),
		Append:           o.Choice("open-mode", "append", "truncate") == "append",
		Tasks:            Value(o, "ntasks", ParseCount),
		TasksPerNode:     Value(o, "ntasks-per-node", ParseCount),
		NodeNames:        Value(o, "nodelist", ParseNodes),
		ExcludedNodes:    Value(o, "exclude", ParseNodes),
		Qos:              Value(o, "qos", ParseText),
		Reservation:      Value(o, "reservation", ParseText),
		Nice:             Value(o, "nice", ParseNice),
		Scratch:          Value(o, "tmp", ParseMemory),
		Singleton:        strings.Contains(strings.ToLower(o.Text("dependency")), "singleton"),
		CpusPerTask:      Value(o, "cpus-per-task", ParseCount),
		CpusPerGpu:       Value(o, "cpus-per-gpu", ParseCount),
		MinCpus:          Value(o, "mincpus", ParseCount),
		Exclusive:        o.Has("exclusive"),
		Labels:           Value(o, "constraint", parseConstraint),
		TimeLimitSeconds: Value(o, "time", ParseLimit),
		Signal:           Value(o, "signal", parseWarning),
		Begin:            max(0, begin.Unix()),
		NoRequeue:        o.Overrides("no-requeue", "requeue"),
		Dependencies:     Value(o, "dependency", parseDependencies),
		AnyDependency:    strings.Contains(o.Text("dependency"), "?"),

		KillOnInvalidDependency: o.Choice("kill-on-invalid-dep", "yes", "no") == "yes",
	}
	if root := Value(o, "container", ParseText); root != "" {
		o.Fail("container", notation.CheckRoot(root))
		s.Container = Absolute(dir, root)
	}
	if o.Overrides("nodefile", "nodelist") {
		s.NodeNames = Value(o, "nodefile", readNodes)
	}
	nodes := Value(o, "nodes", parseNodeRange)
	s.Nodes, s.MaxNodes = nodes[0], nodes[1]
	setResources(s, o)
	if s.Tasks > 0 && s.Tasks < s.Nodes {
		p.Notice("%d tasks cannot run on %d nodes, so the job gets %[1]d", s.Tasks, s.Nodes)
	}
	if !slices.Contains([]string{"", "exclusive", "1", "yes"}, o.Text("exclusive")) {
		o.Fail("exclusive", Unsupported("nodes that are shared by user or label").WithHint("use --exclusive without a value"))
	}
	if first, _, several := strings.Cut(s.Partition, ","); several {
		s.Partition = first
		p.Notice("a job waits in one partition; Runink uses the first, %s", first)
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
	return ParseText(text)
}

// setMemory takes the memory option of the highest source, which may have only one.
func setMemory(s *plain.Spec, o *Options) {
	const wholeNode = -1
	names := []string{"mem", "mem-per-cpu", "mem-per-gpu"}
	slices.SortStableFunc(names, func(a, b string) int { return cmp.Compare(o.given[b].from, o.given[a].from) })
	switch name, size := names[0], Value(o, names[0], ParseMemory); {
	case !o.Has(name):
	case o.given[name].from == o.given[names[1]].from:
		o.Fail(name, fmt.Errorf("--%s and --%s are mutually exclusive", name, names[1]))
	case name == "mem" || size == 0:
		s.Memory = cmp.Or(size, wholeNode)
	case name == "mem-per-cpu":
		s.MemoryPerCpu = size
	default:
		s.MemoryPerGpu = size
	}
}

func setArray(s *plain.Spec, o *Options) {
	if !o.Has("array") || o.Err != nil {
		return
	}
	text, limit, limited := strings.Cut(strings.NewReplacer("[", "", "]", "").Replace(o.Text("array")), "%")
	indexes, err := notation.ParseIndexes(text)
	throttle, limitErr := strconv.ParseUint(limit, 10, 31)
	if limited && limitErr != nil {
		err = errors.New("expected a number after %")
	}
	if err != nil {
		// Slurm leaves this check to its controller, so the exit code is that of a refused job.
		o.Err = Invalid("%sInvalid job array specification: %w", o.given["array"].place, err)
	}
	s.Array, s.Throttle = indexes.String(), int32(throttle)
}

func checkMailTypes(o *Options) {
	const known = "NONE BEGIN END FAIL REQUEUE ALL INVALID_DEPEND STAGE_OUT TIME_LIMIT TIME_LIMIT_90 TIME_LIMIT_80 TIME_LIMIT_50 ARRAY_TASKS"
	for _, word := range o.List("mail-type") {
		if !slices.Contains(strings.Fields(known), strings.ToUpper(word)) {
			o.Fail("mail-type", fmt.Errorf("expected some of %s", known))
		}
	}
}
