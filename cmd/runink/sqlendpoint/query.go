package sqlendpoint

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5/pgproto3"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/cmd/runink/sqlcmd/worker"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/units"
	"github.com/runink/runink/internal/wake"
	"github.com/runink/runink/pipeline/sql/syntax"
)

// query is the execution of a statement. It implements rows.
//
// The pipe from the worker limits how far it runs ahead of the client. A worker with a small result thus exits, and frees its
// part of the session's share, even if a cursor stays open.
type query struct {
	session *session
	ctx     context.Context
	cancel  context.CancelCauseFunc

	request  *worker.Request
	resolved *v1.ResolveQueryResponse // nil if the query is only described

	// filling is held while files are added to the directory, so that none is left if the process exits meanwhile.
	filling sync.Mutex

	*process // nil until the query has a place among the running ones
	reader   *bufio.Reader
	released chan struct{} // is closed when the process has exited, and its place and directory are free

	result []worker.Column
	body   []byte
	row    pgproto3.DataRow
	err    error // what ended the rows
	// withdrawn is set if the rows must not be delivered, not even those that the process has already written.
	withdrawn atomic.Pointer[error]
}

// maxResolutions limits how often a query starts again because a compaction, an erasure or a mark has changed its files.
const maxResolutions = 3

// startQuery returns once the columns are known.
func (c *session) startQuery(ctx context.Context, text *syntax.QueryText, p *portal) (result rows, err error) {
	deadline := time.Now().Add(c.queryTimeout())
	for range maxResolutions {
		if result, err = c.tryQuery(ctx, deadline, text, p); !errors.Is(err, errs.Conflict) {
			break
		}
	}
	return result, err
}

func (c *session) tryQuery(ctx context.Context, deadline time.Time, text *syntax.QueryText, p *portal) (rows, error) {
	q := &query{session: c}
	timed, stopTimer := context.WithDeadlineCause(ctx, deadline, failure(codeCanceled, "the limit is "+c.queryTimeout().String(), "canceling statement due to statement timeout"))
	q.ctx, q.cancel = context.WithCancelCause(timed)
	context.AfterFunc(q.ctx, stopTimer)
	c.active.Store(q)
	q.request = &worker.Request{Session: c.catalogSession(), Text: text.Text, Params: p.params, OnlyDescribe: p.onlyDescribes, Memory: c.server.QueryMemory, Disk: c.server.QueryDisk}
	if err := c.share.enter(q); err != nil {
		q.close()
		return nil, err
	}
	c.current = q
	err := q.start(text)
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

// start sends the request to a process.
func (q *query) start(text *syntax.QueryText) (err error) {
	const bufferSize = 64 << 10
	s := q.session.server
	if q.request.Dir, err = os.MkdirTemp(s.cache.dir, "query-"); err == nil {
		q.process, err = s.takeProcess()
	}
	if err != nil {
		q.release()
		return err
	}
	q.reader, q.released = bufio.NewReaderSize(q.stdout, bufferSize), make(chan struct{})
	context.AfterFunc(q.ctx, q.kill)
	go func() { // close waits for it.
		defer close(q.released)
		<-q.exited
		q.release()
	}()
	if err := q.resolve(text); err != nil {
		return err
	}
	return q.write(q.request)
}

func (q *query) release() {
	s := q.session.server
	q.filling.Lock()
	defer q.filling.Unlock()
	if err := os.RemoveAll(q.request.Dir); err != nil {
		s.Log.Warn("cannot remove the files of a query", "err", err)
	}
	q.session.share.leave(q)
	wake.Up(s.queryEnded)
}

func (q *query) write(v any) error {
	if err := json.NewEncoder(q.stdin).Encode(v); err != nil {
		return q.crash(err)
	}
	return nil
}

func (q *query) columns() []worker.Column { return q.result }

// resume precedes each request for rows. The client may have lost its access since the previous one.
func (q *query) resume(ctx context.Context) error {
	c := q.session
	c.active.Store(q)
	if c.current == q {
		return nil
	}
	if err := c.checkAccess(ctx); err != nil {
		return err
	}
	if q.ctx.Err() == nil { // Otherwise the process is being killed, and next reports why.
		if err := c.share.resume(q); err != nil {
			return err
		}
	}
	c.current = q
	return nil
}

func (q *query) withdraw(reason error) {
	q.withdrawn.Store(&reason)
	q.cancel(reason)
}

func (q *query) next() (values [][]byte, _ error) {
	if reason := q.withdrawn.Load(); reason != nil {
		return nil, *reason
	}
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
		case worker.KindNeeds:
			err = answer(q, body, q.grant)
		case worker.KindRun:
			err = answer(q, body, q.runOnCluster)
		default:
			err = answer(q, body, func(any) ([]worker.Table, error) { return q.session.listTables(q.ctx) })
		}
		if err != nil {
			return nil, err
		}
	}
}

// answer handles a message for which the process waits.
func answer[Question, Answer any](q *query, body []byte, handle func(Question) (Answer, error)) error {
	var question Question
	if err := json.Unmarshal(body, &question); err != nil {
		return err
	}
	q.filling.Lock()
	result, err := handle(question)
	q.filling.Unlock()
	if err != nil {
		return err
	}
	return q.write(result)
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
	q.session.accessVersions.Delete(q)
	if q.process != nil {
		q.stop()
		<-q.released
	}
}
