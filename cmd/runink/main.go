// Command runink is everything: PID 1 of a node, the node's processes, the control plane,
// and the command line of operators and pipeline authors. Which of them it is shows in its
// first argument (and in being PID 1).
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
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/fault"
	"github.com/runink/runink/internal/job"
	"github.com/runink/runink/internal/slurm"
)

func main() {
	switch name := filepath.Base(os.Args[0]); {
	case name == job.InitName:
		os.Exit(jobinit.Main())
	case slices.Contains(job.Commands(), name):
		os.Exit(slurm.Main(name, os.Args[1:], guarded(os.Stdout), guarded(os.Stderr)))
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
	exitFailed      = 1 // the operation failed, or the run it waited for did
	exitUsage       = 2 // a flag, an argument or an input file is wrong
	exitNotFound    = 3
	exitDenied      = 4   // not authenticated or not allowed
	exitUnavailable = 5   // nobody answered; trying again may help
	exitConflict    = 6   // exists already, or a precondition does not hold
	exitExhausted   = 7   // a quota or a disk is full
	exitInterrupted = 130 // by Ctrl-C or SIGTERM; 128 + SIGINT, as shells say it
)

func run(ctx context.Context, args []string) int {
	root := newRootCmd()
	root.SetArgs(args)
	root.SetOut(guarded(os.Stdout))
	root.SetErr(guarded(os.Stderr))
	c, err := root.ExecuteContextC(ctx)
	if err == nil {
		return exitOK
	}
	if code, ok := errors.AsType[programExit](err); ok {
		return int(code)
	}
	err = blameEncoding(c, err)
	errs.Print(root.ErrOrStderr(), err, c.CommandPath())
	if ctx.Err() != nil { // whatever the command made of it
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
