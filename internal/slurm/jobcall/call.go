// Package jobcall is the caller's side of StepService, which srun, salloc and the commands run, exec and attach share:
// the stream, standard input and the terminal.
package jobcall

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/job"
)

// patience covers the start of a job, the restart of an agent and the election of a leader.
const patience = time.Minute

// Dialer returns a connection for one call, and what releases it.
type Dialer func() (_ grpc.ClientConnInterface, release func() error, _ error)

// Local dials a gRPC target on this host: the agent's socket, or the first process of this job.
func Local(target string, key []byte) Dialer {
	return func() (grpc.ClientConnInterface, func() error, error) {
		secure, err := job.Credentials(key)
		if err != nil {
			return nil, nil, err
		}
		conn, err := grpc.NewClient(target, grpc.WithTransportCredentials(secure))
		return conn, conn.Close, err
	}
}

// Call is a conversation with a job. With a session it continues on a new stream when one is lost. Only one goroutine
// may call Recv and Close.
type Call struct {
	dial    Dialer
	open    *v1.StepOpen
	life    context.Context
	cancel  context.CancelFunc
	hangUp  func() error  // ends the present stream
	taken   chan struct{} // hears that the job wants more input
	highest int64         // of the counts of input that was taken

	sending     sync.Mutex
	stream      grpc.BidiStreamingClient[v1.StepInput, v1.StepOutput]
	sent        int64
	unconfirmed []*v1.StepInput
	received    int64
}

// Transient reports whether a call may succeed later.
func Transient(err error) bool {
	return errors.Is(err, errs.Unavailable) || errors.Is(err, errs.Timeout)
}

// Open returns a call and the job's first answer. It passes earlier notices on, and repeats the call while the way to the
// job is interrupted. The call lasts until Close; ctx only ends the wait for the answer.
func Open(ctx context.Context, dial Dialer, open *v1.StepOpen, notice func(string)) (*Call, *v1.StepOutput, error) {
	c := &Call{dial: dial, open: open, hangUp: func() error { return nil }, taken: make(chan struct{}, 1)}
	c.life, c.cancel = context.WithCancel(context.WithoutCancel(ctx))
	defer context.AfterFunc(ctx, c.cancel)()
	m, err := c.reconnect()
	if err == nil && m.Message == nil {
		m, err = c.Recv()
	}
	for ; m.GetNotice() != ""; m, err = c.Recv() {
		notice(m.GetNotice())
	}
	if err != nil {
		return nil, nil, cmp.Or(c.Close(), err)
	}
	return c, m, nil
}

// reconnect opens streams until one answers, and returns that answer. In a session it is empty.
func (c *Call) reconnect() (*v1.StepOutput, error) {
	for start, pause := time.Now(), 2*time.Millisecond; ; pause = min(2*pause, time.Second) {
		var m *v1.StepOutput
		err := c.connect()
		if err == nil {
			m, err = c.stream.Recv()
		}
		if err = apiclient.FromStatus("reach the job", err); !Transient(err) || time.Since(start) > patience {
			return m, err
		}
		select {
		case <-c.life.Done():
			return nil, c.life.Err()
		case <-time.After(pause):
		}
	}
}

func (c *Call) connect() error {
	err := c.hangUp()
	c.hangUp = func() error { return nil }
	if err != nil {
		return err
	}
	conn, release, err := c.dial()
	if err != nil {
		return err
	}
	c.hangUp = release
	stream, err := v1.NewStepServiceClient(conn).Open(c.life)
	if err != nil {
		return err
	}
	c.sending.Lock()
	defer c.sending.Unlock()
	c.stream = stream
	c.send(&v1.StepInput{Message: &v1.StepInput_Open{Open: c.open}})
	for _, m := range c.unconfirmed {
		c.send(m)
	}
	return nil
}

// Send sends a message. A failure ends the stream, and Recv returns its cause.
func (c *Call) Send(m *v1.StepInput) {
	c.sending.Lock()
	defer c.sending.Unlock()
	if c.open.Session != "" {
		c.sent++
		m.Sequence, c.unconfirmed = c.sent, append(c.unconfirmed, m)
	}
	c.send(m)
}

func (c *Call) send(m *v1.StepInput) {
	m = &v1.StepInput{Message: m.Message, Sequence: m.Sequence, Received: c.received}
	if err := c.stream.Send(m); err != nil && !errors.Is(err, io.EOF) {
		c.cancel()
	}
}

// confirm counts an output of a session, and forgets the inputs that the job has got.
func (c *Call) confirm(m *v1.StepOutput) {
	c.sending.Lock()
	defer c.sending.Unlock()
	c.unconfirmed = slices.DeleteFunc(c.unconfirmed, func(in *v1.StepInput) bool { return in.Sequence <= m.Received })
	if c.received++; c.received%job.ConfirmEvery == 0 {
		c.send(&v1.StepInput{})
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
		}
		err = apiclient.FromStatus("reach the job", err)
		if c.open.Session != "" && Transient(err) {
			if _, err = c.reconnect(); err == nil {
				continue
			}
		} else if c.open.Session != "" && err == nil {
			c.confirm(m)
		}
		if err != nil || m.GetInputTaken() == 0 {
			return m, err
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
	return c.hangUp()
}

// Code returns the exit code that a shell would report.
func Code(code, signal int32) int {
	if signal != 0 {
		return 128 + int(signal)
	}
	return int(code)
}
