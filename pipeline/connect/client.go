// Package connect starts connector processes (see package sdk/connector) and communicates with them. The compiler
// uses it to describe and sample endpoints, and the engine uses it to read sources and write sinks.
//
// Each source and sink has its own connector process, which exits when its Client is closed. This package only moves
// bytes and knows nothing about rows or formats.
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
	"strings"
	"sync"
	"sync/atomic"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/sdk/connector/wire"
)

// prefix is the common prefix of connector binary names.
const prefix = "runink-connect-"

// Find returns the path of the connector binary for a URI scheme. It searches the directory of the running binary,
// then ../lib/runink, where distribution packages install connectors, and then $PATH. The http connector also serves
// https unless there is a dedicated https connector.
//
// Errors: NotFound.
func Find(scheme string) (string, error) {
	path, err := findBinary(prefix + scheme)
	if err != nil && scheme == "https" {
		path, err = findBinary(prefix + "http")
	}
	if err != nil {
		return "", errs.E(errs.NotFound, "find connector", "executable %s not found", prefix+scheme).
			WithHint("to use %s://, install an executable with that name in a directory on $PATH", scheme)
	}
	return path, nil
}

// findBinary returns the path of the named binary.
func findBinary(name string) (string, error) {
	if self, err := os.Executable(); err == nil {
		if prefix, ok := strings.CutSuffix(self, "/lib/runink/runink-sql"); ok { // It must find the same connectors as runink.
			self = prefix + "/bin/runink"
		}
		for _, dir := range []string{filepath.Dir(self), filepath.Join(filepath.Dir(self), "..", "lib", "runink")} {
			if path, err := exec.LookPath(filepath.Join(dir, name)); err == nil {
				return path, nil
			}
		}
	}
	return exec.LookPath(name)
}

// Client manages the connector process for one endpoint.
type Client struct {
	program  string
	endpoint json.RawMessage
	dataset  string     // is equal for the endpoints of blocks that read the same data
	files    []*os.File // inherited by the connector, starting at descriptor 3
	env      []string   // added to this process's environment
	log      io.Writer
	block    string
	retry    *plan.Retry
	token    func() (string, error)
	ranges   atomic.Bool // the source's splits support range reads

	spares   *spares // nil outside a slice
	spareKey string

	mu      sync.Mutex // serializes requests
	process            // cmd is nil if the connector is not running
}

// Options holds the optional settings of a Client.
type Options struct {
	Log io.Writer // receives the connector's standard error; nil discards it
	// Egress is the socket over which a slice requests connections from its node. If it is nil, the connector
	// connects directly.
	Egress *os.File
	Files  []*os.File  // the files to publish
	Retry  *plan.Retry // nil disables retries
	// Token answers connector.Token. It may be nil.
	Token func() (string, error)
}

// New returns a client for an endpoint. The connector process starts on the first request.
func New(program string, e connector.Endpoint, o Options) (*Client, error) {
	raw, err := json.Marshal(e)
	if err != nil {
		return nil, errs.E(errs.Internal, "start connector", "%w", err)
	}
	c := &Client{program: program, endpoint: raw, files: o.Files, log: o.Log, block: e.Block, retry: o.Retry, token: o.Token}
	c.dataset = fmt.Sprintf("%q %q %q %t", e.URI, e.Options, e.Auth, e.Follow)
	if o.Egress != nil {
		c.files = append(c.files[:len(c.files):len(c.files)], o.Egress)
		c.env = []string{fmt.Sprintf("%s=%d", connector.EgressEnv, firstFD+len(c.files)-1), "GOMEMLIMIT=" + memoryLimit}
	}
	return c, nil
}

// memoryLimit is the GOMEMLIMIT of a connector in a slice. It is part of the plan.ConnectorMemory allowance.
const memoryLimit = "64MiB"

// firstFD is the first descriptor after the standard streams.
const firstFD = 3

// pipeSize is the largest pipe buffer that the kernel allows an unprivileged user by default.
const pipeSize = 1 << 20

// enlargePipe lets a frame fit in a pipe, so that both processes can work concurrently. This is best effort, because the
// kernel may reject the size.
func enlargePipe(end io.Closer) error {
	f, ok := end.(syscall.Conn)
	if !ok {
		return nil
	}
	raw, err := f.SyscallConn()
	if err != nil {
		return err
	}
	return raw.Control(func(fd uintptr) { _, _ = unix.FcntlInt(fd, unix.F_SETPIPE_SZ, pipeSize) })
}

// start starts the connector if it is not running. The caller must hold mu.
func (c *Client) start() (err error) {
	if c.cmd == nil && c.spares != nil {
		c.process, err = c.spares.take(c.spareKey)
	}
	if c.cmd != nil || err != nil {
		return err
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
	if err := enlargePipe(out); err != nil {
		return errors.Join(err, in.Close(), out.Close())
	}
	if c.token != nil {
		err = startWithTokens(cmd, c.token)
	} else {
		err = cmd.Start()
	}
	if err != nil {
		return errs.E(errs.Unavailable, "start connector", "%w", err)
	}
	c.process = process{cmd, in, wire.NewReader(out)}
	return nil
}

// Close kills the connector process, even if it is still working.
func (c *Client) Close() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.kill()
}

func (p *process) kill() error {
	if p.cmd == nil {
		return nil
	}
	cmd := p.cmd
	p.cmd = nil
	err := cmd.Process.Kill()
	if errors.Is(err, os.ErrProcessDone) {
		err = nil
	}
	werr := cmd.Wait()
	if _, isExitErr := errors.AsType[*exec.ExitError](werr); isExitErr {
		werr = nil
	}
	return errors.Join(err, werr)
}

// request sends a request. The caller must hold mu until it has read the entire response or killed the connector.
func (c *Client) request(r wire.Request) error {
	if err := c.start(); err != nil {
		return err
	}
	r.Endpoint = c.endpoint
	if err := json.NewEncoder(c.in).Encode(r); err != nil {
		return c.exitError(err)
	}
	return nil
}

// exitError kills a connector that has stopped responding, and returns err annotated with its exit status.
func (c *Client) exitError(err error) error {
	cmd := c.cmd
	_ = c.kill() // the exit status is reported below
	if cmd != nil && cmd.ProcessState != nil && !errors.Is(err, context.Canceled) {
		err = fmt.Errorf("%s exited (%s): %w", filepath.Base(c.program), cmd.ProcessState, err)
	}
	return errs.E(errs.Unavailable, "call connector", "%w", err)
}

// finish reads the trailer of a response. The caller must hold mu.
func (c *Client) finish(result any) error {
	f, err := c.out.End(result)
	if err != nil {
		return c.exitError(err)
	}
	if f == nil {
		return nil
	}
	kind := errs.Unavailable
	switch {
	case f.Lost:
		kind = errs.NotFound
	case f.Permanent:
		kind = errs.Invalid
	case f.Stale:
		kind = errs.Conflict
	}
	e := errs.E(kind, "", "%s", f.Message).WithField(f.Field)
	if f.Correctable {
		e.Err = connector.Correctable(&connector.Error{Err: e.Err}).Err
	}
	if f.Hint != "" {
		e = e.WithHint("%s", f.Hint)
	}
	return e
}

// call sends a request whose response has no data stream. It kills the connector if ctx is done first.
func (c *Client) call(ctx context.Context, r wire.Request, result any) error {
	return c.callWithData(ctx, r, result, func(io.Reader) error { return nil })
}

// callWithData is like call, but passes the response's data stream to consume.
func (c *Client) callWithData(ctx context.Context, r wire.Request, result any, consume func(io.Reader) error) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.request(r); err != nil {
		return err
	}
	process := c.cmd.Process
	stop := context.AfterFunc(ctx, func() { _ = process.Kill() }) // the process may have exited already
	defer stop()
	return c.readResponse(ctx, result, consume)
}

// readResponse reads a response and passes its data stream to consume. The caller must hold mu, and must kill the
// connector if ctx is done first.
func (c *Client) readResponse(ctx context.Context, result any, consume func(data io.Reader) error) error {
	err := consume(c.out)
	if err != nil {
		err = c.exitError(err)
	} else {
		err = c.finish(result)
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	return err
}

// Facts returns an endpoint's properties, as reported by its connector. It starts the connector for the endpoint's
// URI scheme to obtain them.
func Facts(ctx context.Context, e connector.Endpoint) (f connector.Facts, err error) {
	program, err := Find(plan.Scheme(e.URI))
	if err != nil {
		return f, err
	}
	c, err := New(program, e, Options{Log: os.Stderr})
	if err != nil {
		return f, err
	}
	k, _ := ctx.Value(prefetcherKey{}).(*Prefetcher)
	k.adopt(e, c)
	f, err = c.Plan(ctx)
	if k != nil && err == nil && !e.Sink {
		return f, k.setIdle(e, c, f.Tabular)
	}
	return f, errors.Join(err, c.Close())
}

// Plan asks the connector to describe the endpoint.
func (c *Client) Plan(ctx context.Context) (connector.Facts, error) {
	var f connector.Facts
	err := c.call(ctx, wire.Request{Op: wire.OpPlan}, &f)
	return f, err
}

// Splits lists the source's splits.
func (c *Client) Splits(ctx context.Context) (connector.Listing, error) {
	return c.list(ctx, wire.Request{Op: wire.OpSplits})
}

func (c *Client) list(ctx context.Context, r wire.Request) (l connector.Listing, err error) {
	err = c.withRetries(ctx, func() error { return c.call(ctx, r, &l) })
	c.ranges.Store(l.Ranges)
	return l, err
}

// Types returns the connector's information about the source's columns.
func (c *Client) Types(ctx context.Context) ([]connector.Column, error) {
	var columns []connector.Column
	err := c.call(ctx, wire.Request{Op: wire.OpTypes}, &columns)
	return columns, err
}

// Relations returns the tables and views that the source reads.
func (c *Client) Relations(ctx context.Context) ([]connector.Relation, error) {
	var relations []connector.Relation
	err := c.call(ctx, wire.Request{Op: wire.OpRelations}, &relations)
	return relations, err
}

// Resume lists the splits that come after a position.
func (c *Client) Resume(ctx context.Context, from connector.Position) (connector.Listing, error) {
	return c.list(ctx, wire.Request{Op: wire.OpSplits, Position: &from.At, Note: from.Note})
}

// Check verifies that the endpoint, which must be a sink, would accept rows.
func (c *Client) Check(ctx context.Context) error {
	return c.withRetries(ctx, func() error { return c.call(ctx, wire.Request{Op: wire.OpCheck}, nil) })
}

// Read returns a reader for a byte range of a split. A length of -1 reads to the end. Only one split can be read at
// a time, so the next request blocks until the reader is closed.
func (c *Client) Read(ctx context.Context, s connector.Split, offset, length int64) (io.ReadCloser, error) {
	r, err := c.read(ctx, s, offset, length)
	if err != nil {
		return nil, err
	}
	return r, nil
}

func (c *Client) read(ctx context.Context, s connector.Split, offset, length int64) (*splitReader, error) {
	split, err := json.Marshal(s)
	if err != nil {
		return nil, errs.E(errs.Internal, "call connector", "%w", err)
	}
	r := wire.Request{Op: wire.OpRead, Split: split}
	if offset > 0 || length >= 0 {
		r.Range = &[2]int64{offset, length}
	}
	c.mu.Lock()
	out := &splitReader{c: c, request: r}
	for err = c.request(r); c.waitForRetry(ctx, &out.retries, err); {
		err = c.request(r)
	}
	if err != nil {
		c.mu.Unlock()
		return nil, err
	}
	out.setContext(ctx)
	return out, nil
}

// splitReader reads one split. It holds the client's lock until it is closed.
type splitReader struct {
	c    *Client
	ctx  context.Context
	stop func() bool
	done bool  // the response has been read to the end
	err  error // returned by all further calls to Read

	// The remaining fields let @retry resume the read. They hold the original request, the count and hash of the
	// bytes delivered so far, and the retries since the last delivered byte.
	request   wire.Request
	delivered int64
	sum       maphash.Hash
	retries   retryState
}

// setContext replaces the context that cancels the read.
func (r *splitReader) setContext(ctx context.Context) {
	if r.stop != nil {
		r.stop()
	}
	r.ctx, r.stop = ctx, func() bool { return true }
	if cmd := r.c.cmd; cmd != nil { // otherwise the connector has already exited
		r.stop = context.AfterFunc(ctx, func() { _ = cmd.Process.Kill() })
	}
}

// receive reads from the response to the current request, without retrying.
func (r *splitReader) receive(p []byte) (int, error) {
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
		r.err = r.c.exitError(err)
	}
	if r.ctx.Err() != nil {
		r.err = r.ctx.Err()
	}
	return n, r.err
}

// Close implements io.Closer. It kills the connector if the response has not been read to the end.
func (r *splitReader) Close() error {
	defer r.c.mu.Unlock()
	r.stop()
	if r.done {
		return nil
	}
	return r.c.kill()
}
