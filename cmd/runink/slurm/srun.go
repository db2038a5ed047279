package slurm

import (
	"cmp"
	"context"
	"errors"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"syscall"
	"time"
)

func srunCommand() command {
	return command{
		usage: "[OPTION]... PROGRAM [ARGUMENT]...\nRun tasks inside a batch job. Example: srun -n 4 --label hostname",
		run:   (*process).srun, usageCode: 255,
		options: syntax{
			inOrder: true,
			built: `chdir|D= cpus-per-task|c=$SRUN_CPUS_PER_TASK error|e= exact exclusive? export=$SLURM_EXPORT_ENV input|i= job-name|J= jobid=
				kill-on-bad-exit|K?$SLURM_KILL_BAD_EXIT label|l$SLURM_LABELIO mpi=$SLURM_MPI_TYPE nodelist|w= nodes|N= ntasks|n=
				ntasks-per-node|tasks-per-node= open-mode=$SLURM_OPEN_MODE output|o= overcommit|O overlap$SLURM_OVERLAP quiet|Q time|t=
				unbuffered|u$SLURM_UNBUFFEREDIO wait|W= help|h`,
			tuning: tuningOptions + `accel-bind= account|A= comment= cpu-bind|cpu_bind= disable-status|X external-launcher mem= mem-per-cpu=
				msg-timeout= partition|p= quit-on-interrupt slurmd-debug= whole`,
			refused: refusedOptions + `bcast? begin|b= clusters|M= constraint|C= dependency|d= epilog= gpus|G= gpus-per-node= gpus-per-task= gres=
				het-group= hold|H immediate|I? multi-prog preserve-env|E prolog= pty qos|q= relative|r= reservation= signal= task-epilog=
				bcast-exclude= compress? no-allocate|Z resv-ports? send-libs? task-prolog= test-only x11?`,
		},
	}
}

// step is one call of srun.
type step struct {
	*process
	o    *options
	argv []string
	vars environment

	id, tasks     int
	cpus, jobCPUs int
	killOnFailure bool
	appendOutput  bool
	pmi           *pmiServer    // nil with --mpi=none
	limit         time.Duration // 0: none
	afterFirst    time.Duration // how long tasks may run after the first has ended; 0: no limit
}

func (p *process) srun(ctx context.Context, o *options, args []string) (err error) {
	if _, err := os.Stat(p.stepDir); err != nil || p.getenv("SLURM_JOB_ID") == "" {
		return unsupported("srun outside a batch job").WithHint("use sbatch --wait --wrap 'srun PROGRAM'")
	}
	if len(args) == 0 {
		return invalid("no command given to execute")
	}
	s := p.newStep(o, args)
	if o.err != nil {
		return o.err
	}
	if s.cpus > s.jobCPUs && !o.has("overcommit") {
		return invalid("More processors requested than permitted: the step needs %d CPUs, and the job has %d", s.cpus, s.jobCPUs).
			WithHint("raise sbatch's --ntasks or --cpus-per-task, or use srun --overcommit")
	}
	// A step inside a step would wait for the CPUs of its own parent.
	if !o.has("overlap") && p.getenv("SLURM_STEP_ID") == "" {
		locks, err := s.reserveCPUs(ctx)
		if err != nil {
			return err
		}
		defer locks.Close()
	}
	signals := make(chan os.Signal, 16)
	signal.Notify(signals, syscall.SIGHUP, syscall.SIGINT, syscall.SIGQUIT, syscall.SIGTERM, syscall.SIGUSR1, syscall.SIGUSR2,
		syscall.SIGALRM, syscall.SIGCONT, syscall.SIGXCPU, syscall.SIGABRT, syscall.SIGWINCH)
	defer signal.Stop(signals)
	claim, err := s.claimID()
	if err != nil {
		return err
	}
	err = s.runTasks(signals)
	return cmp.Or(errors.Join(claim.Truncate(0), claim.Close()), err)
}

// newStep takes what the options leave open from the job's variables. It records a wrong value in o.err.
func (p *process) newStep(o *options, args []string) *step {
	ofJob := func(name string) int32 {
		n, err := parseCount(cmp.Or(p.getenv(name), "1"))
		if err != nil {
			o.err = cmp.Or[error](o.err, invalid("%s: %w", name, err))
		}
		return n
	}
	perTask := cmp.Or(value(o, "cpus-per-task", parseCount), ofJob("SLURM_CPUS_PER_TASK"))
	s := &step{
		process: p, o: o, argv: args, vars: p.exported(o),
		tasks:         int(cmp.Or(taskCount(o), ofJob("SLURM_NTASKS"))),
		jobCPUs:       int(ofJob("SLURM_CPUS_ON_NODE")),
		killOnFailure: o.has("kill-on-bad-exit") && o.choice("kill-on-bad-exit", "", "0", "1") != "0",
		appendOutput:  strings.HasPrefix(o.choice("open-mode", "append", "truncate", "a", "t"), "a"),
		limit:         time.Duration(min(value(o, "time", parseLimit), 3650*day)) * time.Second,
		afterFirst:    time.Duration(value(o, "wait", func(text string) (uint64, error) { return strconv.ParseUint(text, 10, 31) })) * time.Second,
	}
	if s.cpus = s.tasks * int(perTask); o.has("cpus-per-task") {
		s.vars["SLURM_CPUS_PER_TASK"] = decimal(perTask)
	}
	if o.has("job-name") {
		s.vars["SLURM_JOB_NAME"] = o.text("job-name")
	}
	if node := value(o, "nodelist", parseNode); node != "" && node != p.getenv("SLURMD_NODENAME") {
		o.fail("nodelist", invalid("the job runs on %s", p.getenv("SLURMD_NODENAME")))
	}
	value(o, "chdir", os.Stat) // exec would blame the program for a missing folder
	if o.has("jobid") && o.text("jobid") != p.getenv("SLURM_JOB_ID") {
		o.fail("jobid", unsupported("steps in another job"))
	}
	switch o.text("mpi") {
	case "none":
	case "", "pmi2":
		s.pmi = newPMIServer(s.tasks)
	default:
		o.fail("mpi", unsupported("this MPI interface").WithHint("use pmi2 or none, or start the program with mpirun"))
	}
	return s
}

// variables returns the environment of one task.
func (s *step) variables(rank int) []string {
	set := func(text string, names ...string) {
		for _, name := range names {
			s.vars[name] = text
		}
	}
	set(decimal(rank), "SLURM_PROCID", "SLURM_LOCALID")
	set(decimal(s.id), "SLURM_STEP_ID", "SLURM_STEPID")
	set(decimal(s.tasks), "SLURM_NTASKS", "SLURM_NPROCS", "SLURM_TASKS_PER_NODE", "SLURM_STEP_NUM_TASKS", "SLURM_STEP_TASKS_PER_NODE")
	set(s.getenv("SLURM_JOB_NODELIST"), "SLURM_STEP_NODELIST")
	set("1", "SLURM_STEP_NUM_NODES")
	if s.pmi != nil {
		set("3", "PMI_FD") // the first of exec.Cmd.ExtraFiles
		set(decimal(rank), "PMI_RANK")
		set(decimal(s.tasks), "PMI_SIZE")
		set(s.fullID(), "PMI_JOBID")
	}
	return s.vars.list()
}

func (s *step) fullID() string { return s.getenv("SLURM_JOB_ID") + "." + decimal(s.id) }
