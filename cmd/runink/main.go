// Command runink is the CLI for operators and pipeline authors. The same binary also runs as PID 1 of a node, as the
// node's processes and as the control plane. Its first argument, and whether it is PID 1, select the mode.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/runink/runink/agent/jobinit"
	_ "github.com/runink/runink/cmd/runink/earlygc" // acts before most other packages are initialized
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/fault"
	"github.com/runink/runink/internal/slurm"
	"github.com/runink/runink/internal/slurm/job"
)

func main() {
	switch name := filepath.Base(os.Args[0]); {
	case name == job.InitName:
		os.Exit(jobinit.Main())
	case slices.Contains(job.Commands(), name):
		os.Exit(slurm.Main(name, os.Args[1:], safeWriter(os.Stdout), safeWriter(os.Stderr)))
	}
	if bootNode() {
		return
	}
	if err := fault.ArmFromEnv(); err != nil {
		fmt.Fprintln(os.Stderr, "runink:", err)
		os.Exit(exitUsage)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	os.Exit(run(ctx, os.Args[1:]))
}

// Exit codes. They are stable: scripts may depend on them.
const (
	exitOK          = 0
	exitFailed      = 1 // the operation failed, or the run that it waited for failed
	exitUsage       = 2 // invalid flag, argument or input file
	exitNotFound    = 3
	exitDenied      = 4   // not authenticated or not authorized
	exitUnavailable = 5   // no response; a retry may succeed
	exitConflict    = 6   // already exists, or a precondition failed
	exitExhausted   = 7   // a quota or a disk is full
	exitInterrupted = 130 // Ctrl-C or SIGTERM; 128 + SIGINT, by shell convention
)

func run(ctx context.Context, args []string) int {
	root := rootCmdFor(args)
	root.SetArgs(args)
	root.SetOut(safeWriter(os.Stdout))
	root.SetErr(safeWriter(os.Stderr))
	c, err := root.ExecuteContextC(ctx)
	if err == nil {
		return exitOK
	}
	if code, ok := errors.AsType[programExit](err); ok {
		return int(code)
	}
	err = explainEncodingError(c, err)
	errs.Print(root.ErrOrStderr(), err, c.CommandPath())
	if ctx.Err() != nil { // regardless of the error that the command returned
		return exitInterrupted
	}
	return exitCode(err)
}

func exitCode(err error) int {
	switch errs.KindOf(err) {
	case errs.Invalid:
		return exitUsage
	case errs.NotFound:
		return exitNotFound
	case errs.Denied, errs.Unauthenticated:
		return exitDenied
	case errs.Unavailable, errs.Timeout:
		return exitUnavailable
	case errs.Exists, errs.Conflict, errs.Fenced:
		return exitConflict
	case errs.Exhausted:
		return exitExhausted
	}
	return exitFailed
}
