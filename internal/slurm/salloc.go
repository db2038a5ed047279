package slurm

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"syscall"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slurm/cmdline"
	"github.com/runink/runink/internal/slurm/job/cores"
	"github.com/runink/runink/internal/slurm/jobcall"
)

func sallocCommand() command {
	return command{
		usage: "[OPTION]... [PROGRAM [ARGUMENT]...]\nAllocate nodes for as long as a local program or shell runs. Example: salloc -N 2 -t 30",
		run:   (*process).salloc, kind: cmdline.Submission,
		options: cmdline.Syntax{
			InOrder:   true,
			Supported: allocationOptions + shapeOptions + cmdline.SupportedOptions + `chdir|D= kill-command|K? no-bell no-shell`,
			Ignored:   cmdline.IgnoredOptions + `bell propagate? wait-all-nodes=`,
			Rejected:  cmdline.RejectedOptions + `get-user-env? x11?`,
			Variables: cmdline.SubmissionVariables("SALLOC") + `SALLOC_BELL SALLOC_CONTAINER SALLOC_IMMEDIATE SALLOC_KILL_CMD=kill-command SALLOC_NO_BELL
				SALLOC_WAIT_ALL_NODES`,
		},
	}
}

func (p *process) salloc(ctx context.Context, o *options, args []string) error {
	if len(args) > 0 && args[0] == ":" {
		return cmdline.Heterogeneous()
	}
	dir, err := syscall.Getwd()
	if err != nil {
		return errs.Wrap("get the working directory", err)
	}
	spec, onRevocation := p.jobSpec(o, dir), syscall.SIGTERM
	if o.Text("kill-command") != "" {
		onRevocation = syscall.Signal(cmdline.Value(o, "kill-command", cmdline.ParseSignal))
	}
	cmdline.Value(o, "gpu-bind", cores.ParseGPUs)
	if o.Err != nil {
		return o.Err
	}
	if o.Has("no-shell") {
		return p.allocateOnly(ctx, o, spec, args)
	}
	if len(args) == 0 {
		args, spec.Name = []string{cmp.Or(p.Getenv("SHELL"), "/bin/sh")}, cmp.Or(spec.Name, "interactive")
	}
	if err := p.loadRelease(ctx); err != nil {
		return err
	}
	spec.Name, spec.Command = cmp.Or(spec.Name, p.release().allocationName, stepName(args)), commandName(args)
	cmd := exec.Command(args[0], args[1:]...)
	if cmd.Err != nil {
		return cmd.Err
	}
	cmd.Dir = spec.WorkDir
	if p.release().allocationKeepsDir {
		spec.WorkDir = dir
	}
	a, err := p.allocate(ctx, o, spec)
	if err != nil {
		return err
	}
	a.printStatus("Granted job allocation %d", a.id)
	cmd.Env = a.commandVariables()
	cmd.Stdin, cmd.Stdout, cmd.Stderr = p.Stdin, p.rawStdout, p.rawStderr
	err = a.runCommand(cmd, onRevocation)
	a.printStatus("Relinquishing job allocation %d", a.id)
	return a.release(ctx, err)
}

// commandVariables returns the environment of salloc's command.
func (a *allocation) commandVariables() []string {
	env := cmdline.Environment{}
	env.Add(a.Env)
	if a.Getenv("SLURM_JOB_ID") != "" { // the variables of the enclosing job do not describe the new job
		maps.DeleteFunc(env, func(name, _ string) bool { return strings.HasPrefix(name, "SLURM_") })
	}
	env.Add(a.variables)
	a.ExportOptions(a.o, env)
	env["SLURM_SUBMIT_DIR"], env["SLURM_SUBMIT_HOST"] = a.submitDir, a.submitHost
	return env.List()
}

func (p *process) allocateOnly(ctx context.Context, o *options, spec *v1.JobSpec, args []string) error {
	if len(args) > 0 {
		return cmdline.Invalid("--no-shell does not accept a program").WithHint("run the program with srun --jobid")
	}
	spec.Name = cmp.Or(spec.Name, "no-shell")
	a, err := p.allocate(ctx, o, spec)
	if err == nil {
		a.printStatus("Granted job allocation %d", a.id)
	}
	return err
}

// runCommand runs salloc's command and returns its exit code as a cmdline.ExitCode.
func (a *allocation) runCommand(cmd *exec.Cmd, onRevocation syscall.Signal) error {
	signals := make(chan os.Signal, 4)
	signal.Notify(signals, syscall.SIGHUP, syscall.SIGINT, syscall.SIGQUIT, syscall.SIGTERM)
	defer signal.Stop(signals)
	if err := cmd.Start(); err != nil {
		return err
	}
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	forward := func(sig os.Signal) {
		if err := cmd.Process.Signal(sig); err != nil && !errors.Is(err, os.ErrProcessDone) {
			a.Report(err)
		}
	}
	for revoked := a.done; ; {
		select {
		case sig := <-signals:
			if sig == syscall.SIGHUP || sig == syscall.SIGTERM { // the terminal already sends the other signals to the command
				forward(sig)
			}
		case <-revoked:
			revoked = nil
			fmt.Fprintf(a.Stderr, "%s: Job allocation %d has been revoked.\n", a.Name, a.id)
			if a.o.Has("kill-command") {
				forward(onRevocation)
			}
		case err := <-ended:
			if exit, ok := errors.AsType[*exec.ExitError](err); ok {
				status := exit.Sys().(syscall.WaitStatus)
				return cmdline.ExitCode(jobcall.Code(int32(status.ExitStatus()), int32(max(0, status.Signal()))))
			}
			return err
		}
	}
}
