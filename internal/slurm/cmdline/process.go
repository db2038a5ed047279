// Package cmdline parses the options and values of Slurm's commands, and implements sbatch. It imports neither gRPC
// nor the API, so that runink-sbatch starts quickly.
package cmdline

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"time"

	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slurm/job/plain"
)

// Process holds the environment in which a command runs.
type Process struct {
	Name   string
	Env    []string
	Now    time.Time // in the user's time zone
	Socket string    // the socket of the agent's JobService

	Stdin  io.Reader
	Stdout *bufio.Writer // retains the first write error, which Flush returns
	Stderr io.Writer
	// StderrIsTerminal is true if Stderr is a terminal.
	StderrIsTerminal bool
	silent           bool // suppress notices

	Cluster string // set by CheckCluster if --clusters was given

	settings *plain.Settings // set by Settings
}

// NewProcess returns a Process for running the named command in the current process.
func NewProcess(name string, stdout, stderr io.Writer) *Process {
	return &Process{
		Name: name, Env: os.Environ(), Now: time.Now(), Socket: cmp.Or(os.Getenv(plain.SocketVariable), plain.AgentSocket),
		Stdin: os.Stdin, Stdout: bufio.NewWriterSize(stdout, 64<<10), Stderr: stderr, StderrIsTerminal: isTerminal(stderr),
	}
}

func isTerminal(w io.Writer) bool {
	f, ok := w.(*os.File)
	if !ok {
		return false
	}
	_, err := unix.IoctlGetTermios(int(f.Fd()), unix.TCGETS)
	return err == nil
}

// Command describes one Slurm command.
type Command struct {
	Usage   string
	Options Syntax
	Kind    Kind
	Run     func(p *Process, ctx context.Context, o *Options, args []string) error
}

// Kind determines how a command reports notices and errors.
type Kind int

const (
	// Query commands print notices only to a terminal, because programs that poll treat any text on standard error
	// as a failure.
	Query Kind = iota
	// Change commands print all notices.
	Change
	// Submission commands print all notices too. They exit with 255 for an invalid option or value, and let
	// environment variables set the exit code for other errors.
	Submission
)

// Busy is the error for a job or step that could not start within the time of --immediate.
type Busy struct{}

func (Busy) Error() string { return "Requested nodes are busy" }

// ExitCode is an error that makes the command exit with that code without printing a message.
type ExitCode int

func (c ExitCode) Error() string { return fmt.Sprintf("exit code %d", int(c)) }

// usageError marks an error as caused by an invalid option or value.
type usageError struct{ error }

func (e usageError) Unwrap() error { return e.error }

// Main runs a command and returns its exit code.
func (p *Process) Main(ctx context.Context, c Command, args []string) int {
	err := cmp.Or(p.run(ctx, c, args), p.Stdout.Flush())
	if code, ok := errors.AsType[ExitCode](err); ok || err == nil {
		return int(code)
	}
	p.Report(err)
	_, isUsageError := errors.AsType[usageError](err)
	switch {
	case c.Kind != Submission:
		return 1
	case isUsageError:
		return 255
	case errors.Is(err, Busy{}):
		return p.exitCodeIn("SLURM_EXIT_IMMEDIATE")
	}
	return p.exitCodeIn("SLURM_EXIT_ERROR")
}

func (p *Process) exitCodeIn(variable string) int {
	code, err := strconv.ParseUint(cmp.Or(p.Getenv(variable), "1"), 10, 8)
	if err != nil || code == 0 {
		p.Notice("ignoring %s: expected a number from 1 to 255", variable)
		return 1
	}
	return int(code)
}

func (p *Process) run(ctx context.Context, c Command, args []string) error {
	p.silent = c.Kind == Query && !p.StderrIsTerminal
	o := p.OptionsFromEnv(c.Options)
	args, err := o.parse(args, commandLine, "")
	switch {
	case err != nil:
		return err
	case o.Has("help") || o.Has("usage"):
		fmt.Fprintf(p.Stdout, "Usage: %s %s\n%s", p.Name, c.Usage, o.help())
		return nil
	case o.Has("version"):
		fmt.Fprintln(p.Stdout, p.VersionLine(ctx))
		return nil
	}
	if err := p.checkSupport(o); err != nil {
		return err
	}
	if c.Kind == Submission {
		p.noteSPANKVariables()
	}
	return c.Run(p, ctx, o, args)
}

// Getenv returns the value of an environment variable in p.Env.
func (p *Process) Getenv(name string) string {
	value, _ := p.lookupEnv(name)
	return value
}

func (p *Process) lookupEnv(name string) (value string, found bool) {
	for _, e := range p.Env {
		if len(e) > len(name) && e[len(name)] == '=' && e[:len(name)] == name {
			return e[len(name)+1:], true
		}
	}
	return "", false
}

// Umask returns the umask for a job or step: SLURM_UMASK if it is set, and otherwise the umask of this process.
func (p *Process) Umask() (uint32, error) {
	if text := p.Getenv("SLURM_UMASK"); text != "" {
		mask, err := strconv.ParseUint(text, 8, 9)
		if err != nil {
			return 0, Invalid("SLURM_UMASK=%.20s: expected an octal number such as 0027", text)
		}
		return uint32(mask), nil
	}
	mask := unix.Umask(0o077)
	unix.Umask(mask)
	return uint32(mask), nil
}

// Notice prints an informational message on standard error.
func (p *Process) Notice(format string, args ...any) {
	if !p.silent {
		fmt.Fprintf(p.Stderr, "%s: notice: %s\n", p.Name, fmt.Sprintf(format, args...))
	}
}

// Report prints an error and its hint.
func (p *Process) Report(err error) {
	fmt.Fprintf(p.Stderr, "%s: error: %v\n", p.Name, err)
	if hint := errs.HintOf(err); hint != "" {
		fmt.Fprintf(p.Stderr, "%s: hint: %s\n", p.Name, hint)
	}
}

// Invalid returns an error for invalid input.
func Invalid(format string, args ...any) *errs.Error {
	return errs.E(errs.Invalid, "", format, args...)
}

// Unsupported returns an error for a Slurm feature that Runink does not implement.
func Unsupported(feature string) *errs.Error {
	return errs.E(errs.Unimplemented, "", "Runink does not support %s", feature)
}

// Heterogeneous returns the error for a job or step with several components.
func Heterogeneous() error {
	return Unsupported("heterogeneous jobs or steps (components separated by a colon)").
		WithHint("start each program with its own srun in one job; use mpirun for MPI programs that communicate with each other")
}
