package slurm

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/job"
	"github.com/runink/runink/internal/job/cores"
	"github.com/runink/runink/internal/job/pmix"
	"github.com/runink/runink/internal/slurm/cmdline"
	"github.com/runink/runink/internal/slurm/jobcall"
)

func srunCommand() command {
	return command{
		usage: "[OPTION]... PROGRAM [ARGUMENT]...\nRun tasks in a job, or in a new allocation. Example: srun -n 4 --label hostname",
		run:   (*process).srun, usageCode: 255,
		options: cmdline.Syntax{
			InOrder: true,
			Built: allocationOptions + shapeOptions + `chdir|D= distribution|m= error|e= exact export=$SLURM_EXPORT_ENV input|i= jobid=
				kill-on-bad-exit|K?$SLURM_KILL_BAD_EXIT label|l$SLURM_LABELIO mpi=$SLURM_MPI_TYPE open-mode=$SLURM_OPEN_MODE output|o= overcommit|O$SLURM_OVERCOMMIT
				overlap$SLURM_OVERLAP propagate? pty relative|r= unbuffered|u$SLURM_UNBUFFEREDIO wait|W=
				cpu-bind|cpu_bind=$SLURM_CPU_BIND gpu-bind=$SLURM_GPU_BIND whole cpus-per-task|c=$SRUN_CPUS_PER_TASK`,
			Tuning: cmdline.TuningOptions + `accel-bind= gpu-freq= disable-status|X external-launcher msg-timeout= preserve-env|E
				quit-on-interrupt slurmd-debug=`,
			Refused: cmdline.RefusedOptions + `x11? bcast? epilog= het-group= multi-prog prolog= task-epilog= bcast-exclude= compress?
				no-allocate|Z resv-ports? send-libs? task-prolog= test-only`,
		},
	}
}

// step is one call of srun.
type step struct {
	*process
	o    *options
	argv []string
	vars cmdline.Environment
	spec *v1.JobSpec // of its options
	job  uint64

	call   *jobcall.Call
	grant  *v1.StepGrant
	pmi    *pmiServer // nil with --mpi=none or pmix
	pmix   *pmix.Hub  // nil with --mpi=none
	aborts chan error // has why the tasks of an MPI program must end

	killOnFailure bool
	limit         time.Duration // 0: none
	afterFirst    time.Duration // how long tasks may run after the first has ended; 0: no limit
}

func (p *process) srun(ctx context.Context, o *options, args []string) error {
	if o.Text("mpi") == "list" {
		fmt.Fprint(p.Stdout, "MPI plugin types are...\n\tnone\n\tpmi2\n\tpmix\n")
		return nil
	}
	if len(args) == 0 {
		return cmdline.Invalid("no command given to execute")
	}
	s, shape, err := p.newStep(o, args)
	if err != nil {
		return err
	}
	if s.job != 0 {
		s.fitIntoJob(shape)
		return s.run(ctx, shape)
	}
	// The job gets the shape, and its layout is the step's default.
	s.spec.Name, s.limit = cmp.Or(s.spec.Name, stepName(args)), 0
	if shape = (&v1.StepShape{Cyclic: shape.Cyclic, Relative: shape.Relative}); o.Has("overcommit") {
		shape.Overcommit, shape.Tasks, shape.TasksPerNode = true, s.spec.Tasks, s.spec.TasksPerNode
		s.spec.Tasks, s.spec.TasksPerNode, s.spec.Overcommit = 0, 0, false
	}
	a, err := p.allocate(ctx, o, s.spec)
	if err != nil {
		return err
	}
	s.job, s.vars["SLURM_SUBMIT_DIR"], s.vars["SLURM_SUBMIT_HOST"] = a.id, a.submitDir, a.submitHost
	return a.release(ctx, s.run(ctx, shape))
}

func stepName(args []string) string { return strings.ToValidUTF8(filepath.Base(args[0]), "?") }

func parseID(text string) (uint64, error) {
	id, err := strconv.ParseUint(text, 10, 64)
	if err != nil || id == 0 {
		return 0, errors.New("expected the number of a job")
	}
	return id, nil
}

func parseUnsigned(text string) (uint64, error) { return strconv.ParseUint(text, 10, 31) }

func (p *process) newStep(o *options, args []string) (*step, *v1.StepShape, error) {
	dir, err := syscall.Getwd()
	if err != nil {
		return nil, nil, errs.Wrap("find the current folder", err)
	}
	if mode := o.Text("open-mode"); len(mode) == 1 { // as sbatch exports it
		o.Rewrite("open-mode", map[string]string{"a": "append", "t": "truncate"}[mode])
	}
	s := &step{
		aborts: make(chan error, 1), process: p, o: o, argv: args, vars: p.Exported(o), spec: p.jobSpec(o, dir), job: cmdline.Value(o, "jobid", parseID),
		killOnFailure: o.Has("kill-on-bad-exit") && o.Choice("kill-on-bad-exit", "", "0", "1") != "0",
		afterFirst:    time.Duration(cmdline.Value(o, "wait", parseUnsigned)) * time.Second,
	}
	s.limit = time.Duration(min(s.spec.TimeLimitSeconds, 3650*cmdline.Day)) * time.Second
	if text := p.Getenv("SLURM_JOB_ID"); s.job == 0 && text != "" {
		if s.job, err = parseID(text); err != nil {
			return nil, nil, cmdline.Invalid("SLURM_JOB_ID: %w", err)
		}
	}
	if o.Has("job-name") {
		s.vars["SLURM_JOB_NAME"] = s.spec.Name
	}
	cmdline.Value(o, "chdir", os.Stat)
	if mpi := o.Text("mpi"); !slices.Contains([]string{"", "none", "pmi2", "pmix", "pmix_v3", "pmix_v4", "pmix_v5"}, mpi) {
		o.Fail("mpi", cmdline.Unsupported("this MPI interface").WithHint("use pmix, pmi2 or none, or start the program with mpirun"))
	}
	cmdline.Value(o, "cpu-bind", cores.ParseCPUs)
	cmdline.Value(o, "gpu-bind", cores.ParseGPUs)
	// What follows the colon is the order within a node, where tasks always get neighbouring processors.
	order, _, _ := strings.Cut(strings.ReplaceAll(o.Text("distribution"), ",", ":"), ":")
	if !slices.Contains([]string{"", "*", "block", "cyclic"}, order) {
		o.Fail("distribution", cmdline.Unsupported("this distribution").WithHint("use block or cyclic"))
	}
	shape := &v1.StepShape{
		Tasks: s.spec.Tasks, Nodes: s.spec.Nodes, TasksPerNode: s.spec.TasksPerNode, CpusPerTask: s.spec.CpusPerTask,
		NodeNames: s.spec.NodeNames, ExcludedNodes: s.spec.ExcludedNodes, Relative: int32(cmdline.Value(o, "relative", parseUnsigned)),
		Cyclic: order == "cyclic", Overlap: o.Has("overlap"), Overcommit: o.Has("overcommit"),
		GpusPerTask: job.GPUs(s.spec.PerTask), GpusPerNode: job.GPUs(s.spec.PerNode), Gpus: job.GPUs(s.spec.PerJob),
	}
	return s, shape, o.Err
}

// fitIntoJob takes what the options leave open from the job's variables, which a script may have changed.
func (s *step) fitIntoJob(shape *v1.StepShape) {
	var ignored []string
	for _, names := range (cmdline.Syntax{Built: allocationOptions}).Names() {
		if s.o.Has(names[0]) {
			ignored = append(ignored, "--"+names[0])
		}
	}
	if len(ignored) > 0 {
		s.Notice("a step in a job ignores %s", strings.Join(ignored, ", "))
	}
	if s.outside() {
		return
	}
	variable := func(name string) int32 {
		n, err := cmdline.ParseCount(cmp.Or(s.Getenv(name), "1"))
		if err != nil {
			s.Notice("%s is ignored: %v", name, err)
		}
		if err != nil || s.Getenv(name) == "" {
			return 0
		}
		return n
	}
	if !slices.ContainsFunc([]string{"ntasks", "nodes", "ntasks-per-node", "ntasks-per-gpu", "nodelist", "nodefile", "exclude", "relative"}, s.o.Has) {
		shape.Tasks = variable("SLURM_NTASKS")
	}
	shape.CpusPerTask = cmp.Or(shape.CpusPerTask, variable("SLURM_CPUS_PER_TASK"))
	// A step inside a step would wait for the CPUs of its own parent.
	shape.Overlap = shape.Overlap || s.Getenv("SLURM_STEP_ID") != ""
}

// outside reports whether srun's environment lacks the variables of the step's job.
func (s *step) outside() bool { return s.Getenv("SLURM_JOB_ID") != decimal(s.job) }

// open asks the first process of the job that srun runs in. For any other job it asks the host's agent.
func (s *step) open(ctx context.Context, shape *v1.StepShape) (inside bool, err error) {
	open := &v1.StepOpen{Job: s.job, Purpose: &v1.StepOpen_Step{Step: shape}}
	var answer *v1.StepOutput
	if inside = s.steps != "" && !s.outside(); inside {
		key, keyErr := os.ReadFile(job.KeyFile)
		if keyErr != nil && !errors.Is(keyErr, os.ErrNotExist) {
			return false, keyErr
		}
		s.call, answer, err = jobcall.Open(ctx, jobcall.Local("passthrough:///"+s.steps, key), open, s.inform)
		inside = !errors.Is(err, errs.NotFound)
	}
	if !inside {
		open.Session = rand.Text()
		s.call, answer, err = s.enter(ctx, open, s.inform)
	}
	s.grant = answer.GetGrant()
	return inside, err
}

func (s *step) inform(text string) {
	if !s.o.Has("quiet") {
		s.Notice("%s", text)
	}
}

func (s *step) run(ctx context.Context, shape *v1.StepShape) error {
	inside, err := s.open(ctx, shape)
	if err != nil {
		return errs.Wrap("Unable to create step for job "+decimal(s.job), err)
	}
	defer s.call.Close()
	streams, err := s.openStreams()
	if err != nil {
		return errors.Join(err, streams.close())
	}
	var stack syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_STACK, &stack); err != nil {
		return errors.Join(err, streams.close())
	}
	umask := syscall.Umask(0o077)
	syscall.Umask(umask)
	launch := &v1.StepLaunch{
		Args: cmdline.AsBytes(s.argv), Env: cmdline.AsBytes(s.vars.List()), Outside: !inside, Dir: s.spec.WorkDir, Umask: uint32(umask), Stack: stack.Cur,
		Inputs: streams.inputs, CpuBind: s.cpuBinding(), GpuBind: cmdline.GPUBinding(s.o),
	}
	if err := s.serveMPI(launch); err != nil {
		return errors.Join(err, streams.close())
	}
	if s.o.Has("pty") {
		launch.Terminal = jobcall.Size(jobcall.Terminal(s.Stdin))
	}
	err = s.runTasks(ctx, launch, streams)
	return cmp.Or(streams.close(), err)
}

// cpuBinding gives each task its own processors also in a step that asks for a part of the job.
func (s *step) cpuBinding() string {
	text := s.o.Text("cpu-bind")
	switch b, _ := cores.ParseCPUs(text); { // newStep has checked it
	case b.Kind != "":
	case s.o.Has("whole"):
		text += ",none"
	case s.o.Has("exact") || s.o.Has("exclusive") || s.o.Has("cpus-per-task"):
		text += ",threads"
	}
	return text
}

// serveMPI offers both interfaces unless --mpi chooses one. MPICH takes PMI, and Open MPI takes PMIx.
func (s *step) serveMPI(launch *v1.StepLaunch) error {
	mpi := s.o.Text("mpi")
	if launch.Pmi = mpi == "" || mpi == "pmi2"; launch.Pmi {
		s.pmi = newPMIServer(s.fullID(), s.grant.Tasks, s.abort)
	}
	switch named := strings.HasPrefix(mpi, "pmix"); {
	case named && !s.grant.Pmix:
		return cmdline.Unsupported("PMIx on a node of an earlier release").WithHint("start the program with mpirun")
	// Open MPI 5 does not know PMI, and without PMIx each task would run as a program of its own.
	case named || mpi == "" || mpi == "pmi2":
		launch.Pmix = "slurm.pmix." + s.fullID() + "." + rand.Text()
		s.pmix = pmix.NewHub(pmix.Step{Name: launch.Pmix, Nodes: job.NodesOf(s.grant)}, func(rank int32, message []byte) {
			s.call.Send(&v1.StepInput{Message: &v1.StepInput_Pmix{Pmix: &v1.TaskData{Rank: rank, Data: message}}})
		})
	}
	return nil
}

// abort has the step ended for the first error that it is given.
func (s *step) abort(why error) {
	if why != nil {
		select {
		case s.aborts <- why:
		default:
		}
	}
}

func (s *step) fullID() string { return decimal(s.job) + "." + decimal(s.grant.Number) }

// ownSteps returns the address of the job's first process if this process runs in a job.
func ownSteps() string {
	if _, err := os.Stat("/bundle/" + job.InitName); err != nil {
		return ""
	}
	return job.LocalSteps
}
