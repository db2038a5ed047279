// Package jobcall is the caller's side of StepService, which srun, salloc and the commands run, exec and attach share:
// the stream, standard input and the terminal.
package jobcall

import (
	"cmp"
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
)

// patience covers the start of a job, the restart of an agent and the election of a leader.
const patience = time.Minute

// Dialer returns a connection for one call, and what releases it.
type Dialer func() (_ grpc.ClientConnInterface, release func() error, _ error)

// Local dials a gRPC target on this host: the agent's socket, or the first process of this job.
func Local(target string) Dialer {
	return func() (grpc.ClientConnInterface, func() error, error) {
		conn, err := grpc.NewClient(target, grpc.WithTransportCredentials(insecure.NewCredentials()))
		return conn, conn.Close, err
	}
}

// Call is one stream to a job. Only one goroutine may call Recv.
type Call struct {
	stream  grpc.BidiStreamingClient[v1.StepInput, v1.StepOutput]
	cancel  context.CancelFunc
	release func() error
	sending sync.Mutex
	taken   chan struct{} // hears that the job wants more input
	highest int64         // of the counts of input that was taken
}

// Transient reports whether a call may succeed later.
func Transient(err error) bool {
	return errors.Is(err, errs.Unavailable) || errors.Is(err, errs.Timeout)
}

// Open returns a call and the job's first answer. It passes earlier notices on, and repeats the call while the way to the
// job is interrupted. The call lasts until Close; ctx only ends the wait for the answer.
func Open(ctx context.Context, dial Dialer, open *v1.StepOpen, notice func(string)) (*Call, *v1.StepOutput, error) {
	pause := 2 * time.Millisecond
	for failing := time.Duration(0); ; failing, pause = failing+pause, min(2*pause, time.Second) {
		conn, release, err := dial()
		if err != nil {
			return nil, nil, err
		}
		c := &Call{release: release, taken: make(chan struct{}, 1)}
		answer, err := c.open(ctx, conn, open, notice)
		if err == nil {
			return c, answer, nil
		}
		if closeErr := c.Close(); closeErr != nil || !Transient(err) || failing > patience {
			return nil, nil, cmp.Or(closeErr, err)
		}
		select {
		case <-ctx.Done():
			return nil, nil, ctx.Err()
		case <-time.After(pause):
		}
	}
}

func (c *Call) open(ctx context.Context, conn grpc.ClientConnInterface, open *v1.StepOpen, notice func(string)) (_ *v1.StepOutput, err error) {
	life, cancel := context.WithCancel(context.WithoutCancel(ctx))
	c.cancel = cancel
	defer context.AfterFunc(ctx, cancel)()
	if c.stream, err = v1.NewStepServiceClient(conn).Open(life); err != nil {
		return nil, apiclient.FromStatus("reach the job", err)
	}
	c.Send(&v1.StepInput{Message: &v1.StepInput_Open{Open: open}})
	for {
		m, err := c.Recv()
		if m.GetNotice() == "" {
			return m, err
		}
		notice(m.GetNotice())
	}
}

// Send sends a message. A failure ends the stream, and Recv returns its cause.
func (c *Call) Send(m *v1.StepInput) {
	c.sending.Lock()
	defer c.sending.Unlock()
	if err := c.stream.Send(m); err != nil && !errors.Is(err, io.EOF) {
		c.cancel()
	}
}

// Signal sends a signal to the tasks.
func (c *Call) Signal(number int) {
	c.Send(&v1.StepInput{Message: &v1.StepInput_Signal{Signal: int32(number)}})
}

// Recv returns the next message, or io.EOF.
func (c *Call) Recv() (*v1.StepOutput, error) {
	for {
		m, err := c.stream.Recv()
		if errors.Is(err, io.EOF) {
			return nil, io.EOF
		} else if err != nil || m.GetInputTaken() == 0 {
			return m, apiclient.FromStatus("reach the job", err)
		}
		if m.GetInputTaken() > c.highest { // each node reports its own count
			c.highest = m.GetInputTaken()
			select {
			case c.taken <- struct{}{}:
			default:
			}
		}
	}
}

// Cancel makes Recv fail. Any goroutine may call it.
func (c *Call) Cancel() { c.cancel() }

// Close ends the call. The tasks of its step are killed.
func (c *Call) Close() error {
	c.cancel()
	return c.release()
}

// Code returns the exit code that a shell would report.
func Code(code, signal int32) int {
	if signal != 0 {
		return 128 + int(signal)
	}
	return int(code)
}
