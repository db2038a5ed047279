package keeper

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"runtime"
	"slices"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/errs"
)

// Client is a client of the keeper. Each call has exclusive use of a connection, so a slow launch never delays
// SetDeadline. Later calls reuse idle connections. A Client is safe for concurrent use.
//
// Every error is an *errs.Error: an error from the keeper, errs.Unavailable if the keeper cannot be reached, or
// errs.Timeout if ctx expired. In the last two cases the operation may have taken effect. All operations are safe to
// retry.
type Client struct {
	path string
	mu   sync.Mutex
	idle []*net.UnixConn // most recently used last
}

// NewClient returns a client for the keeper that listens on path (nodecfg.KeeperSock). It does not connect.
func NewClient(path string) *Client { return &Client{path: path} }

// Close closes the idle connections. The client remains usable.
func (c *Client) Close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, conn := range c.idle {
		_ = conn.Close() // no call is in flight on it
	}
	c.idle = nil
}

// Handle is a launched slice together with its Attachment. The caller must close the Attachment. If Channel is nil,
// call Attach to get the descriptors.
type Handle struct {
	Attachment
	PID int
	// Existing is true if a slice with this ID had already been launched, so nothing new was started.
	Existing bool
}

// FieldEpoch is the value of the error's Field when Launch rejects a stale epoch. Retrying that launch cannot
// succeed.
const FieldEpoch = "epoch"

// Launch starts a slice, or returns the existing slice with the same ID. files become descriptors 4, 5, … in the
// slice; the caller keeps its own copies and closes them.
//
// Errors:
//   - Invalid: a field of spec is invalid.
//   - Fenced: a newer epoch of the slice is known, this epoch's exit was acknowledged, or the deadline has passed or
//     was never set.
//   - Conflict: an older epoch is still running and must be killed first.
//   - Exhausted: no uid is free.
//   - Internal: the sandbox could not be built. The launch leaves nothing behind.
//
// Once the sandbox is built, the slice's exit is reported only through List.
func (c *Client) Launch(ctx context.Context, spec *LaunchSpec, files []*os.File) (*Handle, error) {
	fds, err := rawFDs(files)
	if err != nil {
		return nil, errs.Wrap("launch "+spec.ID, err)
	}
	rep, received, err := c.call(ctx, &request{Op: opLaunch, Launch: spec}, fds)
	runtime.KeepAlive(files)
	if err != nil {
		return nil, errs.Wrap("launch "+spec.ID, err)
	}
	h := &Handle{PID: rep.PID, Existing: rep.Existing}
	if len(received) > 0 {
		a, err := newAttachment(rep, received)
		if err != nil {
			return nil, errs.Wrap("launch "+spec.ID, err)
		}
		h.Attachment = *a
	}
	return h, nil
}

// List returns all slices that are running or whose exit is not yet acknowledged, ordered by ID. A slice whose pidfd
// has become readable is always listed as exited.
func (c *Client) List(ctx context.Context) ([]Slice, error) {
	var result []Slice
	req := &request{Op: opList}
	for {
		rep, received, err := c.call(ctx, req, nil)
		closeAll(received)
		if err != nil {
			return nil, errs.Wrap("list slices", err)
		}
		result = append(result, rep.Slices...)
		if !rep.More || len(rep.Slices) == 0 {
			return result, nil
		}
		req.After = rep.Slices[len(rep.Slices)-1].ID
	}
}

// Get returns one slice as List would. If the slice is being launched, Get waits for the outcome. Errors: NotFound.
func (c *Client) Get(ctx context.Context, id string) (*Slice, error) {
	rep, received, err := c.call(ctx, &request{Op: opList, ID: id}, nil)
	closeAll(received)
	if err != nil {
		return nil, errs.Wrap("find slice "+id, err)
	}
	if len(rep.Slices) == 0 {
		return nil, errs.E(errs.NotFound, "find slice "+id, "the keeper has no such slice")
	}
	return &rep.Slices[0], nil
}

// Attachment holds the descriptors through which an agent serves a slice. The keeper keeps its own copies, so
// closing these does not affect the slice. The caller closes them, for example with Close.
type Attachment struct {
	// Channel is the node's end of the slice channel. It is non-blocking, ready for slicechan.NewConn.
	Channel *os.File
	// Stdout and Stderr are the read ends of pipes. If the agent read the data into memory and then died, the data
	// would be lost, so move it directly to a file with splice(2). After the slice exits, reads return the remaining
	// data and then EOF. Ack discards unread data.
	Stdout, Stderr *os.File
	// PidFD becomes readable when the slice exits. Poll it, and get the exit status from List. It is nil if the
	// slice has already exited.
	PidFD *os.File
}

// Close closes all of the attachment's descriptors.
func (a *Attachment) Close() {
	closeAll([]*os.File{a.Channel, a.Stdout, a.Stderr, a.PidFD})
}

// Attach returns copies of the slice's channel and log pipes. The caller must ensure that only one attachment is in
// use at a time. Two would steal each other's messages, and the keeper does not prevent that. Errors: NotFound.
func (c *Client) Attach(ctx context.Context, id string) (*Attachment, error) {
	rep, received, err := c.call(ctx, &request{Op: opAttach, ID: id}, nil)
	if err != nil {
		return nil, errs.Wrap("attach "+id, err)
	}
	a, err := newAttachment(rep, received)
	return a, errs.Wrap("attach "+id, err)
}

// newAttachment takes ownership of the descriptors that came with a reply.
func newAttachment(rep *reply, received []*os.File) (*Attachment, error) {
	want := 3
	if rep.PidFD {
		want = 4
	}
	if len(received) != want {
		closeAll(received)
		return nil, errs.E(errs.Internal, "", "the keeper sent %d descriptors, expected %d", len(received), want)
	}
	a := &Attachment{Channel: received[0], Stdout: received[1], Stderr: received[2]}
	if rep.PidFD {
		a.PidFD = received[3]
	}
	return a, nil
}

// Signal sends sig to the slice's process. That process is PID 1 of its namespace, so it ignores signals for which
// it has no handler; Go programs handle SIGTERM. Signalling a slice that has exited is not an error. Errors:
// NotFound; Invalid for SIGKILL (use Kill).
func (c *Client) Signal(ctx context.Context, id string, sig syscall.Signal) error {
	return c.command(ctx, "signal "+id, &request{Op: opSignal, ID: id, Signal: int(sig)})
}

// Kill kills all of a slice's processes immediately, without waiting for them to exit. The exit then has
// ReasonKilled, with reason as its Detail. If the slice is being launched, it never runs and the launch fails with
// Conflict. Killing a slice that has exited is not an error. Errors: NotFound.
func (c *Client) Kill(ctx context.Context, id, reason string) error {
	return c.command(ctx, "kill "+id, &request{Op: opKill, ID: id, Reason: reason})
}

// Ack acknowledges a slice's exit. The keeper removes the slice's cgroup, network and pipes, forgets the slice, and
// frees its uid once the cleanup is verified. Unread log data is lost. An unknown ID is not an error, so Ack is safe
// to retry. It may be called as soon as the pidfd becomes readable.
//
// Errors: Conflict if the slice is still running; Internal if the cleanup failed, in which case the slice stays
// listed and the caller should retry.
func (c *Client) Ack(ctx context.Context, id string) error {
	return c.command(ctx, "acknowledge "+id, &request{Op: opAck, ID: id})
}

// SetDeadline sets the end of the node's lease (see LaunchSpec.Fence), and returns the deadline now in
// effect. t is on CLOCK_BOOTTIME (see Boottime). The deadline never moves backwards, so late replies to old
// heartbeats are harmless. No slice can be launched before the first call.
func (c *Client) SetDeadline(ctx context.Context, t time.Duration) (time.Duration, error) {
	rep, received, err := c.call(ctx, &request{Op: opSetDeadline, Deadline: t}, nil)
	closeAll(received)
	if err != nil {
		return 0, errs.Wrap("set the deadline", err)
	}
	return rep.Deadline, nil
}

// Thaw lets the given slices continue if they are frozen and the node has a lease. The caller must know that the
// leader that granted the lease still wants them. Unknown slices are ignored.
func (c *Client) Thaw(ctx context.Context, ids []string) error {
	for page := range slices.Chunk(ids, listPageSize) {
		_, received, err := c.call(ctx, &request{Op: opThaw, IDs: page}, nil)
		closeAll(received)
		if err != nil {
			return errs.Wrap("thaw slices", err)
		}
	}
	return nil
}

// SetCPU changes a slice's CPU limit, in thousandths of a CPU. The limit never drops below the limit given at
// launch, and the slice's share of contended CPU time does not change. It is not an error if the slice has exited.
// Errors: NotFound.
func (c *Client) SetCPU(ctx context.Context, id string, milli int64) error {
	return c.command(ctx, "set the CPU limit of "+id, &request{Op: opSetCPU, ID: id, Limits: &Limits{MilliCPU: milli}})
}

// SetHerd limits the combined usage of all of a herd's slices on this node. A zero field means no limit. TmpBytes
// and FileBytes are ignored.
func (c *Client) SetHerd(ctx context.Context, herd string, l Limits) error {
	return c.command(ctx, "set the limits of herd "+herd, &request{Op: opSetHerd, Herd: herd, Limits: &l})
}

// Capabilities returns what the keeper enforces. It also serves as the keeper's health check.
func (c *Client) Capabilities(ctx context.Context) (*Capabilities, error) {
	rep, received, err := c.call(ctx, &request{Op: opCapabilities}, nil)
	closeAll(received)
	if err != nil {
		return nil, errs.Wrap("query the keeper", err)
	}
	if rep.Capabilities == nil {
		return nil, errs.E(errs.Internal, "query the keeper", "empty reply")
	}
	return rep.Capabilities, nil
}

// Boottime returns the time since boot, including time spent suspended. SetDeadline uses this clock.
func Boottime() time.Duration {
	var ts unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &ts); err != nil {
		panic(fmt.Sprintf("CLOCK_BOOTTIME: %v", err)) // available since Linux 2.6.39
	}
	return time.Duration(ts.Nano())
}

// call sends one request and reads the reply. The caller owns the returned files, which are close-on-exec. On error,
// any received files have already been closed.
func (c *Client) call(ctx context.Context, req *request, fds []int) (*reply, []*os.File, error) {
	b, err := json.Marshal(req)
	if err != nil {
		return nil, nil, errs.E(errs.Invalid, "", "%w", err)
	}
	if len(b) > MaxPacket {
		return nil, nil, errs.E(errs.Invalid, "", "request of %d bytes exceeds the limit of %d", len(b), MaxPacket).
			WithHint("secrets, slice spec and environment must fit in one packet")
	}
	buf, files, err := c.exchange(ctx, b, fds)
	if err != nil {
		return nil, nil, err
	}
	var rep reply
	if err := json.Unmarshal(buf, &rep); err != nil {
		closeAll(files)
		return nil, nil, errs.E(errs.Internal, "", "decode the keeper's reply: %w", err)
	}
	if rep.Error != nil {
		closeAll(files)
		return nil, nil, rep.Error.err()
	}
	return &rep, files, nil
}

// exchange sends a packet and returns the reply. An idle connection may be stale because the keeper has restarted,
// so a call that fails on a reused connection is retried on a different connection.
func (c *Client) exchange(ctx context.Context, b []byte, fds []int) ([]byte, []*os.File, error) {
	for {
		if err := ctx.Err(); err != nil { // otherwise the packet could still be sent
			return nil, nil, unreachableError(ctx, err)
		}
		conn, reused := c.takeIdle()
		if !reused {
			var d net.Dialer
			nc, err := d.DialContext(ctx, "unixpacket", c.path)
			if err != nil {
				return nil, nil, unreachableError(ctx, err).WithHint("check that the keeper is running and listening on %s", c.path)
			}
			conn = nc.(*net.UnixConn)
		}
		stop := context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Unix(1, 0)) })
		var buf []byte
		var files []*os.File
		err := writePacket(conn, b, fds)
		if err == nil {
			buf, files, err = readPacket(conn)
		}
		if stop() && err == nil {
			c.putIdle(conn)
		} else {
			_ = conn.Close() // the connection is broken, or its deadline has passed
		}
		if err == nil {
			return buf, files, nil
		}
		if !reused {
			return nil, nil, unreachableError(ctx, err)
		}
	}
}

// takeIdle returns the most recently used idle connection, if there is one.
func (c *Client) takeIdle() (conn *net.UnixConn, reused bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if n := len(c.idle) - 1; n >= 0 {
		conn, c.idle = c.idle[n], c.idle[:n]
	}
	return conn, conn != nil
}

// maxIdle limits the number of idle connections. Calls are short, and few run concurrently.
const maxIdle = 8

func (c *Client) putIdle(conn *net.UnixConn) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.idle) == maxIdle {
		_ = conn.Close() // no call is in flight on it
		return
	}
	c.idle = append(c.idle, conn)
}

func unreachableError(ctx context.Context, err error) *errs.Error {
	if cause := context.Cause(ctx); cause != nil {
		kind := errs.Unavailable
		if errors.Is(cause, context.DeadlineExceeded) {
			kind = errs.Timeout
		}
		return errs.E(kind, "", "keeper: %w", cause)
	}
	return errs.E(errs.Unavailable, "", "keeper: %w", err)
}

func (e *wireError) err() error {
	kind, _ := errs.ParseKind(e.Kind)
	x := errs.E(kind, e.Op, "%s", e.Why)
	if e.Field != "" {
		x = x.WithField(e.Field)
	}
	if e.Hint != "" {
		x = x.WithHint("%s", e.Hint)
	}
	return x
}

func toWire(err error) *wireError {
	w := &wireError{Kind: errs.KindOf(err).String(), Why: err.Error(), Hint: errs.HintOf(err)}
	if x, ok := errors.AsType[*errs.Error](err); ok {
		w.Op, w.Field = x.Op, x.Field
		if x.Err != nil {
			w.Why = x.Err.Error()
		}
	}
	return w
}

// command sends a request whose response has no content. op describes it in an error.
func (c *Client) command(ctx context.Context, op string, req *request) error {
	_, received, err := c.call(ctx, req, nil)
	closeAll(received)
	return errs.Wrap(op, err)
}
