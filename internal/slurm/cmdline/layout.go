package cmdline

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/internal/slurm/job/notation"
	"github.com/runink/runink/internal/slurm/job/plain"
)

// This file parses the options that determine the number of tasks and the nodes that they run on.

// arbitraryNodes is the variable that passes each task's node from sbatch and salloc to srun.
const arbitraryNodes = "SLURM_ARBITRARY_NODELIST"

// ParseNodes parses a host list. If text is a path, it reads the host lists from that file.
func ParseNodes(text string) ([]string, error) {
	hosts, err := parseHosts(text)
	if strings.Contains(text, "/") {
		hosts = distinct(hosts)
	}
	return hosts, err
}

func parseHosts(text string) ([]string, error) {
	if strings.Contains(text, "/") {
		return readHosts(text)
	}
	if _, err := ParseText(text); err != nil {
		return nil, err
	}
	return notation.ExpandHosts(text)
}

// readHosts reads a file of host lists, which may contain comments. As in MPI host files, a host may be repeated, or
// written as HOST*COUNT.
func readHosts(file string) (hosts []string, err error) {
	f, err := os.Open(file)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	raw, err := io.ReadAll(io.LimitReader(f, maxScript+1))
	if err != nil {
		return nil, err
	}
	text, textErr := ParseText(string(raw))
	for line := range strings.Lines(text) {
		line, _, _ = strings.Cut(line, "#")
		for _, item := range notation.SplitList(strings.TrimSpace(line)) {
			list, times, _ := strings.Cut(item, "*")
			count, countErr := ParseCount(cmp.Or(times, "1"))
			expanded, err := notation.ExpandHosts(list)
			if err := cmp.Or(countErr, err); err != nil {
				return nil, fmt.Errorf("%s: %w", file, err)
			} else if len(hosts)+len(expanded)*int(count) > maxCount {
				return nil, fmt.Errorf("%s lists more than %d hosts", file, maxCount)
			}
			hosts = append(hosts, slices.Repeat(expanded, int(count))...)
		}
	}
	if textErr != nil || len(hosts) == 0 || len(raw) > maxScript {
		return nil, errors.New("expected a file of node names")
	}
	return hosts, nil
}

func distinct(hosts []string) []string {
	seen := map[string]bool{}
	return slicesx.Without(hosts, func(host string) (repeated bool) {
		repeated, seen[host] = seen[host], true
		return repeated
	})
}

// Distribution returns the first part of --distribution, which determines how tasks are assigned to nodes. The rest
// of the option is the order within a node, which is ignored because tasks always get adjacent CPUs.
func Distribution(o *Options) string {
	order, _, _ := strings.Cut(strings.ReplaceAll(strings.ToLower(o.Text("distribution")), ",", ":"), ":")
	if order == "pack" || order == "nopack" {
		return "*"
	}
	return order
}

// checkDistribution rejects an unknown value of --distribution if the cluster imitates Slurm 24.11. Otherwise the value
// is ignored, because earlier releases ran such scripts.
func (p *Process) checkDistribution(ctx context.Context, o *Options) error {
	order := Distribution(o)
	if slices.Contains([]string{"", "*", "block", "cyclic", "arbitrary"}, order) || strings.HasPrefix(order, "plane") || o.FromVariable("distribution") {
		return nil
	}
	settings, err := p.Settings(ctx)
	if settings.Release == plain.Release2411 {
		o.Fail("distribution", errors.New("expected block, cyclic or arbitrary"))
	}
	return cmp.Or(err, o.Err)
}

// TaskNodes returns the node of each task, if SLURM_HOSTFILE or --distribution=arbitrary specifies them. It records
// any error in o.Err.
func (p *Process) TaskNodes(o *Options) (nodes []string) {
	var err error
	switch file, hasNodeList := p.Getenv("SLURM_HOSTFILE"), o.Has("nodelist") || o.Has("nodefile"); {
	case file != "" && !hasNodeList:
		nodes, err = readHosts(file)
		if err != nil {
			err = fmt.Errorf("SLURM_HOSTFILE: %w", err)
		}
	case Distribution(o) != "arbitrary":
		return nil
	case o.Overrides("nodefile", "nodelist"):
		nodes = Value(o, "nodefile", readHosts)
	case hasNodeList:
		nodes = Value(o, "nodelist", parseHosts)
	default:
		if nodes, err = parseHosts(p.Getenv(arbitraryNodes)); err == nil && len(nodes) == 0 {
			err = errors.New("--distribution=arbitrary requires --nodelist or SLURM_HOSTFILE")
		}
	}
	if err != nil {
		o.Err = cmp.Or[error](o.Err, Invalid("%w", err))
		return nil
	}
	if tasks := int(Value(o, "ntasks", ParseCount)); o.Has("ntasks") && !o.FromVariable("ntasks") {
		if tasks > len(nodes) {
			o.Fail("ntasks", fmt.Errorf("the host file or list has nodes for only %d tasks", len(nodes)))
		}
		nodes = nodes[:min(tasks, len(nodes))]
	}
	if bounds, count := Value(o, "nodes", parseNodeRange), int32(len(distinct(nodes))); o.Has("nodes") && !o.FromVariable("nodes") && (count < bounds[0] || count > max(bounds[0], bounds[1])) {
		o.Fail("nodes", fmt.Errorf("the host file or list puts the tasks on %d nodes", count))
	}
	return nodes
}

// setLayout applies the options for the number and names of nodes to s.
func (p *Process) setLayout(s *plain.Spec, o *Options) {
	bounds := Value(o, "nodes", parseNodeRange)
	s.Nodes, s.MaxNodes, s.NodeNames = bounds[0], bounds[1], Value(o, "nodelist", ParseNodes)
	if o.Overrides("nodefile", "nodelist") {
		s.NodeNames = distinct(Value(o, "nodefile", readHosts))
	}
	if nodes := p.TaskNodes(o); len(nodes) > 0 {
		s.NodeNames, s.Tasks, s.Nodes, s.MaxNodes, s.TasksPerNode = distinct(nodes), int32(len(nodes)), 0, 0, 0
		tasks := map[string]int32{}
		for _, name := range nodes {
			// A job's CPUs are divided evenly among its nodes, so every node must get enough CPUs for the largest
			// number of tasks on any node.
			tasks[name]++
			if !s.Overcommit {
				s.MinCpus = max(s.MinCpus, countOf(o, "CPUs on one node", int64(tasks[name])*int64(max(1, s.CpusPerTask))))
			}
		}
	}
	p.setTasksPerCore(s, o)
	setSwitches(s, o)
}

// setSwitches applies --switches=COUNT[@TIME]. The time is also an option of its own, because Slurm has a separate
// variable for it.
func setSwitches(s *plain.Spec, o *Options) {
	count, wait, hasWait := strings.Cut(o.Text("switches"), "@")
	if !o.Has("switches") || count == "0" {
		return
	}
	var err error
	s.Switches, err = ParseCount(count)
	o.Fail("switches", err)
	option := "switches"
	if o.Has("max-switch-wait") && (!hasWait || o.Overrides("max-switch-wait", "switches")) {
		option, wait, hasWait = "max-switch-wait", o.Text("max-switch-wait"), true
	}
	if hasWait {
		s.SwitchWaitSeconds, err = ParseSeconds(wait)
		o.Fail(option, err)
		if s.SwitchWaitSeconds == 0 { // The cluster would read 0 as its default.
			s.Switches = 0
		}
	}
}

// setTasksPerCore derives the task count if the options specify socket and core counts but no task count. The job
// gets one task per core, or one per thread if a thread count is also specified. For srun, the task count is derived
// only if sockets, cores and threads are all specified.
func (p *Process) setTasksPerCore(s *plain.Spec, o *Options) {
	if !o.Has("extra-node-info") && !o.Has("sockets-per-node") && !o.Has("cores-per-socket") {
		return
	}
	p.Notice("Runink does not select nodes by socket or core count")
	counts := append(strings.Split(o.Text("extra-node-info"), ":"), "", "")
	nodes := max(1, cmp.Or(s.Nodes, int32(len(s.NodeNames))))
	tasks, levelsSet := int64(nodes), 0
	for i, name := range []string{"sockets-per-node", "cores-per-socket", "threads-per-core"} {
		text := o.Text(name)
		if !o.Has(name) {
			name, text = "extra-node-info", counts[i]
		}
		if minText, _, _ := strings.Cut(text, "-"); minText != "" && minText != "*" {
			count, err := ParseCount(minText)
			o.Fail(name, err)
			tasks, levelsSet = min(maxCount+1, tasks*int64(count)), levelsSet+1 // countOf rejects the excess
		}
	}
	fixedNodeCount := (s.Nodes > 0 || len(s.NodeNames) > 0 || o.Has("extra-node-info")) && s.MaxNodes <= s.Nodes
	if fixedNodeCount && s.Tasks == 0 && s.TasksPerNode == 0 && levelsSet > 0 && (p.Name != "srun" || levelsSet == 3) {
		s.Tasks = countOf(o, "tasks", tasks)
		if s.Tasks > nodes {
			p.Notice("the socket and core counts give the job %d tasks; set --ntasks-per-node=1 for one on each node", s.Tasks)
		}
	}
}

// countOf returns a number of tasks or CPUs that follows from several options. If it is too large, it records an error.
func countOf(o *Options, what string, count int64) int32 {
	if count > maxCount {
		o.Err = cmp.Or[error](o.Err, Invalid("the options give the job more than %d %s", maxCount, what).WithHint("request less"))
		return 0
	}
	return int32(count)
}
