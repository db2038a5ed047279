package slurm

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slurm/cmdline"
	"github.com/runink/runink/internal/slurm/job"
	"github.com/runink/runink/internal/slurm/job/cores"
	"github.com/runink/runink/internal/slurm/multiprog"
)

// newStep validates srun's options and program. The returned shape describes a step in an existing job.
func (p *process) newStep(ctx context.Context, o *options, args []string) (s *step, shape *v1.StepShape, err error) {
	dir, err := syscall.Getwd()
	if err != nil {
		return nil, nil, errs.Wrap("get the working directory", err)
	}
	s = &step{
		aborts: make(chan error, 1), process: p, o: o, argv: args, vars: p.ExportedEnv(o, true),
		killOnFailure:    o.Has("kill-on-bad-exit") && o.Choice("kill-on-bad-exit", "", "0", "1") != "0",
		stragglerTimeout: time.Duration(cmdline.Value(o, "wait", parseUnsigned)) * time.Second,
	}
	if mode := o.Text("open-mode"); len(mode) == 1 { // sbatch exports the mode as a single letter
		o.Rewrite("open-mode", map[string]string{"a": "append", "t": "truncate"}[mode])
	}
	var inherited *v1.StepShape
	if o.Has("jobid") {
		if s.job, err = p.resolveJobID(ctx, o); err != nil {
			return nil, nil, err
		}
		inherited = s.extractJobVariables()
	}
	s.spec = p.jobSpec(o, dir)
	s.limit = time.Duration(min(s.spec.TimeLimitSeconds, 3650*cmdline.Day)) * time.Second
	if err := s.readPrograms(inherited); err != nil {
		return nil, nil, err
	}
	s.exportOptions()
	s.checkValues()
	if err := s.checkDirectory(ctx); err != nil {
		return nil, nil, err
	}
	shape = &v1.StepShape{
		Tasks: s.spec.Tasks, Nodes: s.spec.Nodes, TasksPerNode: s.spec.TasksPerNode, CpusPerTask: s.spec.CpusPerTask,
		NodeNames: s.spec.NodeNames, ExcludedNodes: s.spec.ExcludedNodes, Relative: int32(cmdline.Value(o, "relative", parseUnsigned)),
		Cyclic: cmdline.Distribution(o) == "cyclic", Overlap: o.Has("overlap") || o.Has("external-launcher"), Overcommit: o.Has("overcommit"),
		GpusPerTask: job.GPUs(s.spec.PerTask), GpusPerNode: job.GPUs(s.spec.PerNode), Gpus: job.GPUs(s.spec.PerJob),
		GpuTypes:  job.GPUsByType(s.spec.PerTask, s.spec.PerNode, s.spec.PerJob),
		TaskNodes: p.TaskNodes(o), Inherited: inherited, IdleFirst: !o.Has("relative"), NoGpus: s.wantsNoGPUs(inherited),
		Memory: max(0, s.spec.Memory), MemoryPerCpu: s.spec.MemoryPerCpu, MemoryPerGpu: s.spec.MemoryPerGpu,
	}
	return s, shape, cmp.Or(o.Err, s.checkProgram())
}

// readPrograms applies --multi-prog, --task-prolog and --task-epilog.
func (s *step) readPrograms(inherited *v1.StepShape) error {
	if !slices.ContainsFunc([]string{"multi-prog", "task-prolog", "task-epilog"}, s.o.Has) {
		return nil
	}
	s.programs = &v1.StepPrograms{
		Args: cmdline.AsBytes(s.argv), Prolog: cmdline.Value(s.o, "task-prolog", cmdline.ParseText), Epilog: cmdline.Value(s.o, "task-epilog", cmdline.ParseText),
	}
	if !s.o.Has("multi-prog") {
		return nil
	}
	f, err := os.Open(s.argv[0])
	if err != nil {
		return errs.Wrap("Could not open multi_prog config file", err)
	}
	defer f.Close()
	text, err := io.ReadAll(io.LimitReader(f, multiprog.MaxSize+1))
	if err == nil {
		s.config, err = multiprog.Parse(string(text))
	}
	if err != nil {
		return cmdline.Invalid("Configuration file %s invalid: %w", s.argv[0], err)
	}
	s.programs.Args, s.programs.Configuration = s.programs.Args[1:], text
	// As in Slurm, the file determines the number of tasks if nothing else does.
	if n := int32(s.config.Tasks()); s.spec.Tasks+s.spec.TasksPerNode+inherited.GetTasks() == 0 && (!s.config.HasDefault() || n > max(1, s.spec.Nodes, inherited.GetNodes())) {
		s.spec.Tasks = n
	}
	return nil
}

// exportOptions sets environment variables for the step options that override the job's options. If srun runs
// outside the job, inherited values are removed, because they describe another job.
func (s *step) exportOptions() {
	export := func(option, name, value string) {
		if s.o.Has(option) {
			s.vars[name] = value
		} else if s.outsideJob() {
			delete(s.vars, name)
		}
	}
	export("job-name", "SLURM_JOB_NAME", s.spec.Name)
	export("ntasks-per-node", "SLURM_NTASKS_PER_NODE", s.o.Text("ntasks-per-node"))
	if s.o.Has("gpus-per-node") {
		s.vars["SLURM_GPUS_PER_NODE"] = s.o.Text("gpus-per-node")
	}
	export("overcommit", "SLURM_OVERCOMMIT", "1")
	if s.job != 0 && max(s.spec.Memory, s.spec.MemoryPerCpu, s.spec.MemoryPerGpu) > 0 {
		for name, size := range map[string]int64{"SLURM_MEM_PER_NODE": s.spec.Memory, "SLURM_MEM_PER_CPU": s.spec.MemoryPerCpu, "SLURM_MEM_PER_GPU": s.spec.MemoryPerGpu} {
			delete(s.vars, name)
			if size > 0 {
				s.vars[name] = decimal(size >> 20)
			}
		}
	}
}

// wantsNoGPUs reports whether the step requests --gres=none or zero GPUs. As in Slurm, a count of zero in one GPU
// option does not override a count that the step inherits from SLURM_GPUS or SLURM_GPUS_PER_TASK. It does override
// SLURM_GPUS_PER_NODE, because Runink also sets that variable for a job's --gres.
func (s *step) wantsNoGPUs(inherited *v1.StepShape) bool {
	if strings.EqualFold(s.o.Text("gres"), "none") {
		return true
	}
	isZero := func(count string) bool { return strings.HasSuffix(":"+count, ":0") }
	zero := slices.ContainsFunc(strings.Split(s.o.Text("gres"), ","), func(item string) bool {
		return strings.HasPrefix(item, "gpu:") && isZero(item)
	}) || slices.ContainsFunc([]string{s.o.Text("gpus"), s.o.Text("gpus-per-node"), s.o.Text("gpus-per-task")}, isZero)
	if !zero || job.GPUs(s.spec.PerJob)+job.GPUs(s.spec.PerNode)+job.GPUs(s.spec.PerTask) > 0 {
		return false
	}
	if inherited.GetGpus() > 0 || inherited.GetGpusPerTask() > 0 {
		s.noticeUnlessQuiet("the step requests 0 GPUs but inherits SLURM_GPUS or SLURM_GPUS_PER_TASK; use --gres=none to hide the GPUs")
		return false
	}
	return true
}

// resolveJobID returns the ID of the job or array element that --jobid refers to.
func (p *process) resolveJobID(ctx context.Context, o *options) (uint64, error) {
	refs, err := parseReferences(o.Text("jobid"))
	if err == nil && (len(refs) != 1 || refs[0].step != "" || refs[0].indexes.Count() > 1) {
		err = cmdline.Invalid("expected a single job or array element")
	}
	o.Fail("jobid", err)
	if err != nil {
		return 0, o.Err
	}
	return p.elementID(ctx, refs[0])
}

// checkDirectory records an error if the directory of --chdir is missing, unless the release leaves that to the nodes.
func (s *step) checkDirectory(ctx context.Context) error {
	_, missing := os.Stat(s.o.Text("chdir"))
	if !s.o.Has("chdir") || missing == nil {
		return nil
	}
	if err := s.loadRelease(ctx); err != nil || s.release().nodesCheckDir {
		return err
	}
	s.o.Fail("chdir", missing)
	return nil
}

func (s *step) checkValues() {
	o := s.o
	if mpi := o.Text("mpi"); !slices.Contains([]string{"", "none", "pmi2", "pmix", "pmix_v3", "pmix_v4", "pmix_v5"}, mpi) {
		o.Fail("mpi", cmdline.Unsupported("this MPI interface").WithHint("use pmix, pmi2 or none, or start the program with mpirun"))
	}
	cmdline.Value(o, "cpu-bind", cores.ParseCPUs)
	cmdline.Value(o, "gpu-bind", cores.ParseGPUs)
	switch {
	case slices.Contains([]string{"", "*", "block", "cyclic", "arbitrary"}, cmdline.Distribution(o)):
	case s.MayIgnore(o, "distribution"):
		s.Notice("Runink ignores SLURM_DISTRIBUTION=%.40s", o.Text("distribution"))
	default:
		o.Fail("distribution", cmdline.Unsupported("this distribution").WithHint("use block, cyclic or arbitrary"))
	}
	if slices.Contains(strings.Split(strings.ToLower(o.Text("distribution")), ","), "pack") {
		s.Notice("Runink ignores Pack in --distribution; use --nodes to pack the tasks onto fewer nodes")
	}
}

// checkProgram rejects heterogeneous steps. Slurm treats every lone colon as the start of another component. Runink
// does so only if the colon is followed by a program or an srun option, and the command does not expect a colon.
// Otherwise the colon is kept as an argument, as in "cut -d : -f1".
func (s *step) checkProgram() error {
	for i, arg := range s.argv {
		if arg != ":" {
			continue
		}
		if i == 0 || !takesColon(s.argv[:i]) && isComponent(s.argv[i+1:]) {
			return cmdline.Heterogeneous()
		}
		s.noticeUnlessQuiet("the colon is passed to the program as an argument; Slurm would start a second component there")
	}
	if _, err := exec.LookPath(s.argv[0]); s.Getenv("SLURM_TEST_EXEC") != "" && err != nil {
		return errs.Wrap("SLURM_TEST_EXEC", err)
	}
	return nil
}

// takesColon reports whether a command evidently continues with a colon: it ends in one of the usual options for a
// separator, or its program has colons in its own syntax.
func takesColon(command []string) bool {
	return slices.Contains([]string{"-d", "-F", "-s", "-t", "--delimiter", "--field-separator", "--sep", "--separator"}, command[len(command)-1]) ||
		slices.Contains([]string{"expr", "grep", "mpiexec", "mpirun", "tr"}, stepName(command))
}

func isComponent(words []string) bool {
	positional, err := srunCommand().options.Arguments(words)
	if err != nil || len(words) == 0 {
		return false
	} else if len(positional) < len(words) {
		return true
	}
	_, pathErr := exec.LookPath(positional[0])
	_, cwdErr := exec.LookPath("./" + positional[0])
	return pathErr == nil || cwdErr == nil || strings.HasPrefix(positional[0], "./")
}

// extractJobVariables removes the options that were set only by the job's environment variables, because those
// options describe the job rather than the step. It returns the removed values, so that the job can detect whether a
// script has changed the variables for its steps.
func (s *step) extractJobVariables() *v1.StepShape {
	s.ReadVariables(s.o, "SLURM_STEP_GRES=gres")
	count := func(option string) int32 {
		if !s.o.FromVariable(option) || s.outsideJob() {
			return 0
		}
		return s.lastCount(option, s.o.Text(option))
	}
	inherited := &v1.StepShape{
		Tasks: count("ntasks"), Nodes: count("nodes"), TasksPerNode: count("ntasks-per-node"),
		Gpus: count("gpus"), GpusPerNode: count("gpus-per-node"), GpusPerTask: count("gpus-per-task"),
	}
	const jobOnlyOptions = ` cores-per-socket gpus gpus-per-node gpus-per-task job-name mem mem-per-cpu mem-per-gpu nodes ntasks ntasks-per-gpu ntasks-per-node sockets-per-node tres-per-task`
	// If --ntasks-per-gpu is given without another GPU or task option, it applies to the job's GPUs. In that case,
	// keep the --gpus and --gpus-per-node values that came from the job's variables.
	onCommandLine := func(name string) bool { return s.o.Has(name) && !s.o.FromVariable(name) }
	perGPU := onCommandLine("ntasks-per-gpu") && !slices.ContainsFunc([]string{"gpus", "gpus-per-node", "gres", "ntasks"}, onCommandLine)
	for _, names := range (cmdline.Syntax{Supported: allocationOptions + jobOnlyOptions}).Names() {
		if s.o.FromVariable(names[0]) && (!perGPU || names[0] != "gpus" && names[0] != "gpus-per-node") {
			s.o.Remove(names[0])
		}
	}
	return inherited
}

// lastCount parses the number at the end of a variable's value, as in 2 or h100:2. It returns 0 for a list.
func (s *step) lastCount(option, text string) int32 {
	if text == "" || strings.Contains(text, ",") || strings.HasSuffix(":"+text, ":0") {
		return 0
	}
	n, err := cmdline.ParseCount(text[strings.LastIndexByte(text, ':')+1:])
	if err != nil && !strings.HasPrefix(option, "gpus") {
		// GPU options get no notice, because their variables may hold a GPU type without a count. That means one GPU,
		// which the job has already requested.
		s.Notice("ignoring the environment variable for --%s: %v", option, err)
	}
	return n
}

// checkContainer refuses a --container that is not the job's, because a step always runs in the job's root file system.
func (s *step) checkContainer(ctx context.Context) error {
	if s.spec.Container == "" {
		return nil
	}
	jobs, err := s.list(ctx, &v1.ListJobsRequest{Ids: []uint64{s.job}})
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(jobs, func(j *v1.Job) bool { return j.Id == s.job && j.Spec.Container == s.spec.Container }) {
		return cmdline.Invalid("--container=%s: a step cannot have another root file system than its job %d", s.o.Text("container"), s.job).
			WithHint("pass --container to the sbatch or salloc that creates the job")
	}
	s.o.Remove("container")
	return nil
}

// applyJobDefaults fills in the parts of shape that the options leave unset. It takes them from the job's variables,
// which a script may have changed.
func (s *step) applyJobDefaults(shape *v1.StepShape) {
	var ignored []string
	for _, names := range (cmdline.Syntax{Supported: allocationOptions}).Names() {
		if s.o.Has(names[0]) {
			ignored = append(ignored, "--"+names[0])
		}
	}
	if len(ignored) > 0 {
		s.Notice("a step in an existing job ignores %s", strings.Join(ignored, ", "))
	}
	if s.outsideJob() {
		return
	}
	if !slices.ContainsFunc([]string{"ntasks", "nodes", "ntasks-per-node", "ntasks-per-gpu", "nodelist", "nodefile", "exclude", "relative"}, s.o.Has) {
		shape.Tasks = cmp.Or(shape.Inherited.Tasks, shape.Tasks)
	}
	if shape.CpusPerTask == 0 {
		shape.CpusPerTask = s.lastCount("cpus-per-task", s.Getenv("SLURM_CPUS_PER_TASK"))
		shape.Inherited.CpusPerTask = shape.CpusPerTask
	}
	if len(shape.ExcludedNodes) == 0 && shape.Relative == 0 { // If a range of nodes is given, the step uses as many nodes as the job has, up to the maximum.
		shape.Nodes = max(shape.Nodes, min(s.spec.MaxNodes, s.lastCount("nodes", s.Getenv("SLURM_JOB_NUM_NODES"))))
		if shape.Nodes > s.spec.Nodes && (shape.Tasks == 0 || shape.Tasks > s.spec.Nodes) {
			s.noticeUnlessQuiet(fmt.Sprintf("the step uses up to %d nodes of its range; set --nodes=%d for the fewest", shape.Nodes, s.spec.Nodes))
		}
	}
	// A step that is started from inside another step always overlaps. Otherwise it would wait for the CPUs that its
	// parent step holds.
	shape.Overlap = shape.Overlap || s.Getenv("SLURM_STEP_ID") != ""
}

// isExact reports whether the step requests only a subset of the job's CPUs.
func (s *step) isExact() bool {
	return s.o.Has("exact") || s.o.Has("exclusive") && !s.o.FromVariable("exclusive") || s.o.Has("cpus-per-task")
}

// cpuBinding returns the step's CPU binding. Without an explicit --cpu-bind, each task gets its own CPUs even in a
// step that uses only a subset of the job.
func (s *step) cpuBinding() string {
	text := s.o.Text("cpu-bind")
	switch b, _ := cores.ParseCPUs(text); { // checkValues has already reported the error
	case b.Kind != "":
	case s.o.Has("whole"):
		text += ",none"
	case s.isExact():
		text += ",threads"
	}
	return text
}
