package sqlendpoint

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"os"
	"os/exec"
	"strings"
	"syscall"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/runink/runink/cmd/runink/sqlcmd/worker"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/units"
	"github.com/runink/runink/pipeline/sql/syntax"
)

// query is a worker process. It implements rows.
//
// The pipe from the worker limits how far it runs ahead of the client. A worker with a small result thus exits, and frees its
// place among the running queries, even if a cursor stays open.
type query struct {
	session *session
	ctx     context.Context
	cancel  context.CancelCauseFunc

	stdin  io.Writer
	stdout *os.File
	reader *bufio.Reader
	// exited is closed when the process has exited, and exitErr and stderr are set.
	exited  chan struct{}
	exitErr error
	stderr  bytes.Buffer

	result []worker.Column
	body   []byte
	row    pgproto3.DataRow
	err    error // what ended the rows
}

// startQuery returns once the columns are known.
func (c *session) startQuery(ctx context.Context, text *syntax.QueryText, p *portal) (rows, error) {
	q := &query{session: c}
	limit := c.queryTimeout()
	timed, stopTimer := context.WithTimeoutCause(ctx, limit, failure(codeCanceled, "the limit is "+limit.String(), "canceling statement due to statement timeout"))
	q.ctx, q.cancel = context.WithCancelCause(timed)
	context.AfterFunc(q.ctx, stopTimer)
	c.active.Store(q)
	request := &worker.Request{Session: c.catalogSession(), Text: text.Text, Params: p.params, OnlyDescribe: p.onlyDescribes, Memory: c.server.QueryMemory}
	err := q.start(request, text)
	if err == nil {
		_, err = q.read()
	}
	if err != nil {
		err = cmp.Or(context.Cause(q.ctx), located(err, p.text, text.Offset))
		q.close()
		return nil, err
	}
	return q, nil
}

// start waits for a place among the running queries, gets the tables, and starts the process.
func (q *query) start(request *worker.Request, text *syntax.QueryText) (err error) {
	s := q.session.server
	select {
	case s.running <- struct{}{}:
	case <-q.ctx.Done():
		return q.ctx.Err()
	}
	release := func() {
		if err := os.RemoveAll(request.Dir); err != nil {
			s.Log.Warn("cannot remove the files of a query", "err", err)
		}
		<-s.running
	}
	cmd, err := q.launch(request, text)
	if err != nil {
		release()
		return err
	}
	q.exited = make(chan struct{})
	go func() { // close waits for it.
		defer close(q.exited)
		q.exitErr = cmd.Wait()
		release()
	}()
	return q.write(request)
}

func (q *query) launch(request *worker.Request, text *syntax.QueryText) (_ *exec.Cmd, err error) {
	const bufferSize = 64 << 10
	s := q.session.server
	if request.Dir, err = os.MkdirTemp(s.cache.dir, "query-"); err != nil {
		return nil, err
	}
	if err := q.session.provideTables(q.ctx, request, text); err != nil {
		return nil, err
	}
	// Unlike StdoutPipe, this pipe can still be read after Wait.
	var output *os.File
	if q.stdout, output, err = os.Pipe(); err != nil {
		return nil, err
	}
	defer output.Close()
	q.reader = bufio.NewReaderSize(q.stdout, bufferSize)
	cmd := exec.CommandContext(q.ctx, s.WorkerPath)
	cmd.Args = s.WorkerArgs
	cmd.Env = []string{"GOTRACEBACK=none"}
	cmd.Stdout = output
	cmd.Stderr = &q.stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if q.stdin, err = cmd.StdinPipe(); err != nil {
		return nil, err
	}
	return cmd, errs.Wrap("start the query's process", cmd.Start())
}

func (q *query) write(v any) error {
	if err := json.NewEncoder(q.stdin).Encode(v); err != nil {
		return q.crash(err)
	}
	return nil
}

func (q *query) columns() []worker.Column { return q.result }

func (q *query) next() (values [][]byte, _ error) {
	q.session.active.Store(q)
	if q.err == nil {
		values, q.err = q.read()
	}
	return values, q.err
}

// read returns after the columns, or after a row.
func (q *query) read() ([][]byte, error) {
	for {
		kind, body, err := worker.ReadMessage(q.reader, q.body)
		if err != nil {
			return nil, q.crash(err)
		}
		q.body = body
		switch kind {
		case worker.KindRow:
			err := q.row.Decode(body)
			return q.row.Values, err
		case worker.KindColumns:
			return nil, json.Unmarshal(body, &q.result)
		case worker.KindComplete:
			return nil, io.EOF
		case worker.KindError:
			e := &worker.Error{}
			return nil, cmp.Or(json.Unmarshal(body, e), error(e))
		}
		tables, err := q.session.listTables(q.ctx)
		if err != nil {
			return nil, err
		}
		if err := q.write(tables); err != nil {
			return nil, err
		}
	}
}

// crash explains why a pipe to the process has broken.
func (q *query) crash(pipeErr error) error {
	<-q.exited
	if cause := context.Cause(q.ctx); cause != nil {
		return cause
	}
	s := q.session.server
	if text := q.stderr.String(); strings.Contains(text, "out of memory") || strings.Contains(text, "cannot allocate memory") {
		return failure(codeOutOfMemory, "run it on the cluster with runink sql --herd, or raise --query-memory", "the query needs more than %s of memory", units.Size(s.QueryMemory))
	}
	cause := errors.Join(q.exitErr, pipeErr)
	s.Log.Warn("a query's process has failed", "herd", q.session.herd, "err", cause, "stderr", q.stderr.String())
	return failure(codeInternal, "see the endpoint's log", "the query's process has failed: %v", cmp.Or(q.exitErr, pipeErr))
}

func (q *query) close() {
	closed := failure(codeUnknownCursor, "", "the cursor has been closed")
	q.err = cmp.Or(q.err, closed)
	q.cancel(closed)
	if q.exited != nil {
		<-q.exited
	}
	if q.stdout != nil {
		q.stdout.Close()
	}
}
