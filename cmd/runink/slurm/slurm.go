// Package slurm implements Slurm's user commands on top of JobService, with the options, outputs and exit codes of
// Slurm 22.05.
//
// It never ignores an option silently: an option is built, or accepted with a notice, or refused by name. It holds no
// credentials, because the host's agent identifies the user at the local socket.
package slurm

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/job"
)

// process is what a command knows of its surroundings.
type process struct {
	name   string
	env    []string
	uid    int
	now    time.Time // in the user's time zone
	socket string
	steps  string // the address of the first process of the job that this process runs in; empty outside

	stdin     io.Reader
	stdout    *bufio.Writer // keeps the first write error until the flush
	rawStdout io.Writer     // without the buffer and the escapes, for the user's own programs
	rawStderr io.Writer
	stderr    io.Writer

	cluster string // set by checkCluster if --clusters was given
}

// command is one of Slurm's programs.
type command struct {
	usage     string
	options   syntax
	usageCode int // the exit code for a wrong option or value; 0 means 1
	run       func(p *process, ctx context.Context, o *options, args []string) error
}

func commands() map[string]command {
	return map[string]command{
		"sacct": sacctCommand(), "sbatch": sbatchCommand(), "scancel": scancelCommand(), "scontrol": scontrolCommand(),
		"sinfo": sinfoCommand(), "squeue": squeueCommand(), "srun": srunCommand(), "salloc": sallocCommand(),
		"sacctmgr": sacctmgrCommand(), "sprio": sprioCommand(), "sshare": sshareCommand(), "sstat": sstatCommand(),
	}
}

// exitCode is an error that ends the command with that code and without a message.
type exitCode int

func (c exitCode) Error() string { return fmt.Sprintf("exit code %d", int(c)) }

// usageError marks a wrong option or value.
type usageError struct{ error }

func (e usageError) Unwrap() error { return e.error }

// Main runs the command of that name, one of job.Commands, and returns its exit code.
func Main(name string, args []string, stdout, stderr io.Writer) int {
	p := &process{
		name: name, env: os.Environ(), uid: os.Geteuid(), now: time.Now(), socket: job.Socket, steps: ownSteps(),
		stdin: os.Stdin, stdout: bufio.NewWriterSize(stdout, 64<<10), rawStdout: os.Stdout, rawStderr: os.Stderr, stderr: stderr,
	}
	return p.main(context.Background(), args)
}

func (p *process) main(ctx context.Context, args []string) int {
	c, ok := commands()[p.name]
	if !ok {
		p.report(unsupported("the command " + p.name).WithHint("submit jobs with sbatch, and inspect them with squeue and sacct"))
		return 1
	}
	err := cmp.Or(p.run(ctx, c, args), p.stdout.Flush())
	if code, ok := errors.AsType[exitCode](err); ok || err == nil {
		return int(code)
	}
	p.report(err)
	if _, ok := errors.AsType[usageError](err); ok {
		return cmp.Or(c.usageCode, 1)
	}
	return 1
}

func (p *process) run(ctx context.Context, c command, args []string) error {
	o := newOptions(c.options)
	o.readEnvironment(p.getenv)
	args, err := o.parse(args, commandLine, "")
	switch {
	case err != nil:
		return err
	case o.has("help") || o.has("usage"):
		fmt.Fprintf(p.stdout, "Usage: %s %s\n%s", p.name, c.usage, o.help())
		return nil
	case o.has("version"):
		// Workflow engines choose their options by the second word.
		fmt.Fprintln(p.stdout, "slurm 22.05.8 (Runink's compatible commands)")
		return nil
	}
	if err := o.review(p.notice); err != nil {
		return err
	}
	return c.run(p, ctx, o, args)
}

func (p *process) getenv(name string) string {
	for _, e := range p.env {
		if value, ok := strings.CutPrefix(e, name+"="); ok {
			return value
		}
	}
	return ""
}

func (p *process) notice(format string, args ...any) {
	fmt.Fprintf(p.stderr, "%s: notice: %s\n", p.name, fmt.Sprintf(format, args...))
}

func (p *process) report(err error) {
	fmt.Fprintf(p.stderr, "%s: error: %v\n", p.name, err)
	if hint := errs.HintOf(err); hint != "" {
		fmt.Fprintf(p.stderr, "%s: hint: %s\n", p.name, hint)
	}
}

func invalid(format string, args ...any) *errs.Error {
	return errs.E(errs.Invalid, "", format, args...)
}

func unsupported(what string) *errs.Error {
	return errs.E(errs.Unimplemented, "", "Runink does not support %s", what)
}

func noArguments(args []string) error {
	if len(args) > 0 {
		return invalid("unexpected argument %q", args[0]).WithHint("--help lists the options")
	}
	return nil
}
