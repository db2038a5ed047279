// Package clibase holds what the binaries runink and runink-sql share: exit codes, usage errors, terminal output, and
// the inputs of a local run. It must not import the API, so that runink-sql starts quickly.
package clibase

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/fault"
)

// Exit codes. They are stable: scripts may depend on them.
const (
	ExitOK          = 0
	ExitFailed      = 1 // the operation failed, or the run that it waited for failed
	ExitUsage       = 2 // invalid flag, argument or input file
	ExitNotFound    = 3
	ExitDenied      = 4   // not authenticated or not authorized
	ExitUnavailable = 5   // no response; a retry may succeed
	ExitConflict    = 6   // already exists, or a precondition failed
	ExitExhausted   = 7   // a quota or a disk is full
	ExitDifferent   = 8   // cluster diff has found changes
	ExitInterrupted = 130 // Ctrl-C or SIGTERM; 128 + SIGINT, by shell convention
)

// ProgramExit is an error that makes runink exit with the exit code of a user's program, without printing a message.
type ProgramExit int

func (c ProgramExit) Error() string { return fmt.Sprintf("exit code %d", int(c)) }

// Main runs root with the process's standard streams and signals, and exits.
func Main(root *cobra.Command, args []string) {
	if err := fault.ArmFromEnv(); err != nil {
		fmt.Fprintln(os.Stderr, "runink:", err)
		os.Exit(ExitUsage)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	os.Exit(execute(ctx, root, args))
}

func execute(ctx context.Context, root *cobra.Command, args []string) int {
	root.SetArgs(args)
	root.SetOut(SafeWriter(os.Stdout))
	root.SetErr(SafeWriter(os.Stderr))
	c, err := root.ExecuteContextC(ctx)
	if err == nil {
		return ExitOK
	}
	if code, ok := errors.AsType[ProgramExit](err); ok {
		return int(code)
	}
	err = explainEncodingError(c, err)
	errs.Print(root.ErrOrStderr(), err, c.CommandPath())
	if ctx.Err() != nil { // regardless of the error that the command returned
		return ExitInterrupted
	}
	return ExitCode(err)
}

// ExitCode returns the exit code for an error.
func ExitCode(err error) int {
	switch errs.KindOf(err) {
	case errs.Invalid:
		return ExitUsage
	case errs.NotFound:
		return ExitNotFound
	case errs.Denied, errs.Unauthenticated:
		return ExitDenied
	case errs.Unavailable, errs.Timeout:
		return ExitUnavailable
	case errs.Exists, errs.Conflict, errs.Fenced:
		return ExitConflict
	case errs.Exhausted:
		return ExitExhausted
	}
	return ExitFailed
}
