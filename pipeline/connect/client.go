// Package connect starts connectors (package sdk/connector) and talks to them: for the compiler, which asks
// what a URI means, and for the engine, whose sources and sinks they serve.
//
// A connector is a process of its own for each source and sink. It ends with its Client. The package moves
// bytes, and knows neither rows nor formats.
package connect

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/maphash"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/sdk/connector/wire"
)

// prefix of the names of connectors.
const prefix = "runink-connect-"

// Find returns the connector of a URI's scheme: beside this program, in lib/runink beside its folder, where packages
// have it, or else where the shell finds programs. The connector of http is also that of https, unless that has one
// of its own.
//
// Errors: NotFound.
func Find(scheme string) (string, error) {
	path, err := find(prefix + scheme)
	if err != nil && scheme == "https" {
		path, err = find(prefix + "http")
	}
	if err != nil {
		return "", errs.E(errs.NotFound, "find connector", "no program %s", prefix+scheme).
			WithHint("a connector for %s:// is a program of that name, in a folder of $PATH", scheme)
	}
	return path, nil
}

// find returns the path of a program.
func find(name string) (string, error) {
	if own, err := os.Executable(); err == nil {
		for _, dir := range []string{filepath.Dir(own), filepath.Join(filepath.Dir(own), "..", "lib", "runink")} {
			if path, err := exec.LookPath(filepath.Join(dir, name)); err == nil {
				return path, nil
			}
		}
	}
	return exec.LookPath(name)
}

// Client is a connector that runs for one endpoint.
type Client struct {
	program  string
	endpoint json.RawMessage
	files    []*os.File // that it inherits from descriptor 3 on
	env      []string   // beside this process's
	log      io.Writer
	block    string
	retry    *plan.Retry
	ranges   atomic.Bool // the source's splits can be read at any place

	mu  sync.Mutex // one request at a time
	cmd *exec.Cmd  // nil: it does not run
	in  io.WriteCloser
	out *wire.Reader
}

// Options are the optional parts of a Client.
type Options struct {
	Log io.Writer // takes what the connector writes to standard error; nil: nobody
	// Egress is where a slice's connections are asked for; nil: the connector makes them itself.
	Egress *os.File
	Files  []*os.File  // of a publication
	Retry  *plan.Retry // nil: no request is repeated
}

// New returns the client of an endpoint. The connector starts with the first request.
func New(program string, e connector.Endpoint, o Options) (*Client, error) {
	raw, err := json.Marshal(e)
	if err != nil {
		return nil, errs.E(errs.Internal, "start connector", "%w", err)
	}
	c := &Client{program: program, endpoint: raw, files: o.Files, log: o.Log, block: e.Block, retry: o.Retry}
	if o.Egress != nil {
		c.files = append(c.files[:len(c.files):len(c.files)], o.Egress)
		c.env = []string{fmt.Sprintf("%s=%d", connector.EgressEnv, firstFD+len(c.files)-1), "GOMEMLIMIT=" + memory}
	}
	return c, nil
}

// memory is what a connector in a slice holds before it collects harder, a part of plan.ConnectorMemory.
const memory = "64MiB"

// firstFD is the first descriptor behind the standard ones.
const firstFD = 3

// pipeSize is the most that the kernel gives a user by default.
const pipeSize = 1 << 20

// start has the connector run. The caller holds mu.
func (c *Client) start() error {
	if c.cmd != nil {
		return nil
	}
	cmd := exec.Command(c.program)
	cmd.Env, cmd.ExtraFiles, cmd.Stderr = append(os.Environ(), c.env...), c.files, c.log
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	in, err := cmd.StdinPipe()
	if err != nil {
		return err
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		return errors.Join(err, in.Close())
	}
	// Both programs work at the same time if a frame fits into the pipe. The kernel may refuse that size.
	if f, ok := out.(*os.File); ok {
		raw, err := f.SyscallConn()
		if err == nil {
			err = raw.Control(func(fd uintptr) { _, _ = unix.FcntlInt(fd, unix.F_SETPIPE_SZ, pipeSize) })
		}
		if err != nil {
			return errors.Join(err, in.Close(), out.Close())
		}
	}
	if err := cmd.Start(); err != nil {
		return errs.E(errs.Unavailable, "start connector", "%w", err)
	}
	c.cmd, c.in, c.out = cmd, in, wire.NewReader(out)
	return nil
}

// Close ends the connector, whatever it does.
func (c *Client) Close() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.kill()
}

func (c *Client) kill() error {
	if c.cmd == nil {
		return nil
	}
	cmd := c.cmd
	c.cmd = nil
	err := cmd.Process.Kill()
	if errors.Is(err, os.ErrProcessDone) {
		err = nil
	}
	werr := cmd.Wait()
	if _, ended := errors.AsType[*exec.ExitError](werr); ended {
		werr = nil
	}
	return errors.Join(err, werr)
}

// request begins a request. The caller holds mu until the answer's end was read, or kills the connector.
func (c *Client) request(r wire.Request) error {
	if err := c.start(); err != nil {
		return err
	}
	r.Endpoint = c.endpoint
	if err := json.NewEncoder(c.in).Encode(r); err != nil {
		return c.ended(err)
	}
	return nil
}

// ended says why a connector does not answer.
func (c *Client) ended(err error) error {
	cmd := c.cmd
	_ = c.kill() // how it ended is said below
	if cmd != nil && cmd.ProcessState != nil && !errors.Is(err, context.Canceled) {
		err = fmt.Errorf("%s ended (%s): %w", filepath.Base(c.program), cmd.ProcessState, err)
	}
	return errs.E(errs.Unavailable, "ask connector", "%w", err)
}

// finish reads the end of an answer. The caller holds mu.
func (c *Client) finish(result any) error {
	f, err := c.out.End(result)
	if err != nil {
		return c.ended(err)
	}
	if f == nil {
		return nil
	}
	kind := errs.Unavailable
	if f.Permanent {
		kind = errs.Invalid
	}
	e := errs.E(kind, "", "%s", f.Message).WithField(f.Field)
	if f.Hint != "" {
		e = e.WithHint("%s", f.Hint)
	}
	return e
}

// ask makes a request whose answer has no data. It ends the connector if ctx ends first.
func (c *Client) ask(ctx context.Context, r wire.Request, result any) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.request(r); err != nil {
		return err
	}
	process := c.cmd.Process
	stop := context.AfterFunc(ctx, func() { _ = process.Kill() }) // it may have ended by itself
	defer stop()
	return c.answer(ctx, result, func(io.Reader) error { return nil })
}

// answer reads an answer, its data by use. The caller holds mu, and ends the connector if ctx ends first.
func (c *Client) answer(ctx context.Context, result any, use func(data io.Reader) error) error {
	err := use(c.out)
	if err != nil {
		err = c.ended(err)
	} else {
		err = c.finish(result)
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	return err
}

// Facts asks the connector of a URI's scheme what an endpoint means.
func Facts(ctx context.Context, e connector.Endpoint) (f connector.Facts, err error) {
	program, err := Find(plan.Scheme(e.URI))
	if err != nil {
		return f, err
	}
	c, err := New(program, e, Options{Log: os.Stderr})
	if err != nil {
		return f, err
	}
	f, err = c.Plan(ctx)
	if k, ok := ctx.Value(keptKey{}).(*Kept); ok && err == nil && !e.Sink {
		return f, k.spare(e, c)
	}
	return f, errors.Join(err, c.Close())
}

// Plan asks what the endpoint means.
func (c *Client) Plan(ctx context.Context) (connector.Facts, error) {
	var f connector.Facts
	err := c.ask(ctx, wire.Request{Op: wire.OpPlan}, &f)
	return f, err
}

// Splits lists what there is to read.
func (c *Client) Splits(ctx context.Context) (connector.Listing, error) {
	return c.list(ctx, wire.Request{Op: wire.OpSplits})
}

func (c *Client) list(ctx context.Context, r wire.Request) (l connector.Listing, err error) {
	err = c.retried(ctx, func() error { return c.ask(ctx, r, &l) })
	c.ranges.Store(l.Ranges)
	return l, err
}

// Types returns what the connector knows of a source's columns.
func (c *Client) Types(ctx context.Context) ([]connector.Column, error) {
	var columns []connector.Column
	err := c.ask(ctx, wire.Request{Op: wire.OpTypes}, &columns)
	return columns, err
}

// Resume lists what there is to read beyond a position.
func (c *Client) Resume(ctx context.Context, from connector.Position) (connector.Listing, error) {
	return c.list(ctx, wire.Request{Op: wire.OpSplits, Position: &from.At, Note: from.Note})
}

// Check asks whether the endpoint, a sink, would take rows.
func (c *Client) Check(ctx context.Context) error {
	return c.retried(ctx, func() error { return c.ask(ctx, wire.Request{Op: wire.OpCheck}, nil) })
}

// Read returns the bytes of a split; length -1: to its end. One split is read at a time: the next request
// waits until the reader was closed.
func (c *Client) Read(ctx context.Context, s connector.Split, offset, length int64) (io.ReadCloser, error) {
	r, err := c.read(ctx, s, offset, length)
	if err != nil {
		return nil, err
	}
	return r, nil
}

func (c *Client) read(ctx context.Context, s connector.Split, offset, length int64) (*reading, error) {
	split, err := json.Marshal(s)
	if err != nil {
		return nil, errs.E(errs.Internal, "ask connector", "%w", err)
	}
	r := wire.Request{Op: wire.OpRead, Split: split}
	if offset > 0 || length >= 0 {
		r.Range = &[2]int64{offset, length}
	}
	c.mu.Lock()
	out := &reading{c: c, request: r}
	for err = c.request(r); c.again(ctx, &out.tries, err); {
		err = c.request(r)
	}
	if err != nil {
		c.mu.Unlock()
		return nil, err
	}
	out.under(ctx)
	return out, nil
}

// reading holds the client until it is closed.
type reading struct {
	c    *Client
	ctx  context.Context
	stop func() bool
	done bool  // the answer was read to its end
	err  error // what Read returns from then on

	// For @retry: the bytes that were passed on, and the tries since the last of them.
	request wire.Request
	got     int64
	sum     maphash.Hash
	tries   tries
}

// under has the reading end with ctx, and no longer with the context before.
func (r *reading) under(ctx context.Context) {
	if r.stop != nil {
		r.stop()
	}
	r.ctx, r.stop = ctx, func() bool { return true }
	if cmd := r.c.cmd; cmd != nil { // else it has ended already
		r.stop = context.AfterFunc(ctx, func() { _ = cmd.Process.Kill() })
	}
}

// receive reads the answer to one request.
func (r *reading) receive(p []byte) (int, error) {
	if r.err != nil {
		return 0, r.err
	}
	n, err := r.c.out.Read(p)
	switch {
	case err == nil:
		return n, nil
	case errors.Is(err, io.EOF):
		r.done = true
		if r.err = r.c.finish(nil); r.err == nil {
			r.err = io.EOF
		}
	default:
		r.done = true
		r.err = r.c.ended(err)
	}
	if r.ctx.Err() != nil {
		r.err = r.ctx.Err()
	}
	return n, r.err
}

// Close implements io.Closer. A connector that has not sent everything is ended.
func (r *reading) Close() error {
	defer r.c.mu.Unlock()
	r.stop()
	if r.done {
		return nil
	}
	return r.c.kill()
}
