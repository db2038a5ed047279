package main

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/cmd/runink/clibase"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/fsx"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/slurm/cmdline"
	"github.com/runink/runink/internal/slurm/job"
	"github.com/runink/runink/internal/slurm/job/notation"
)

// programFlags holds the flags of `runink run -- PROGRAM`.
type programFlags struct {
	cpus, nodes, gpus               int32
	memory, scratch                 string
	timeLimit                       time.Duration
	name, partition, dir, root, log string
	env, labels                     []string
	terminal                        bool
}

func (f *programFlags) add(c *cobra.Command) {
	f.addJobFlags(c)
	fl := c.Flags()
	fl.Lookup("time").Usage = "time limit for the program or for each pipeline slice, such as 10m (default: from the partition or QOS)"
	fl.Int32Var(&f.nodes, "nodes", 1, "number of nodes to run the program on, one copy per node")
	fl.StringVar(&f.name, "name", "", "job name for the program (default: the program name)")
	fl.BoolVarP(&f.terminal, "tty", "t", false, "allocate a terminal for the program, for use with \"runink attach\"")
}

// jobFlagNames lists the flags that addJobFlags adds.
const jobFlagNames = "cpus mem gpus time partition label chdir root scratch log env"

// addJobFlags adds the flags that are shared with `runink llm provider put`.
func (f *programFlags) addJobFlags(c *cobra.Command) {
	fl := c.Flags()
	fl.Int32Var(&f.cpus, "cpus", 1, "CPUs per node for the program")
	fl.StringVar(&f.memory, "mem", "", "memory per node for the program, such as 1Gi (default: the partition's memory per CPU)")
	fl.Int32Var(&f.gpus, "gpus", 0, "GPUs per node for the program")
	fl.DurationVar(&f.timeLimit, "time", 0, "time limit for the program, such as 10m (default: from the partition)")
	fl.StringVar(&f.partition, "partition", "", "partition for the program (default: the default partition), or the one date to run in a project")
	fl.StringArrayVar(&f.labels, "label", nil, "node label that the program requires, as KEY or KEY=VALUE (repeatable)")
	fl.StringVar(&f.dir, "chdir", "", "shared `FOLDER` in which the program starts (default: the current directory)")
	fl.StringVar(&f.root, "root", "", "root file system for the program: a shared directory, tar file or OCI image (default: the host's)")
	fl.StringVar(&f.scratch, "scratch", "", "size of an encrypted scratch disk for the program's /tmp, such as 10Gi")
	fl.StringVar(&f.log, "log", "runink-%j.out", "output `FILE` for the program; %j is replaced by the job ID")
	fl.StringArrayVarP(&f.env, "env", "e", nil, "environment variable for the program, as NAME=VALUE (repeatable)")
}

// checkRunFlags rejects flags that do not apply to what is being run. Pipeline flags are invalid for a program,
// program flags are invalid for a pipeline, and scheduling flags are invalid for a local run.
func checkRunFlags(c *cobra.Command, kind runKind, local bool) error {
	for name := range strings.FieldsSeq(schedulingFlagNames + " task-size") {
		if local && c.Flags().Changed(name) {
			return badUsage(c, "--%s applies only to cluster runs", name)
		}
	}
	rejectedFlags, appliesTo := strings.Replace(jobFlagNames, " time", " nodes name tty", 1), "a program after --"
	for name := range strings.FieldsSeq("select from to") {
		if kind != projectKind && c.Flags().Changed(name) {
			return badUsage(c, "--%s applies only to the directory of a project", name)
		}
	}
	switch kind {
	case projectKind:
		rejectedFlags = strings.Replace(rejectedFlags, "partition", "", 1)
	case programKind:
		rejectedFlags, appliesTo = "target param input secret scenario local watch reread task-size usage state drain replace rollback drop-state accept adopt-plan", "a pipeline"
	}
	for name := range strings.FieldsSeq(rejectedFlags) {
		if c.Flags().Changed(name) {
			return badUsage(c, "--%s applies only to %s", name, appliesTo)
		}
	}
	return nil
}

func (f *programFlags) spec(c command, herd, program string) (*v1.JobSpec, error) {
	if f.cpus < 1 || f.nodes < 1 || f.gpus < 0 || f.timeLimit < 0 {
		return nil, badUsage(c, "--cpus and --nodes must be at least 1, and --gpus and --time must not be negative")
	}
	memory, memoryErr := parseSize("--mem", f.memory)
	scratch, scratchErr := parseSize("--scratch", f.scratch)
	workDir, dirErr := syscall.Getwd() // resolves symlinks, which may not exist inside the job
	absolute := func(name string) string { return cmdline.Absolute(workDir, name) }
	s := &v1.JobSpec{
		Name: cmp.Or(f.name, filepath.Base(program)), Command: program, Herd: herd, Partition: f.partition, Labels: f.labels, WorkDir: absolute(f.dir),
		Nodes: f.nodes, Tasks: f.nodes, TasksPerNode: 1, CpusPerTask: f.cpus, Memory: memory, Scratch: scratch,
		TimeLimitSeconds: int64((f.timeLimit + time.Second - 1) / time.Second),
		Output:           f.log, Append: true, // a requeued job must not truncate the file, because `runink attach` resumes at a byte offset
	}
	if f.gpus > 0 {
		s.PerNode = map[string]int64{"gpu": int64(f.gpus)}
	}
	if f.root != "" {
		s.Container = absolute(f.root)
	}
	return s, cmp.Or(memoryErr, scratchErr, dirErr, errs.Wrap("--root", notation.CheckRoot(f.root)))
}

// script returns the job script that runs args. The job inherits the caller's environment only if this machine is a
// submit host. The environment of any other machine would not be valid on the nodes.
func (f *programFlags) script(args []string, submitHost, attach bool) (*v1.JobScript, error) {
	envFlags, err := clibase.ParsePairs("--env", f.env)
	if err != nil {
		return nil, err
	}
	var env []string
	if submitHost {
		env = os.Environ()
	} else if f.terminal {
		env = terminalVariables()
	}
	for name, value := range mapsx.Sorted(envFlags) {
		env = append(env, name+"="+value)
	}
	switch {
	case f.nodes > 1 && f.terminal:
		args = slices.Concat([]string{"srun", "--pty", "--"}, args)
	case f.nodes > 1:
		args = slices.Concat([]string{"srun", "--kill-on-bad-exit", "--"}, args)
	}
	umask := syscall.Umask(0o077)
	syscall.Umask(umask)
	return &v1.JobScript{Kind: job.KindProgram, Args: cmdline.AsBytes(args), Env: cmdline.AsBytes(env), Umask: uint32(umask), Terminal: f.terminal, AwaitAttach: attach}, nil
}

func runProgram(c *cobra.Command, args []string, run runFlags, f *programFlags) error {
	route := routeToJobs(c)
	spec, specErr := f.spec(c, run.herd, args[0])
	script, err := f.script(args, route.local, run.wait)
	scheduling, schedulingErr := run.scheduling.options(c)
	if err := cmp.Or(specErr, err, schedulingErr); err != nil {
		return err
	}
	spec.Qos, spec.Nice = scheduling.GetQos(), scheduling.GetNice()
	spec.Dependencies, spec.AnyDependency = scheduling.GetDependencies(), scheduling.GetAnyDependency()
	conn, release, err := route.dial()
	if err != nil {
		return err
	}
	req := &v1.SubmitJobRequest{RequestId: cmp.Or(run.requestID, apiclient.NewRequestID()), Spec: spec, Script: script, DryRun: run.dryRun}
	resp, err := v1.NewJobServiceClient(conn).Submit(c.Context(), req)
	if err := cmp.Or(apiclient.FromStatus("submit job", err), release()); err != nil {
		return err
	}
	if run.dryRun {
		return emit(c, resp, func(w io.Writer) { fmt.Fprintln(w, "the job would be accepted") })
	}
	if run.idFile != "" {
		if err := fsx.WriteFileAtomic(run.idFile, fmt.Appendln(nil, resp.Id), 0o644); err != nil {
			return errs.E(errs.Invalid, "run", "job %d was submitted, but: %w", resp.Id, err).WithField("--id-file")
		}
	}
	if run.wait {
		return attach(c, route, resp.Id, 0, true)
	}
	return emit(c, resp, func(w io.Writer) {
		fmt.Fprintln(w, resp.Id)
		eprintf(c, "submitted; follow it with `runink attach %d`\n", resp.Id)
	})
}
