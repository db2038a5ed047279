package slurm

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slurm/cmdline"
	"github.com/runink/runink/internal/slurm/job"
	"github.com/runink/runink/internal/slurm/job/plain"
	"github.com/runink/runink/internal/slurm/job/pmix"
	"github.com/runink/runink/internal/slurm/jobcall"
	"github.com/runink/runink/internal/slurm/multiprog"
)

func srunCommand() command {
	return command{
		usage: "[OPTION]... PROGRAM [ARGUMENT]...\nRun tasks in a job, or in a new allocation. Example: srun -n 4 --label hostname",
		run:   (*process).srun, kind: cmdline.Submission,
		options: cmdline.Syntax{
			InOrder: true,
			// srun always forwards SIGINT immediately, which is the behaviour that --disable-status requests.
			Supported: allocationOptions + shapeOptions + cmdline.SupportedOptions + `chdir|D= cpu-bind|cpu_bind= disable-status|X error|e= exact export= external-launcher input|i= jobid=
				kill-on-bad-exit|K? label|l mpi= open-mode= output|o= overlap preserve-env|E propagate? pty relative|r= unbuffered|u wait|W= whole
				multi-prog task-epilog= task-prolog= test-only`,
			Ignored: cmdline.IgnoredOptions + `accel-bind= msg-timeout= quit-on-interrupt slurmd-debug= threads|T= treewidth=`,
			Rejected: cmdline.RejectedOptions + `x11? bcast? epilog= het-group= prolog= bcast-exclude= compress?
				no-allocate|Z send-libs?`,
			Variables: cmdline.SubmissionVariables("SLURM") + `SLURM_BCAST SLURM_BCAST_EXCLUDE SLURM_COMPRESS SLURM_CPU_BIND SLURM_DEPENDENCY SLURM_DISABLE_STATUS
				SLURM_DISTRIBUTION SLURM_EPILOG SLURM_EXACT SLURM_EXPORT_ENV=export SRUN_EXPORT_ENV=export SLURM_IMMEDIATE SLURM_JOB_ID=jobid SLURM_JOB_NAME
				SLURM_NNODES=nodes SLURM_JOB_NUM_NODES=nodes SLURM_KILL_BAD_EXIT=kill-on-bad-exit SLURM_LABELIO=label SLURM_MPI_TYPE=mpi
				SLURM_NCORES_PER_SOCKET=cores-per-socket SLURM_NSOCKETS_PER_NODE=sockets-per-node SLURM_NPROCS=ntasks SLURM_NTASKS SLURM_NTASKS_PER_CORE
				SLURM_NTASKS_PER_GPU SLURM_NTASKS_PER_NODE SLURM_NTASKS_PER_SOCKET SLURM_OPEN_MODE SLURM_OVERLAP SLURM_PROLOG SLURM_REMOTE_CWD=chdir
				SLURM_WORKING_DIR=chdir SLURM_RESV_PORTS SLURM_SEND_LIBS SLURM_SRUN_MULTI=multi-prog SLURM_STDERRMODE=error SLURM_STDINMODE=input
				SLURM_STDOUTMODE=output SLURM_TASK_EPILOG SLURM_TASK_PROLOG SLURM_THREADS SLURM_UNBUFFEREDIO=unbuffered SLURM_WAIT SLURMD_DEBUG=slurmd-debug
				SRUN_CONTAINER SRUN_CPUS_PER_TASK`,
		},
	}
}

// step holds the state of one srun invocation.
type step struct {
	*process
	o    *options
	argv []string
	vars cmdline.Environment
	spec *v1.JobSpec // built from srun's options
	job  uint64

	ownsJob bool // srun has created the job for this step

	programs *v1.StepPrograms  // nil unless the step has --multi-prog, a task prolog or a task epilog
	config   *multiprog.Config // nil without --multi-prog

	call   *jobcall.Call
	grant  *v1.StepGrant
	pmi    *pmiServer // nil with --mpi=none or pmix
	pmix   *pmix.Hub  // nil with --mpi=none
	aborts chan error // receives an error if the tasks must be terminated

	killOnFailure    bool
	limit            time.Duration // time limit; 0 means none
	stragglerTimeout time.Duration // how long the other tasks may run after the first one exits; 0 means no limit
}

func (p *process) srun(ctx context.Context, o *options, args []string) error {
	if o.Text("mpi") == "list" {
		fmt.Fprint(p.Stdout, "MPI plugin types are...\n\tnone\n\tpmi2\n\tpmix\n")
		return nil
	}
	if len(args) == 0 {
		return cmdline.Invalid("no command given to execute")
	}
	s, shape, err := p.newStep(ctx, o, args)
	if err != nil {
		return err
	}
	if o.Has("test-only") {
		return p.testAllocation(ctx, s.spec, stepName(args))
	}
	if s.job != 0 {
		if err := s.checkContainer(ctx); err != nil {
			return err
		}
		s.applyJobDefaults(shape)
		return s.run(ctx, shape)
	}
	// There is no job yet, so srun creates an allocation with the requested numbers of nodes and tasks. By default,
	// the step then uses the layout of that allocation.
	s.spec.Name, s.spec.Command, s.limit = cmp.Or(s.spec.Name, stepName(args)), commandName(args), 0
	shape = &v1.StepShape{Cyclic: shape.Cyclic, Relative: shape.Relative, TaskNodes: shape.TaskNodes, CpusPerTask: shape.CpusPerTask, Inherited: &v1.StepShape{}}
	if o.Has("overcommit") {
		shape.Overcommit, shape.Tasks, shape.TasksPerNode = true, s.spec.Tasks, s.spec.TasksPerNode
		s.spec.Tasks, s.spec.TasksPerNode, s.spec.Overcommit = 0, 0, false
	}
	a, err := p.allocate(ctx, o, s.spec)
	if err != nil {
		return err
	}
	s.job, s.vars["SLURM_SUBMIT_DIR"], s.vars["SLURM_SUBMIT_HOST"] = a.id, a.submitDir, a.submitHost
	s.ownsJob = true
	return a.release(ctx, s.run(ctx, shape))
}

func stepName(args []string) string { return strings.ToValidUTF8(filepath.Base(args[0]), "?") }

func parseUnsigned(text string) (uint64, error) { return strconv.ParseUint(text, 10, 31) }

// outsideJob reports whether srun was started outside the step's job, judging by SLURM_JOB_ID.
func (s *step) outsideJob() bool { return s.Getenv("SLURM_JOB_ID") != decimal(s.job) }

// open requests the step. If srun runs inside the step's job, it calls that job's init process directly. Otherwise
// it goes through the host's agent. With --immediate, it calls giveUp when the step has waited too long.
func (s *step) open(ctx context.Context, shape *v1.StepShape, giveUp context.CancelCauseFunc) (inside bool, err error) {
	timeout := immediateTimeout(s.o)
	if s.o.Err != nil {
		return false, s.o.Err
	}
	timer := time.AfterFunc(math.MaxInt64, func() { giveUp(cmdline.Busy{}) })
	defer timer.Stop()
	onNotice := func(text string) { // A slow response is not a reason to give up, so the timer starts only when the job reports that the step is waiting.
		s.noticeUnlessQuiet(text)
		if timeout > 0 {
			timer.Reset(timeout)
			timeout = 0
		}
	}
	open := &v1.StepOpen{Job: s.job, Purpose: &v1.StepOpen_Step{Step: shape}}
	var resp *v1.StepOutput
	if inside = s.stepsAddress != "" && !s.outsideJob(); inside {
		key, keyErr := os.ReadFile(job.KeyFile)
		if keyErr != nil && !errors.Is(keyErr, os.ErrNotExist) {
			return false, keyErr
		}
		s.call, resp, err = jobcall.Open(ctx, jobcall.Local("passthrough:///"+s.stepsAddress, key), open, onNotice)
		inside = !errors.Is(err, errs.NotFound)
	}
	if !inside {
		open.Session = rand.Text()
		open.LastStep = s.ownsJob
		s.call, resp, err = s.openCall(ctx, open, onNotice)
	}
	s.grant = resp.GetGrant()
	return inside, err
}

func (s *step) noticeUnlessQuiet(text string) {
	if !s.o.Has("quiet") {
		s.Notice("%s", text)
	}
}

func (s *step) run(ctx context.Context, shape *v1.StepShape) error {
	umask, err := s.Umask()
	if err != nil {
		return err
	}
	callCtx, giveUp := context.WithCancelCause(ctx)
	defer giveUp(nil)
	inside, err := s.open(callCtx, shape, giveUp)
	if err != nil {
		return errs.Wrap("Unable to create step for job "+decimal(s.job), cmp.Or(context.Cause(callCtx), err))
	}
	defer s.call.Close()
	if s.config != nil {
		if err := s.config.Check(len(s.grant.Tasks)); err != nil {
			return err
		}
	}
	streams, err := s.openStreams()
	if err != nil {
		return errors.Join(err, streams.close())
	}
	var stack syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_STACK, &stack); err != nil {
		return errors.Join(err, streams.close())
	}
	launch := &v1.StepLaunch{
		Args: cmdline.AsBytes(s.argv), Env: cmdline.AsBytes(s.vars.List()), Outside: !inside, Dir: s.spec.WorkDir, Umask: umask, Stack: stack.Cur,
		Inputs: streams.inputs, CpuBind: s.cpuBinding(), GpuBind: cmdline.GPUBinding(s.o),
		PreserveEnv: s.o.Has("preserve-env"), Exact: s.isExact() && (s.o.Has("jobid") || !s.o.Has("exclusive")), NoGpus: shape.NoGpus,
	}
	if s.programs != nil {
		launch.Args, launch.Programs = nil, s.programs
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

// serveMPI offers both PMI and PMIx unless --mpi selects one. MPICH uses PMI, and Open MPI uses PMIx.
func (s *step) serveMPI(launch *v1.StepLaunch) error {
	mpi := s.o.Text("mpi")
	if launch.Pmi = mpi == "" || mpi == "pmi2"; launch.Pmi {
		s.pmi = newPMIServer(s.fullID(), s.grant.Tasks, s.abort)
	}
	// Open MPI 5 does not support PMI, and without PMIx each task would run as an independent program.
	if launch.Pmi || strings.HasPrefix(mpi, "pmix") {
		launch.Pmix = "slurm.pmix." + s.fullID() + "." + rand.Text()
		s.pmix = pmix.NewHub(pmix.Step{Name: launch.Pmix, Nodes: job.NodesOf(s.grant)}, func(rank int32, message []byte) {
			s.call.Send(&v1.StepInput{Message: &v1.StepInput_Pmix{Pmix: &v1.TaskData{Rank: rank, Data: message}}})
		})
	}
	return nil
}

// abort requests that the step be terminated because of err. It does nothing if err is nil or an earlier request is
// still pending.
func (s *step) abort(err error) {
	if err != nil {
		select {
		case s.aborts <- err:
		default:
		}
	}
}

func (s *step) fullID() string { return decimal(s.job) + "." + decimal(s.grant.Number) }

// localStepsAddress returns the address of the job's init process, or "" if this process does not run inside a job.
func localStepsAddress() string {
	if !plain.InJob() {
		return ""
	}
	return job.LocalSteps
}
