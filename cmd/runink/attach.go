package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slurm/jobcall"
)

const (
	// recentOutput is how much earlier output attach shows.
	recentOutput = 64 << 10
	// detachKey is Ctrl-].
	detachKey = 0x1d
)

func newAttachCmd() *cobra.Command {
	c := &cobra.Command{
		Use:   "attach JOB",
		Short: "Follow the output of a job of yours, and type into its terminal",
		Long: `Attach waits until a job runs, shows the last 64 KiB of its output file and all that follows,
and exits with the job's code. Ctrl-C leaves, and the job continues.

A job of "runink run --tty" also gets your keys, Ctrl-C included. Ctrl-] leaves then.`,
		Example: `  runink attach 42`,
		Args:    exactArgs(1, "one JOB"),
		RunE: func(c *cobra.Command, args []string) error {
			id, err := parseJobID(c, args[0])
			if err != nil {
				return err
			}
			return attach(c, wayToJobs(c), id, -recentOutput)
		},
	}
	addClientFlags(c)
	return c
}

// attachment follows one job through lost connections and requeues.
type attachment struct {
	c      *cobra.Command
	offset int64
	keys   <-chan []byte // nil until a job takes input
	leave  context.CancelFunc
}

func attach(c *cobra.Command, way jobWay, id uint64, offset int64) error {
	ctx, leave := context.WithCancel(c.Context())
	defer leave()
	a := &attachment{c: c, offset: offset, leave: leave}
	for start, told, pause := time.Now(), false, 10*time.Millisecond; ; pause = min(pause+pause/4, 2*time.Second) {
		call, answer, err := jobcall.Open(ctx, way.dial, &v1.StepOpen{Job: id, Purpose: &v1.StepOpen_Attach{Attach: a.offset}}, noticeTo(c))
		again := errors.Is(err, errs.Exhausted)
		if err == nil {
			err = a.follow(ctx, call, answer.GetAttached())
			again = jobcall.Transient(err)
		} else if again && !told && time.Since(start) > time.Second {
			told = true
			fmt.Fprintf(c.ErrOrStderr(), "job %d waits for its turn\n", id)
		}
		if !again && ctx.Err() == nil {
			return err
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			fmt.Fprintf(c.ErrOrStderr(), "\njob %d continues; follow it with `runink attach %[1]d`, or end it with `scancel %[1]d`\n", id)
			if c.Context().Err() != nil {
				return programExit(exitInterrupted)
			}
			return nil
		}
	}
}

func (a *attachment) follow(ctx context.Context, call *jobcall.Call, at *v1.Attached) (err error) {
	defer call.Close()
	defer context.AfterFunc(ctx, call.Cancel)()
	var terminal *os.File
	if at.GetTerminal() {
		terminal = jobcall.Terminal(a.c.InOrStdin())
	}
	restore, err := call.ShareTerminal(terminal)
	if err != nil {
		return err
	}
	defer func() { err = cmp.Or(restore(), err) }()
	if at.GetTerminal() {
		if a.keys == nil {
			a.keys = jobcall.Read(untilDetach{a.c.InOrStdin(), a.leave}, func(err error) { noticeTo(a.c)(err.Error()) })
		}
		go call.PassInput(a.keys)
	}
	for a.offset = at.GetOffset(); ; {
		m, err := call.Recv()
		if errors.Is(err, io.EOF) {
			return errs.E(errs.Unavailable, a.c.CommandPath(), "the job has closed the connection")
		}
		if err == nil {
			err = showOutput(a.c, m)
		}
		a.offset += int64(len(m.GetStdout().GetData()))
		switch end := m.GetJobEnd(); {
		case err != nil:
			return err
		case end.GetTimedOut():
			return cmp.Or[error](exitOfProgram(end.Code, end.Signal), programExit(exitFailed))
		case end != nil:
			return exitOfProgram(end.Code, end.Signal)
		}
	}
}

// untilDetach ends its input at the detach key.
type untilDetach struct {
	io.Reader
	leave func()
}

func (r untilDetach) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	if bytes.IndexByte(p[:n], detachKey) >= 0 {
		r.leave()
		return 0, io.EOF
	}
	return n, err
}
