package cmdline

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/runink/runink/internal/slurm/job/notation"
	"github.com/runink/runink/internal/slurm/job/plain"
)

// JobSpec builds a job spec from sbatch's options. It records an invalid value in o.Err.
func (p *Process) JobSpec(o *Options, dir string) *plain.Spec {
	applyTRESPerTask(o)
	parseTime := func(text string) (time.Time, error) { return ParseTime(text, p.Now, true) }
	begin, deadline := Value(o, "begin", parseTime), Value(o, "deadline", parseTime)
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
		Overcommit:       o.Has("overcommit"),
		Labels:           Value(o, "constraint", parseConstraint),
		TimeLimitSeconds: Value(o, "time", ParseRequestedLimit),
		Signal:           Value(o, "signal", parseWarningSignal),
		Begin:            max(0, begin.Unix()),
		Deadline:         max(0, deadline.Unix()),
		NoRequeue:        o.Overrides("no-requeue", "requeue"),
		Requeue:          o.Overrides("requeue", "no-requeue"),
		Dependencies:     Value(o, "dependency", ParseDependencies),
		AnyDependency:    strings.Contains(o.Text("dependency"), "?"),

		KillOnInvalidDependency: o.Choice("kill-on-invalid-dep", "yes", "no") == "yes",
	}
	if root := Value(o, "container", ParseText); root != "" {
		o.Fail("container", notation.CheckRoot(root))
		s.Container = Absolute(dir, root)
	}
	p.setLayout(s, o)
	setResources(s, o)
	p.noteOtherGPUCount(s, o)
	if s.Tasks > 0 && s.Tasks < s.Nodes {
		p.Notice("%d tasks cannot run on %d nodes, so the node count is reduced to %[1]d", s.Tasks, s.Nodes)
	}
	if mode := o.Choice("exclusive", "", "exclusive", "1", "yes", "user", "mcs"); mode == "user" || mode == "mcs" {
		p.Notice("the job gets whole nodes and will not share them, even with other jobs of the same user")
	}
	p.setMail(s, o)
	setMemory(s, o)
	setArray(s, o)
	return s
}

// MailEvents returns the supported events of --mail-type. ALL stands for the first five.
func MailEvents() []string {
	return []string{"BEGIN", "END", "FAIL", "REQUEUE", "INVALID_DEPEND", "TIME_LIMIT", "ARRAY_TASKS"}
}

// setMail applies --mail-type and --mail-user. Like Slurm, it skips unknown events.
func (p *Process) setMail(s *plain.Spec, o *Options) {
	known := MailEvents()
	var ignored []string
	for _, word := range o.List("mail-type") {
		word = strings.ToUpper(strings.TrimSpace(word))
		switch {
		case word == "NONE":
			s.MailOn = nil
		case word == "ALL":
			s.MailOn = append(s.MailOn, known[:5]...)
		case slices.Contains(known, word):
			s.MailOn = append(s.MailOn, word)
		default:
			ignored = append(ignored, word)
		}
	}
	if len(ignored) > 0 {
		p.Notice("no email will be sent for %.80q", strings.Join(ignored, ","))
	}
	slices.Sort(s.MailOn)
	s.MailOn, s.MailTo = slices.Compact(s.MailOn), Value(o, "mail-user", ParseText)
}

func parseFileName(text string) (string, error) {
	if strings.EqualFold(text, "none") {
		return "/dev/null", nil
	}
	return ParseText(text)
}

// setMemory applies one of --mem, --mem-per-cpu and --mem-per-gpu. The command line takes precedence over
// environment variables, and those take precedence over #SBATCH directives. It is an error if the winning source
// sets two of these options.
func setMemory(s *plain.Spec, o *Options) {
	const wholeNode = -1
	names := []string{"mem", "mem-per-cpu", "mem-per-gpu"}
	slices.SortStableFunc(names, func(a, b string) int { return cmp.Compare(o.settings[b].from, o.settings[a].from) })
	switch name, size := names[0], Value(o, names[0], ParseMemory); {
	case !o.Has(name):
	case o.settings[name].from == o.settings[names[1]].from:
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
		// Slurm checks the array specification in its controller, not in sbatch. Bypass o.Fail, so that sbatch exits
		// with the code for a rejected job and not the code for a usage error.
		o.Err = Invalid("%sInvalid job array specification: %w", o.settings["array"].location, err)
	}
	s.Array, s.Throttle = indexes.String(), int32(throttle)
}

// ParseRequestedLimit is like ParseLimit, but returns plain.Unlimited for no limit. In a request, 0 means the default.
func ParseRequestedLimit(text string) (int64, error) {
	seconds, err := ParseLimit(text)
	return cmp.Or(seconds, plain.Unlimited), err
}
