package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"os"
	"time"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/cmd/runink/clibase"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slurm/jobcall"
)

const (
	// recentOutput is the number of bytes of earlier output that attach shows.
	recentOutput = 64 << 10
	// detachKey is Ctrl-].
	detachKey = 0x1d
)

func newAttachCmd() *cobra.Command {
	c := &cobra.Command{
		Use:   "attach JOB",
		Short: "Attach to the output and terminal of one of your jobs",
		Long: `Wait for a job to start, print the last 64 KiB of its output file, follow new output, and exit with
the job's exit code. Ctrl-C detaches and leaves the job running.

A job started with "runink run --tty" also receives your keystrokes, including Ctrl-C. Press Ctrl-] to
detach from such a job.`,
		Example: `  runink attach 42`,
		Args:    exactArgs(1, "one JOB"),
		RunE: func(c *cobra.Command, args []string) error {
			id, err := parseJobID(c, args[0])
			if err != nil {
				return err
			}
			return attach(c, routeToJobs(c), id, -recentOutput, false)
		},
	}
	addClientFlags(c)
	return c
}

// attachment follows one job across reconnects and requeues.
type attachment struct {
	c      *cobra.Command
	offset int64
	keys   <-chan []byte // nil until the job accepts input
	detach context.CancelFunc
}

// attach follows a job's output until it ends. reached is true if the cluster has already answered. From then on the
// command waits through outages, as the job does.
func attach(c *cobra.Command, route jobRoute, id uint64, offset int64, reached bool) error {
	ctx, detach := context.WithCancel(c.Context())
	defer detach()
	a := &attachment{c: c, offset: offset, detach: detach}
	for start, printed, delay := time.Now(), false, 10*time.Millisecond; ; delay = min(delay+delay/4, 2*time.Second) {
		call, response, err := jobcall.Open(ctx, route.dial, &v1.StepOpen{Job: id, Purpose: &v1.StepOpen_Attach{Attach: a.offset}}, stderrPrinter(c))
		retry := errors.Is(err, errs.Exhausted)
		reached = reached || retry || err == nil
		if err == nil {
			err = a.follow(ctx, call, response.GetAttached())
			retry = errs.IsTransient(err)
		} else if retry && !printed && time.Since(start) > time.Second {
			printed = true
			eprintf(c, "job %d is waiting in the queue\n", id)
		} else if reached && errs.IsTransient(err) {
			retry = true
		}
		if !retry && ctx.Err() == nil {
			return err
		}
		select {
		case <-time.After(delay):
		case <-ctx.Done():
			eprintf(c, "\njob %d is still active; reattach with `runink attach %[1]d`, or cancel it with `scancel %[1]d`\n", id)
			if c.Context().Err() != nil {
				return clibase.ProgramExit(exitInterrupted)
			}
			return nil
		}
	}
}

func (a *attachment) follow(ctx context.Context, call *jobcall.Call, attached *v1.Attached) (err error) {
	defer call.Close()
	defer context.AfterFunc(ctx, call.Cancel)()
	var terminal *os.File
	if attached.GetTerminal() {
		terminal = jobcall.Terminal(a.c.InOrStdin())
	}
	restore, err := call.ShareTerminal(terminal)
	if err != nil {
		return err
	}
	defer func() { err = cmp.Or(restore(), err) }()
	if attached.GetTerminal() {
		if a.keys == nil {
			a.keys = jobcall.Read(detachReader{a.c.InOrStdin(), a.detach}, func(err error) { stderrPrinter(a.c)(err.Error()) })
		}
		go call.PassInput(a.keys)
	}
	for a.offset = attached.GetOffset(); ; {
		m, err := call.Recv()
		if errors.Is(err, io.EOF) {
			return errs.E(errs.Unavailable, a.c.CommandPath(), "the job closed the connection")
		}
		if err == nil {
			err = showOutput(a.c, m)
		}
		a.offset += int64(len(m.GetStdout().GetData()))
		switch end := m.GetJobEnd(); {
		case err != nil:
			return err
		case end.GetTimedOut():
			return cmp.Or[error](exitOfProgram(end.Code, end.Signal), clibase.ProgramExit(exitFailed))
		case end != nil:
			return exitOfProgram(end.Code, end.Signal)
		}
	}
}

// detachReader returns io.EOF when it reads the detach key.
type detachReader struct {
	io.Reader
	detach func()
}

func (r detachReader) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	if bytes.IndexByte(p[:n], detachKey) >= 0 {
		r.detach()
		return 0, io.EOF
	}
	return n, err
}
