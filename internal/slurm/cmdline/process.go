// Package cmdline reads the options and values of Slurm's commands, and implements sbatch. It imports neither gRPC nor
// the API, so that runink-sbatch starts quickly.
package cmdline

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
	"github.com/runink/runink/internal/job/plain"
)

// Process is what every command knows of its surroundings.
type Process struct {
	Name   string
	Env    []string
	Now    time.Time // in the user's time zone
	Socket string    // of the agent's JobService

	Stdin  io.Reader
	Stdout *bufio.Writer // keeps the first write error until the flush
	Stderr io.Writer

	Cluster string // set by CheckCluster if --clusters was given
}

// NewProcess describes this process as the command of that name.
func NewProcess(name string, stdout, stderr io.Writer) *Process {
	return &Process{
		Name: name, Env: os.Environ(), Now: time.Now(), Socket: cmp.Or(os.Getenv(plain.SocketVariable), plain.AgentSocket),
		Stdin: os.Stdin, Stdout: bufio.NewWriterSize(stdout, 64<<10), Stderr: stderr,
	}
}

// Command is one of Slurm's programs.
type Command struct {
	Usage     string
	Options   Syntax
	UsageCode int // the exit code for a wrong option or value; 0 means 1
	Run       func(p *Process, ctx context.Context, o *Options, args []string) error
}

// ExitCode is an error that ends the command with that code and without a message.
type ExitCode int

func (c ExitCode) Error() string { return fmt.Sprintf("exit code %d", int(c)) }

// usageError marks a wrong option or value.
type usageError struct{ error }

func (e usageError) Unwrap() error { return e.error }

// Main runs a command and returns its exit code.
func (p *Process) Main(ctx context.Context, c Command, args []string) int {
	err := cmp.Or(p.run(ctx, c, args), p.Stdout.Flush())
	if code, ok := errors.AsType[ExitCode](err); ok || err == nil {
		return int(code)
	}
	p.Report(err)
	if _, ok := errors.AsType[usageError](err); ok {
		return cmp.Or(c.UsageCode, 1)
	}
	return 1
}

func (p *Process) run(ctx context.Context, c Command, args []string) error {
	o := newOptions(c.Options)
	o.readEnvironment(p.Getenv)
	args, err := o.parse(args, commandLine, "")
	switch {
	case err != nil:
		return err
	case o.Has("help") || o.Has("usage"):
		fmt.Fprintf(p.Stdout, "Usage: %s %s\n%s", p.Name, c.Usage, o.help())
		return nil
	case o.Has("version"):
		// Workflow engines choose their options by the second word.
		fmt.Fprintln(p.Stdout, "slurm 22.05.8 (Runink's compatible commands)")
		return nil
	}
	if err := o.review(p.Notice); err != nil {
		return err
	}
	return c.Run(p, ctx, o, args)
}

// Getenv returns the value of a variable.
func (p *Process) Getenv(name string) string {
	for _, e := range p.Env {
		if value, ok := strings.CutPrefix(e, name+"="); ok {
			return value
		}
	}
	return ""
}

// Notice tells the user something on standard error.
func (p *Process) Notice(format string, args ...any) {
	fmt.Fprintf(p.Stderr, "%s: notice: %s\n", p.Name, fmt.Sprintf(format, args...))
}

// Report prints an error and its hint.
func (p *Process) Report(err error) {
	fmt.Fprintf(p.Stderr, "%s: error: %v\n", p.Name, err)
	if hint := errs.HintOf(err); hint != "" {
		fmt.Fprintf(p.Stderr, "%s: hint: %s\n", p.Name, hint)
	}
}

// Invalid returns the error for wrong input.
func Invalid(format string, args ...any) *errs.Error {
	return errs.E(errs.Invalid, "", format, args...)
}

// Unsupported returns the error for a feature of Slurm that is not built.
func Unsupported(what string) *errs.Error {
	return errs.E(errs.Unimplemented, "", "Runink does not support %s", what)
}
