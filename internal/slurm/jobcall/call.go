// Package jobcall is the client side of StepService. It handles the stream, standard input and the terminal for
// srun, salloc, and the run, exec and attach commands.
package jobcall

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/internal/slurm/job"
	"github.com/runink/runink/internal/wake"
)

// reconnectTimeout is long enough for a job to start, an agent to restart or a leader to be elected. A call with
// a session has no timeout, because the job keeps its step through an outage.
const reconnectTimeout = time.Minute

// Dialer returns a connection for one call, and a function that releases the connection.
type Dialer func() (_ grpc.ClientConnInterface, release func() error, _ error)

// Local returns a Dialer for a gRPC target on this host: the agent's socket, or the init process of the current job.
func Local(target string, key []byte) Dialer {
	return func() (grpc.ClientConnInterface, func() error, error) {
		creds, err := job.Credentials(key)
		if err != nil {
			return nil, nil, err
		}
		conn, err := grpc.NewClient(target, grpc.WithTransportCredentials(creds))
		return conn, conn.Close, err
	}
}

// Call is a bidirectional call to a job. If the call has a session, it resumes on a new stream when the current one
// is lost. Only one goroutine may call Recv and Close.
type Call struct {
	dial          Dialer
	open          *v1.StepOpen
	ctx           context.Context
	cancel        context.CancelFunc
	closeStream   func() error  // closes the current stream
	inputWanted   chan struct{} // signalled when the job is ready for more input
	inputConsumed int64         // the highest count of consumed input that a node has reported
	disconnected  atomic.Bool

	sendMu   sync.Mutex
	stream   grpc.BidiStreamingClient[v1.StepInput, v1.StepOutput]
	sent     int64
	unacked  []*v1.StepInput
	received int64
}

// Open opens a call and returns it with the job's first response. Notices that precede the response are passed to
// onNotice. Open retries while the job is unreachable. The call lasts until Close; ctx only cancels the wait for the
// response.
func Open(ctx context.Context, dial Dialer, open *v1.StepOpen, onNotice func(string)) (*Call, *v1.StepOutput, error) {
	c := &Call{dial: dial, open: open, closeStream: func() error { return nil }, inputWanted: make(chan struct{}, 1)}
	c.ctx, c.cancel = context.WithCancel(context.WithoutCancel(ctx))
	defer context.AfterFunc(ctx, c.cancel)()
	m, err := c.reconnect()
	if err == nil && m.Message == nil {
		m, err = c.Recv()
	}
	for ; m.GetNotice() != ""; m, err = c.Recv() {
		onNotice(m.GetNotice())
	}
	if err != nil {
		return nil, nil, cmp.Or(c.Close(), err)
	}
	return c, m, nil
}

// reconnect opens new streams until one gets a response, and returns that response. If the call has a session, this
// first response is an empty message.
func (c *Call) reconnect() (*v1.StepOutput, error) {
	c.disconnected.Store(true)
	defer c.disconnected.Store(false)
	backoff := retry.Exponential(2*time.Millisecond, time.Second)
	for start := time.Now(); ; {
		var m *v1.StepOutput
		err := c.connect()
		if err == nil {
			m, err = c.stream.Recv()
		}
		if err = apiclient.FromStatus("connect to the job", err); !errs.IsTransient(err) || c.open.Session == "" && time.Since(start) > reconnectTimeout {
			return m, err
		}
		if err := backoff.Wait(c.ctx); err != nil {
			return nil, err
		}
	}
}

func (c *Call) connect() error {
	err := c.closeStream()
	c.closeStream = func() error { return nil }
	if err != nil {
		return err
	}
	conn, release, err := c.dial()
	if err != nil {
		return err
	}
	c.closeStream = release
	stream, err := v1.NewStepServiceClient(conn).Open(c.ctx)
	if err != nil {
		return err
	}
	c.sendMu.Lock()
	defer c.sendMu.Unlock()
	c.stream = stream
	c.send(&v1.StepInput{Message: &v1.StepInput_Open{Open: c.open}})
	for _, m := range c.unacked {
		c.send(m)
	}
	return nil
}

// Send sends a message. If sending fails, the stream ends and Recv returns the error.
func (c *Call) Send(m *v1.StepInput) {
	c.sendMu.Lock()
	defer c.sendMu.Unlock()
	if c.open.Session != "" {
		c.sent++
		m.Sequence, c.unacked = c.sent, append(c.unacked, m)
	}
	c.send(m)
}

func (c *Call) send(m *v1.StepInput) {
	m = &v1.StepInput{Message: m.Message, Sequence: m.Sequence, Received: c.received}
	if err := c.stream.Send(m); err != nil && !errors.Is(err, io.EOF) {
		c.cancel()
	}
}

// acknowledge counts an output message of a session, and discards the inputs that the job has acknowledged.
func (c *Call) acknowledge(m *v1.StepOutput) {
	c.sendMu.Lock()
	defer c.sendMu.Unlock()
	c.unacked = slices.DeleteFunc(c.unacked, func(in *v1.StepInput) bool { return in.Sequence <= m.Received })
	if c.received++; c.received%job.AckInterval == 0 {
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
		err = apiclient.FromStatus("connect to the job", err)
		if c.open.Session != "" && errs.IsTransient(err) {
			if _, err = c.reconnect(); err == nil {
				continue
			}
		} else if c.open.Session != "" && err == nil {
			c.acknowledge(m)
		}
		if err != nil || m.GetInputTaken() == 0 {
			return m, err
		}
		if m.GetInputTaken() > c.inputConsumed { // each node reports its own count
			c.inputConsumed = m.GetInputTaken()
			wake.Up(c.inputWanted)
		}
	}
}

// Disconnected reports whether the call is waiting for a new stream. It may be called from any goroutine.
func (c *Call) Disconnected() bool { return c.disconnected.Load() }

// Cancel makes Recv fail. It may be called from any goroutine.
func (c *Call) Cancel() { c.cancel() }

// Close ends the call. The tasks of its step are killed.
func (c *Call) Close() error {
	c.cancel()
	return c.closeStream()
}

// Code returns the exit code that a shell would report.
func Code(code, signal int32) int {
	if signal != 0 {
		return 128 + int(signal)
	}
	return int(code)
}
