package main

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/fsx"
	"github.com/runink/runink/internal/job"
	"github.com/runink/runink/internal/job/notation"
)

// programFlags are the flags of `runink run -- PROGRAM`.
type programFlags struct {
	cpus, nodes, gpus               int32
	memory, scratch                 string
	limit                           time.Duration
	name, partition, dir, root, log string
	env, labels                     []string
	terminal                        bool
}

func (f *programFlags) add(c *cobra.Command) {
	f.addNeeds(c)
	fl := c.Flags()
	fl.Lookup("time").Usage = "time limit of a program, or of each slice of a pipeline, such as 10m (default: the partition's or the QOS's)"
	fl.Int32Var(&f.nodes, "nodes", 1, "on how many nodes a program runs, once on each")
	fl.StringVar(&f.name, "name", "", "name of a program's job (default: the program's)")
	fl.BoolVarP(&f.terminal, "tty", "t", false, "give a program a terminal, which \"runink attach\" can type into")
}

// needsFlags are the flags of addNeeds.
const needsFlags = "cpus mem gpus time partition label chdir root scratch log env"

// addNeeds adds the flags that the program of a provider has too.
func (f *programFlags) addNeeds(c *cobra.Command) {
	fl := c.Flags()
	fl.Int32Var(&f.cpus, "cpus", 1, "CPUs of a program on each node")
	fl.StringVar(&f.memory, "mem", "", "memory of a program on each node, such as 1Gi (default: the partition's for each CPU)")
	fl.Int32Var(&f.gpus, "gpus", 0, "GPUs of a program on each node")
	fl.DurationVar(&f.limit, "time", 0, "time limit of a program, such as 10m (default: the partition's)")
	fl.StringVar(&f.partition, "partition", "", "partition of a program (default: the default one)")
	fl.StringArrayVar(&f.labels, "label", nil, "KEY or KEY=VALUE, a label that a program's node must have; may be repeated")
	fl.StringVar(&f.dir, "chdir", "", "shared `FOLDER` in which a program starts (default: the current one)")
	fl.StringVar(&f.root, "root", "", "root file system of a program: a shared folder, tar or OCI image (default: the host's)")
	fl.StringVar(&f.scratch, "scratch", "", "size of an encrypted disk for a program's /tmp, such as 10Gi")
	fl.StringVar(&f.log, "log", "runink-%j.out", "`FILE` for a program's output; %j is the id of the job")
	fl.StringArrayVarP(&f.env, "env", "e", nil, "NAME=VALUE of a program's environment; may be repeated")
}

// checkRunFlags refuses the flags of pipelines for a program, and those of programs for a pipeline.
func checkRunFlags(c *cobra.Command, program, local bool) error {
	for name := range strings.FieldsSeq(termsFlagNames) {
		if local && c.Flags().Changed(name) {
			return badUsage(c, "--%s is for a run in the cluster", name)
		}
	}
	other, what := strings.Replace(needsFlags, " time", " nodes name tty", 1), "a program after --"
	if program {
		other, what = "param input secret scenario local reread usage state drain replace rollback drop-state accept", "a pipeline"
	}
	for name := range strings.FieldsSeq(other) {
		if c.Flags().Changed(name) {
			return badUsage(c, "--%s is for %s", name, what)
		}
	}
	return nil
}

func (f *programFlags) spec(c *cobra.Command, herd, program string) (*v1.JobSpec, error) {
	if f.cpus < 1 || f.nodes < 1 || f.gpus < 0 || f.limit < 0 {
		return nil, badUsage(c, "--cpus and --nodes must be at least 1, and --gpus and --time must not be negative")
	}
	memory, memoryErr := parseSize("--mem", f.memory)
	scratch, scratchErr := parseSize("--scratch", f.scratch)
	here, dirErr := syscall.Getwd() // without symbolic links, which a job may not see
	absolute := func(name string) string {
		if filepath.IsAbs(name) {
			return filepath.Clean(name)
		}
		return filepath.Join(here, name)
	}
	s := &v1.JobSpec{
		Name: cmp.Or(f.name, filepath.Base(program)), Command: program, Herd: herd, Partition: f.partition, Labels: f.labels, WorkDir: absolute(f.dir),
		Nodes: f.nodes, Tasks: f.nodes, TasksPerNode: 1, CpusPerTask: f.cpus, Memory: memory, Scratch: scratch,
		TimeLimitSeconds: int64((f.limit + time.Second - 1) / time.Second),
		Output:           f.log, Append: true, // after a requeue, attach continues at its offset
	}
	if f.gpus > 0 {
		s.PerNode = map[string]int64{"gpu": int64(f.gpus)}
	}
	if f.root != "" {
		s.Container = absolute(f.root)
	}
	return s, cmp.Or(memoryErr, scratchErr, dirErr, errs.Wrap("--root", notation.CheckRoot(f.root)))
}

// script passes the caller's environment on only from a submit host. That of another machine does not fit the nodes.
func (f *programFlags) script(args []string, submitHost, attach bool) (*v1.JobScript, error) {
	given, err := pairs("--env", f.env)
	if err != nil {
		return nil, err
	}
	var env []string
	if submitHost {
		env = os.Environ()
	} else if f.terminal {
		env = terminalVariables()
	}
	for _, name := range slices.Sorted(maps.Keys(given)) {
		env = append(env, name+"="+given[name])
	}
	switch {
	case f.nodes > 1 && f.terminal:
		args = slices.Concat([]string{"srun", "--pty", "--"}, args)
	case f.nodes > 1:
		args = slices.Concat([]string{"srun", "--kill-on-bad-exit", "--"}, args)
	}
	umask := syscall.Umask(0o077)
	syscall.Umask(umask)
	return &v1.JobScript{Kind: job.KindProgram, Args: asBytes(args), Env: asBytes(env), Umask: uint32(umask), Terminal: f.terminal, AwaitAttach: attach}, nil
}

func runProgram(c *cobra.Command, args []string, run runFlags, f *programFlags) error {
	way := wayToJobs(c)
	spec, specErr := f.spec(c, run.herd, args[0])
	script, err := f.script(args, way.local, run.wait)
	terms, termsErr := run.queue.terms(c)
	if err := cmp.Or(specErr, err, termsErr); err != nil {
		return err
	}
	spec.Qos, spec.Nice = terms.GetQos(), terms.GetNice()
	spec.Dependencies, spec.AnyDependency = terms.GetDependencies(), terms.GetAnyDependency()
	conn, release, err := way.dial()
	if err != nil {
		return err
	}
	req := &v1.SubmitJobRequest{RequestId: cmp.Or(run.requestID, apiclient.NewRequestID()), Spec: spec, Script: script, DryRun: run.dryRun}
	answer, err := v1.NewJobServiceClient(conn).Submit(c.Context(), req)
	if err := cmp.Or(apiclient.FromStatus("submit the job", err), release()); err != nil {
		return err
	}
	if run.dryRun {
		return emit(c, answer, func(w io.Writer) { fmt.Fprintln(w, "the job would be accepted") })
	}
	if run.idFile != "" {
		if err := fsx.WriteFileAtomic(run.idFile, fmt.Appendln(nil, answer.Id), 0o644); err != nil {
			return errs.E(errs.Invalid, "run", "job %d was submitted, but: %w", answer.Id, err).WithField("--id-file")
		}
	}
	if run.wait {
		return attach(c, way, answer.Id, 0)
	}
	return emit(c, answer, func(w io.Writer) {
		fmt.Fprintln(w, answer.Id)
		fmt.Fprintf(c.ErrOrStderr(), "submitted; follow it with `runink attach %d`\n", answer.Id)
	})
}

func asBytes(texts []string) (out [][]byte) {
	for _, text := range texts {
		out = append(out, []byte(text))
	}
	return out
}
